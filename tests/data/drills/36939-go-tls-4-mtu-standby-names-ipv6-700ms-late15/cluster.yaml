- Address: 'node1.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node4.lab.test:9000'
  ID: 11383260940114951933
  Role: 0
- Address: 'node2.lab.test:9000'
  ID: 16478257556895790371
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 10585411806001429438
  Role: 1
