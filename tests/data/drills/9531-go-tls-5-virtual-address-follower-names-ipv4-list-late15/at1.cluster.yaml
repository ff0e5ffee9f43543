- Address: node1.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node2.lab.test:9000
  ID: 12385979648464247059
  Role: 0
- Address: node3.lab.test:9000
  ID: 13343496903812689591
  Role: 0
- Address: node5.lab.test:9000
  ID: 16633170008253801362
  Role: 1
- Address: node4.lab.test:9000
  ID: 333691412724426411
  Role: 1
