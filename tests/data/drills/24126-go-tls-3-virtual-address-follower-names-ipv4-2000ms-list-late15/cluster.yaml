- Address: 'node2.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node1.lab.test:9000'
  ID: 5106347660759000798
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 9186346990851384620
  Role: 0
