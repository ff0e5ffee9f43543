- Address: 'node1.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 11291247881739687490
  Role: 0
- Address: 'node2.lab.test:9000'
  ID: 5964098354834664397
  Role: 0
