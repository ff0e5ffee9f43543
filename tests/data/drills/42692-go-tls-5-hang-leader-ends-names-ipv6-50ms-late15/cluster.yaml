- Address: 'node2.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 4521284062947508764
  Role: 0
- Address: 'node5.lab.test:9000'
  ID: 17091300488748848919
  Role: 0
- Address: 'node4.lab.test:9000'
  ID: 3851147696288209731
  Role: 1
- Address: 'node1.lab.test:9000'
  ID: 13177607896369676814
  Role: 1
