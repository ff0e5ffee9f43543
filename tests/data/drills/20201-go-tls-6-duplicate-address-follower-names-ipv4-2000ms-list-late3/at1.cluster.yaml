- Address: node1.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node2.lab.test:9000
  ID: 4504403631560007724
  Role: 2
- Address: node5.lab.test:9000
  ID: 10999816692112633894
  Role: 0
- Address: node3.lab.test:9000
  ID: 18098924937524463430
  Role: 0
- Address: node6.lab.test:9000
  ID: 13147172832475663494
  Role: 1
- Address: node4.lab.test:9000
  ID: 9072277098093488178
  Role: 1
