- Address: 'node3.lab.test:9000'
  ID: 3297041220608546238
  Role: 0
- Address: 'node6.lab.test:9000'
  ID: 5207056377923253801
  Role: 0
- Address: 'node4.lab.test:9000'
  ID: 8982028413798387173
  Role: 0
- Address: 'node1.lab.test:9000'
  ID: 1763378838847211152
  Role: 1
- Address: 'node5.lab.test:9000'
  ID: 13360252398391806645
  Role: 1
- Address: 'node2.lab.test:9000'
  ID: 5237088093861664843
  Role: 1
- Address: 'node7.lab.test:9000'
  ID: 5985342410826029029
  Role: 2
