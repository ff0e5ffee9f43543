- Address: node3.lab.test:9000
  ID: 3297041220608546238
  Role: 0
- Address: node1.lab.test:9000
  ID: 4112103890595189630
  Role: 0
- Address: node2.lab.test:9000
  ID: 3298420469134901007
  Role: 0
