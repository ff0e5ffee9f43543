- Address: 'node2.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 9730458537040883478
  Role: 0
- Address: 'node1.lab.test:9000'
  ID: 2299365558260650237
  Role: 0
