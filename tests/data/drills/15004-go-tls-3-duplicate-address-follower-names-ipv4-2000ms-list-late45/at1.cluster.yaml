- Address: node3.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node1.lab.test:9000
  ID: 6844129432229053013
  Role: 0
- Address: node2.lab.test:9000
  ID: 17266669921399868950
  Role: 0
