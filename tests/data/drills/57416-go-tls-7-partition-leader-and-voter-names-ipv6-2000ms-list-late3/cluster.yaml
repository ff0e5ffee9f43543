- Address: 'node7.lab.test:28443'
  ID: 3297041220608546238
  Role: 0
- Address: 'node6.lab.test:28443'
  ID: 14004031842502325024
  Role: 0
- Address: 'node3.lab.test:28443'
  ID: 6646849327500344746
  Role: 0
- Address: 'node5.lab.test:28443'
  ID: 7040738811665074487
  Role: 1
- Address: 'node1.lab.test:28443'
  ID: 11919393096487914751
  Role: 1
- Address: 'node2.lab.test:28443'
  ID: 7857684865949246416
  Role: 1
- Address: 'node4.lab.test:28443'
  ID: 6952575066864866999
  Role: 2
