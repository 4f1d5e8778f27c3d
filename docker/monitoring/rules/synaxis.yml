# What somebody should be woken for (critical) or look at in the morning (warning). docs/monitoring.md, "Alerts", says what to do for each.
# Groups are numbered in each cluster anew, so everything is summed by cluster; with one cluster alone the label may be missing.
groups:
  - name: synaxis
    rules:
      - alert: SynaxisNodeDown
        expr: up{job=~"synaxis.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: Start it. One more may be one too many.
          runbook_url: &runbook docs/monitoring.md#alerts

      - alert: SynaxisNodeCutOff
        expr: min by (cluster) (synaxis_cluster_nodes_alive) < max by (cluster) (synaxis_cluster_nodes)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} members of cluster {{ $labels.cluster }} hear of one another, not all'
          description: A member is stopped or cannot be reached by another. synaxis status says which.
          runbook_url: *runbook

      - alert: SynaxisNodeNotReady
        expr: synaxis_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is not ready'
          description: GET /readyz?verbose on this node says what is missing.
          runbook_url: *runbook

      - alert: SynaxisNoMajority
        expr: max by (cluster) (synaxis_cluster_nodes_alive) * 2 <= max by (cluster) (synaxis_cluster_nodes)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: cluster {{ $labels.cluster }} has no majority of its members
          description: Nothing can be written, and nothing is lost. Start the missing nodes with their data.
          runbook_url: *runbook

      - alert: SynaxisNoLeader
        expr: max by (cluster, group) (synaxis_consensus_role) != 3
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: group {{ $labels.group }} of cluster {{ $labels.cluster }} has no leader
          description: What belongs to this group cannot be written. Start the missing nodes; synaxis status names the group.
          runbook_url: *runbook

      - alert: SynaxisTwoLeaders
        expr: count by (cluster, group) (synaxis_consensus_role == 3) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} nodes say that they lead group {{ $labels.group }} of cluster {{ $labels.cluster }}'
          description: One is cut off and should have noticed within seconds; only the other one can write. Look at the network between them, and at their clocks.
          runbook_url: *runbook

      - alert: SynaxisReplicaDiverged
        expr: synaxis_replica_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: the state of {{ $labels.instance }} differs from the other replicas', and it has stopped serving
          description: Stop it, move its data directory away, and start it again. Look for faulty memory or a program that differs.
          runbook_url: *runbook

      - alert: SynaxisReplicasDisagree
        expr: max by (cluster) (synaxis_replica_disputed_groups) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: replicas of {{ $value }} groups of cluster {{ $labels.cluster }} differ, and no majority says which is right
          description: They still serve. Start the members that are down, so that a majority can decide.
          runbook_url: *runbook

      - alert: SynaxisLeaderChanges
        expr: max by (cluster) (increase(synaxis_consensus_leader_changes_total[10m])) > 20
        labels: {severity: warning}
        annotations:
          summary: leaders of cluster {{ $labels.cluster }} change all the time
          description: Look for a slow disk, a busy machine or a bad network.
          runbook_url: *runbook

      - alert: SynaxisPeerSlow
        expr: synaxis_peer_round_trip_seconds > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} waits {{ $value | humanizeDuration }} for an answer of {{ $labels.peer }}'
          description: Every write waits as long, and leaders may change. Look at the network between the two.
          runbook_url: *runbook

      - alert: SynaxisDiskSlow
        expr: histogram_quantile(0.99, sum by (cluster, instance, le) (rate(synaxis_wal_fsync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: an fdatasync of {{ $labels.instance }} takes {{ $value | humanizeDuration }}
          description: Every write waits for it, and leaders will change. Give the log a disk of its own.
          runbook_url: *runbook

      - alert: SynaxisDiskVerySlow
        expr: histogram_quantile(0.99, sum by (cluster, instance, le) (rate(synaxis_wal_fsync_seconds_bucket[5m]))) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: an fdatasync of {{ $labels.instance }} takes {{ $value | humanizeDuration }}
          description: Look at the disk for errors; stop the node if it is about to fail.
          runbook_url: *runbook

      - alert: SynaxisDiskFull
        expr: synaxis_wal_space_low == 1
        labels: {severity: critical}
        annotations:
          summary: the disk of {{ $labels.instance }} is full
          description: It refuses writes. Make room; it goes on by itself.
          runbook_url: *runbook

      - alert: SynaxisRequestsFail
        expr: sum by (cluster) (rate(synaxis_requests_total{status=~"loading|noquorum|uncertain|busy|full|oom"}[5m])) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: cluster {{ $labels.cluster }} cannot do {{ $value | humanize }} requests a second
          description: The other alerts say why. If there is none, the clients ask for more than the cluster can do.
          runbook_url: *runbook

      - alert: SynaxisLockWaits
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(synaxis_operation_latency_seconds_bucket{operation="lock_acquire"}[5m]))) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: callers wait {{ $value | humanizeDuration }} for locks in cluster {{ $labels.cluster }}
          description: Somebody holds a lock for long, or many want the same one. LOCK.WAITGRAPH shows who waits for whom.
          runbook_url: *runbook

      - alert: SynaxisKeysFillMemory
        expr: synaxis_cache_memory_bytes > 0.8 * synaxis_cache_memory_bound_bytes unless on (cluster) increase(synaxis_cache_memory_evicted_total[1h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has little room for more keys'
          description: Writes will be answered with -OOM. Delete keys, give them times to live, or raise CACHE_MEMORY.
          runbook_url: *runbook

      - alert: SynaxisClientsDoNotRead
        expr: synaxis_client_bytes > 4e8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: clients of {{ $labels.instance }} have not read {{ $value | humanize1024 }}B of answers
          description: The log names the connection that is closed at CLIENT_MEMORY.
          runbook_url: *runbook

      - alert: SynaxisConsumersBehind
        expr: |
          sum by (cluster, topic, consumer_group) (synaxis_queue_group_lag) > 1e5
            and sum by (cluster, topic, consumer_group) (deriv(synaxis_queue_group_lag[15m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.consumer_group }} is {{ $value | humanize }} messages behind in {{ $labels.topic }}, and falls further behind'
          description: Start more consumers; a topic with more partitions takes more. QUEUE.LAG says which partition it is.
          runbook_url: *runbook

      - alert: SynaxisQueueGrows
        expr: sum by (cluster) (synaxis_queue_size) > 1e6 and sum by (cluster) (deriv(synaxis_queue_size[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanize }} messages wait in cluster {{ $labels.cluster }}, and there are more and more'
          description: Consumers are missing, or too slow. The disk will be full some day.
          runbook_url: *runbook

      - alert: SynaxisDeadLetters
        expr: sum by (cluster) (increase(synaxis_queue_dead_letters_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: messages die in cluster {{ $labels.cluster }}
          description: QUEUE.DLQ shows the reasons; when the cause is gone, QUEUE.REDRIVE sends them again.
          runbook_url: *runbook
