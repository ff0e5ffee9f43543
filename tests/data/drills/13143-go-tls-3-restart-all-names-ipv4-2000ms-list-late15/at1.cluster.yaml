- Address: node3.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node2.lab.test:9000
  ID: 7043032297881433978
  Role: 0
- Address: node1.lab.test:9000
  ID: 7677078414962032367
  Role: 0
