- Address: 'node2.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node1.lab.test:9000'
  ID: 18347999852984143897
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 17775961179301122218
  Role: 0
