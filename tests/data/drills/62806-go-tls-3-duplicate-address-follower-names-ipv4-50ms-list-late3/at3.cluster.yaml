- Address: node2.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node1.lab.test:9000
  ID: 15551087379304762526
  Role: 0
- Address: node3.lab.test:9000
  ID: 18414971844551854175
  Role: 0
