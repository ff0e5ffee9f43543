- Address: 'node2.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 17022342550862960020
  Role: 0
- Address: 'node1.lab.test:9000'
  ID: 4213335838408997078
  Role: 0
