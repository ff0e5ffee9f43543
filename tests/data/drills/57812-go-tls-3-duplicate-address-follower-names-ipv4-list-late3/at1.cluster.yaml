- Address: 'node2.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 18313994367703738248
  Role: 0
- Address: 'node1.lab.test:9000'
  ID: 1168590808303281864
  Role: 0
