- Address: node1.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node3.lab.test:9000
  ID: 14720517898105037283
  Role: 0
- Address: node2.lab.test:9000
  ID: 2982534251839932014
  Role: 0
