- Address: node1.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node2.lab.test:9000
  ID: 12992350504591789638
  Role: 0
- Address: node3.lab.test:9000
  ID: 728866920264450883
  Role: 0
