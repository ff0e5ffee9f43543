- roles:
  - database-leader
  - database
  failure_domain: default
  description: ""
  config: {}
  groups:
  - default
  server_name: node1
  url: https://10.66.0.11:8443
  database: true
  status: Online
  message: Fully operational
  architecture: x86_64
- roles:
  - event-hub
  - database
  failure_domain: default
  description: ""
  config: {}
  groups:
  - default
  server_name: node2
  url: https://10.66.0.12:8443
  database: true
  status: Online
  message: Fully operational
  architecture: x86_64
- roles:
  - database
  failure_domain: default
  description: 'Rack 3, row "B" | database: the old machine under the stairs, which
    has a very long description that wraps'
  config: {}
  groups:
  - default
  server_name: node3
  url: https://10.66.0.13:8443
  database: true
  status: Online
  message: Fully operational
  architecture: x86_64
- roles:
  - database-standby
  failure_domain: default
  description: ""
  config: {}
  groups:
  - default
  server_name: node4
  url: https://10.66.0.14:8443
  database: true
  status: Online
  message: Fully operational
  architecture: x86_64
- roles:
  - database-standby
  failure_domain: default
  description: ""
  config: {}
  groups:
  - default
  server_name: node5
  url: https://[fd00::15]:8443
  database: true
  status: Online
  message: Fully operational
  architecture: x86_64
- roles: []
  failure_domain: default
  description: ""
  config: {}
  groups:
  - default
  server_name: node6
  url: https://10.66.0.16:8443
  database: false
  status: Online
  message: Fully operational
  architecture: x86_64
