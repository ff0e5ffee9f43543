- Address: 'node1.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 17438412637273760802
  Role: 0
- Address: 'node2.lab.test:9000'
  ID: 8662829167242932210
  Role: 0
