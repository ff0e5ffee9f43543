- Address: node2.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node1.lab.test:9000
  ID: 17881355620027551684
  Role: 0
- Address: node3.lab.test:9000
  ID: 14132739891448669471
  Role: 0
