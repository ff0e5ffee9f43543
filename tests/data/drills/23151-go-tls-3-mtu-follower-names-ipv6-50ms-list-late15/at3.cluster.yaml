- Address: node1.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node2.lab.test:9000
  ID: 2829700884552636928
  Role: 0
- Address: node3.lab.test:9000
  ID: 5020138902621366589
  Role: 0
