- Address: 'node1.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node5.lab.test:9000'
  ID: 16669376857008280901
  Role: 0
- Address: 'node3.lab.test:9000'
  ID: 10253660408891602798
  Role: 0
- Address: 'node4.lab.test:9000'
  ID: 14675164146132619588
  Role: 1
- Address: 'node6.lab.test:9000'
  ID: 9179613977947532875
  Role: 1
- Address: 'node2.lab.test:9000'
  ID: 4110875670854227609
  Role: 1
