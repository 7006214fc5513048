# Alert rules for Prometheus, with one job for each cluster. docs/operations.md says what to do for each alert.
groups:
  - name: baton
    rules:
      - alert: BatonNodeDown
        expr: baton_nodes_unreachable > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The leader cannot reach {{ $value }} of the nodes"
          runbook: docs/operations.md#replace-a-node
      - alert: BatonNoLeader
        expr: baton_raft_has_leader == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} knows no leader"
          runbook: docs/operations.md#lost-majority
      - alert: BatonSilent
        expr: absent(baton_raft_has_leader)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No node reports metrics"
          runbook: docs/operations.md#lost-majority
      - alert: BatonDiskFilling
        expr: baton_disk_free_bytes / baton_disk_total_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} has less than a tenth of its disk left"
          runbook: docs/operations.md#full-disk
      - alert: BatonDiskSlow
        expr: avg_over_time(baton_disk_hangs[5m]) > 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of node {{ $labels.node }} hangs again and again"
          runbook: docs/operations.md#slow-disk
      - alert: BatonNodeBehind
        expr: baton_raft_applied_index < on (job) group_left max by (job) (baton_raft_committed_index offset 2m)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} is more than two minutes behind"
          runbook: docs/operations.md#slow-disk
      - alert: BatonReplicasMissing
        expr: baton_slices_lacking > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} lacks {{ $value }} slices"
          runbook: docs/operations.md#alerts
      - alert: BatonLongLockWait
        expr: max by (job) (baton_lock_wait_seconds) > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A program has waited for a file lock for more than five minutes"
          runbook: docs/operations.md#alerts
      - alert: BatonMountCutOff
        expr: baton_mount_linked == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The mount at {{ $labels.mount }} reaches no node"
          runbook: docs/operations.md#alerts
