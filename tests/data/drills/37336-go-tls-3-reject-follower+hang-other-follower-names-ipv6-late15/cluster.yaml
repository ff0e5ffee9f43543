- Address: 'node2.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 1978936504553058954
  Role: 0
- Address: 'node1.lab.test:9000'
  ID: 16855974510005361846
  Role: 0
