- Address: 'node1.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 18171100100914311120
  Role: 0
- Address: 'node2.lab.test:9000'
  ID: 14074501150809056297
  Role: 0
