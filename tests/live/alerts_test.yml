# `promtool test rules tests/live/alerts_test.yml`, which .ci/run runs. One sample every 5 seconds.
rule_files: [../../contrib/alerts.yml]
evaluation_interval: 5s
tests:
  - name: a cluster without a leader alerts, but a quick election or an ended capture does not
    interval: 5s
    input_series:
      - {series: 'raft_dissect_cluster_has_leader{instance="a", cluster="1"}', values: 1 0 0 0 0}
      - {series: 'raft_dissect_cluster_has_leader{instance="a", cluster="2"}', values: 1 1 1 1 0}
      - {series: 'raft_dissect_cluster_has_leader{instance="b", cluster="1"}', values: 1 0 0 0 0}
      - {series: 'raft_dissect_capturing{instance="a"}', values: 1x4}
      - {series: 'raft_dissect_capturing{instance="b"}', values: 0x4}
    alert_rule_test:
      - eval_time: 20s
        alertname: NoLeader
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, cluster: "1"}
            exp_annotations: {summary: Cluster 1 has no leader}

  - name: lost fault tolerance alerts, except in a cluster that is too small to have any
    interval: 5s
    input_series:
      - {series: 'raft_dissect_cluster_may_fail{instance="a", cluster="1"}', values: 0x70}
      - {series: 'raft_dissect_cluster_voters{instance="a", cluster="1"}', values: 3x70}
      - {series: 'raft_dissect_cluster_may_fail{instance="a", cluster="2"}', values: 0x70}
      - {series: 'raft_dissect_cluster_voters{instance="a", cluster="2"}', values: 2x70}
    alert_rule_test:
      - eval_time: 5m30s
        alertname: NoVoterMayFail
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, cluster: "1"}
            exp_annotations: {summary: Cluster 1 loses quorum if one more voter fails}

  - name: a cluster whose leader has no series alerts
    interval: 5s
    input_series:
      - {series: 'raft_dissect_cluster_servers{instance="a", cluster="1"}', values: 3x20}
      - {series: 'raft_dissect_cluster_servers{instance="a", cluster="2"}', values: 3x20}
      - {series: 'raft_dissect_cluster_has_leader{instance="a", cluster="2"}', values: 1x20}
    alert_rule_test:
      - eval_time: 90s
        alertname: LeaderUnknown
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, cluster: "1"}
            exp_annotations: {summary: The capture does not show whether cluster 1 has a leader}

  - name: a recorder alerts if its disk is full, or if no packet arrives
    interval: 5s
    input_series:
      - {series: 'raft_dissect_ring_writing{instance="full"}', values: 0x20}
      - {series: 'raft_dissect_ring_writing{instance="idle"}', values: 1x20}
      - {series: 'raft_dissect_ring_idle_seconds{instance="idle"}', values: 121+5x20}
      - {series: 'raft_dissect_ring_writing{instance="fine"}', values: 1x20}
      - {series: 'raft_dissect_ring_idle_seconds{instance="fine"}', values: 30x20}
    alert_rule_test:
      - eval_time: 70s
        alertname: NothingRecorded
        exp_alerts:
          - exp_labels: {severity: warning, instance: full}
            exp_annotations: {summary: raft-dissect record stores no packets}
          - exp_labels: {severity: warning, instance: idle}
            exp_annotations: {summary: raft-dissect record stores no packets}
