- Address: 'node4.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 6909584651465440504
  Role: 0
- Address: 'node6.lab.test:9000'
  ID: 7423473638633030232
  Role: 0
- Address: 'node5.lab.test:9000'
  ID: 10867495503929479390
  Role: 1
- Address: 'node1.lab.test:9000'
  ID: 4720708492947154826
  Role: 1
- Address: 'node2.lab.test:9000'
  ID: 7314143731864892886
  Role: 1
