groups:
  - name: c-raft
    rules:
      - alert: NoLeader
        expr: raft_dissect_cluster_has_leader == 0 and on (instance) raft_dissect_capturing == 1
        for: 10s
      - alert: ServerSilent
        expr: >-
          raft_dissect_server_state{state="unknown"} == 1
          unless on (instance, cluster, server) raft_dissect_server_info{role="spare"}
        for: 30s
      - alert: RaftViolated
        expr: increase(raft_dissect_audit_findings_total{verdict="violation"}[5m]) > 0
      - alert: FollowerBehind
        expr: raft_dissect_server_lag_entries > 1000
        for: 1m
      - alert: FrequentElections
        expr: increase(raft_dissect_leaderships_total[10m]) > 3
      - alert: CaptureIncomplete
        expr: increase(raft_dissect_dropped_packets_total[5m]) > 0 or raft_dissect_late_seconds > 5
      - alert: NothingCaptured
        expr: up{job="raft-dissect"} == 0 or raft_dissect_clusters == 0
        for: 1m
