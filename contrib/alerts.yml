# Prometheus alert rules for `raft-dissect live --metrics` and `record --metrics`, scraped as the job raft-dissect.
groups:
  - name: c-raft
    rules:
      - alert: NoLeader
        expr: raft_dissect_cluster_has_leader == 0 and on (instance) raft_dissect_capturing == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.cluster }} has no leader
      - alert: NoVoterMayFail
        expr: raft_dissect_cluster_may_fail == 0 and on (instance, cluster) raft_dissect_cluster_voters > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.cluster }} loses quorum if one more voter fails
      - alert: ServerMissing
        expr: raft_dissect_server_missing == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.server }} of cluster {{ $labels.cluster }} is missing ({{ $labels.kind }})
      - alert: LastingFinding
        expr: raft_dissect_cluster_findings > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.cluster }} has the finding {{ $labels.kind }}
      - alert: LeaderUnknown
        expr: raft_dissect_cluster_servers unless on (instance, cluster) raft_dissect_cluster_has_leader
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The capture does not show whether cluster {{ $labels.cluster }} has a leader
      - alert: RaftViolated
        expr: increase(raft_dissect_audit_findings_total{verdict="violation"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A server violated audit rule {{ $labels.rule }}
      - alert: FollowerBehind
        expr: raft_dissect_server_lag_entries > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.server }} of cluster {{ $labels.cluster }} is {{ $value }} entries behind
      - alert: FrequentElections
        expr: increase(raft_dissect_leaderships_total[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.cluster }} elected more than 3 leaders in 10 minutes
      - alert: CaptureIncomplete
        expr: increase(raft_dissect_dropped_packets_total[5m]) > 0 or raft_dissect_late_seconds > 5
        labels: {severity: warning}
        annotations:
          summary: raft-dissect drops packets or lags behind the traffic
      - alert: NothingCaptured
        expr: up{job="raft-dissect"} == 0 or raft_dissect_clusters == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: raft-dissect is down or sees no cluster
      - alert: NothingRecorded
        expr: raft_dissect_ring_writing == 0 or raft_dissect_ring_idle_seconds > 120
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: raft-dissect record stores no packets
