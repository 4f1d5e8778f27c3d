# promtool test rules synaxis_test.yml
rule_files: [synaxis.yml]
evaluation_interval: 1m
tests:
  - name: nothing fires while all is well
    interval: 1m
    input_series:
      - {series: 'up{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'up{job="other",instance="web"}', values: 0+0x60} # not a Synaxis node
      - {series: 'synaxis_cluster_nodes_alive{cluster="a",instance="n2"}', values: 3+0x60}
      - {series: 'synaxis_cluster_nodes_alive{cluster="a",instance="n3"}', values: 3+0x60}
      - {series: 'synaxis_backup_last_success_timestamp_seconds{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'synaxis_tls_certificate_expiry_timestamp_seconds{cluster="a",instance="n1"}', values: 0+0x60} # without TLS
      - {series: 'synaxis_client_bound_bytes{cluster="a",instance="n1"}', values: 8000000000+0x60}
      - {series: 'synaxis_memory_limit_bytes{cluster="a",instance="n1"}', values: 0+0x60} # unknown
      - {series: 'process_resident_memory_bytes{cluster="a",instance="n1"}', values: 1000+0x60}
      - {series: 'synaxis_replica_repairs_total{cluster="a",instance="n1"}', values: 0+0x60}
      - {series: 'synaxis_consensus_replica_lag_entries{cluster="a",instance="n1",group="0",follower="n2"}', values: 300+0x60}
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'synaxis_cluster_nodes{cluster="a",instance="n1"}', values: 3+0x60}
      - {series: 'synaxis_cluster_quorum{cluster="a",instance="n1"}', values: 2+0x60}
      - {series: 'synaxis_cluster_nodes_alive{cluster="a",instance="n1"}', values: 3+0x60}
      - {series: 'synaxis_consensus_role{cluster="a",instance="n1",group="0"}', values: 3+0x60}
      - {series: 'synaxis_consensus_role{cluster="a",instance="n2",group="0"}', values: 0+0x60}
      - {series: 'synaxis_consensus_role{cluster="b",instance="n4",group="0"}', values: 3+0x60} # another cluster's group 0
      - {series: 'synaxis_consensus_leader_changes_total{cluster="a",instance="n1"}', values: 0+0.5x60}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n1",le="0.01"}', values: 0+600x60}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n1",le="+Inf"}', values: 0+600x60}
      - {series: 'synaxis_wal_space_low{cluster="a",instance="n1"}', values: 0+0x60}
      - {series: 'synaxis_replica_diverged{cluster="a",instance="n1"}', values: 0+0x60}
      - {series: 'synaxis_replica_disputed_groups{cluster="a",instance="n1"}', values: 0+0x60}
      - {series: 'synaxis_requests_total{cluster="a",instance="n1",status="ok"}', values: 0+60000x60}
      - {series: 'synaxis_requests_total{cluster="a",instance="n1",status="locked"}', values: 0+60000x60}
      - {series: 'synaxis_requests_total{cluster="a",instance="n1",status="busy"}', values: 0+30x60}
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="lock_acquire",le="1"}', values: 0+60x60}
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="lock_acquire",le="+Inf"}', values: 0+60x60}
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="consume",le="1"}', values: 0+0x60}
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="consume",le="+Inf"}', values: 0+60x60}
      - {series: 'synaxis_cache_memory_bytes{cluster="a",instance="n1"}', values: 700+0x60}
      - {series: 'synaxis_cache_memory_bound_bytes{cluster="a",instance="n1"}', values: 1000+0x60}
      - {series: 'synaxis_client_bytes{cluster="a",instance="n1"}', values: 500000000+0x60}
      - {series: 'synaxis_queue_size{cluster="a",instance="n1",topic="mail"}', values: 2000000-1000x60} # many, and fewer each minute
      - {series: 'synaxis_queue_group_ready{cluster="a",instance="n1",topic="mail",consumer_group="g"}', values: 2000000-1000x60}
      - {series: 'synaxis_queue_dead_letters_total{cluster="a",instance="n1"}', values: 7+0x60}
    promql_expr_test:
      - {expr: count by (alertname) (ALERTS), eval_time: 20m, exp_samples: []}
      - {expr: count by (alertname) (ALERTS), eval_time: 60m, exp_samples: []}

  - name: one node of three is lost
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'up{cluster="a",instance="n3"}', values: 1+0x9 0+0x20}
      - {series: 'synaxis_ready{cluster="a",instance="n3"}', values: 1+0x9 stale}
      - {series: 'synaxis_cluster_nodes{cluster="a",instance="n1"}', values: 3+0x30}
      - {series: 'synaxis_cluster_quorum{cluster="a",instance="n1"}', values: 2+0x30}
      - {series: 'synaxis_cluster_nodes_alive{cluster="a",instance="n1"}', values: 3+0x9 2+0x20}
      - {series: 'synaxis_cluster_nodes_alive{cluster="a",instance="n2"}', values: 3+0x9 2+0x20}
      - {series: 'synaxis_cluster_nodes_alive{cluster="a",instance="n3"}', values: 3+0x9 stale}
      - {series: 'synaxis_consensus_role{cluster="a",instance="n1",group="0"}', values: 0+0x9 3+0x20}
      - {series: 'synaxis_consensus_role{cluster="a",instance="n3",group="0"}', values: 3+0x9 stale}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="SynaxisNodeCutOff"}', value: 1}
          - {labels: '{alertname="SynaxisNodeDown"}', value: 1}
    alert_rule_test:
      - eval_time: 12m
        alertname: SynaxisNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, instance: n3}
            exp_annotations:
              summary: n3 does not answer
              description: Start the node. Another failure may cost the cluster its majority.
              runbook_url: docs/monitoring.md#alerts

  - name: a cluster loses a zone, and another was created with one node
    interval: 1m
    input_series:
      - {series: 'synaxis_cluster_node_failures_tolerated{cluster="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_cluster_zone_failures_tolerated{cluster="a",instance="n1"}', values: 1+0x4 0+0x25}
      - {series: 'synaxis_cluster_zone_failures_tolerated{cluster="a",instance="n2"}', values: 1+0x30}
      - {series: 'synaxis_consensus_groups_lacking_redundancy{cluster="a",instance="n1"}', values: 0+0x4 2+0x25}
      - {series: 'synaxis_cluster_node_failures_tolerated{cluster="b",instance="n1"}', values: 0+0x30}
      - {series: 'synaxis_consensus_groups_lacking_redundancy{cluster="b",instance="n1"}', values: 0+0x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",cluster="a"})
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="SynaxisRedundancyLost"}', value: 2}
    alert_rule_test:
      - {eval_time: 18m, alertname: SynaxisRedundancyLost, exp_alerts: []}
      - eval_time: 22m
        alertname: SynaxisRedundancyLost
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a, kind: node}
            exp_annotations:
              summary: cluster a has lost redundancy, and now survives 1 node failures
              description: Start or add the missing nodes. If the cluster is meant to be smaller, lower REPLICATION_FACTOR.
              runbook_url: docs/monitoring.md#alerts
          - exp_labels: {severity: warning, cluster: a, kind: zone}
            exp_annotations:
              summary: cluster a has lost redundancy, and now survives 0 zone failures
              description: Start or add the missing nodes. If the cluster is meant to be smaller, lower REPLICATION_FACTOR.
              runbook_url: docs/monitoring.md#alerts

  - name: replicas differ, and a majority decides later
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'synaxis_replica_disputed_groups{cluster="a",instance="n1"}', values: 0+0x4 1+0x4 0+0x10}
      - {series: 'synaxis_replica_disputed_groups{cluster="a",instance="n2"}', values: 0+0x4 1+0x4 0+0x10}
      - {series: 'synaxis_replica_diverged{cluster="a",instance="n1"}', values: 0+0x20}
      - {series: 'synaxis_replica_diverged{cluster="a",instance="n2"}', values: 0+0x9 1+0x10}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="SynaxisReplicasDisagree"}', value: 1}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynaxisReplicaDiverged",instance="n2"}', value: 1}

  - name: two nodes of three are lost
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 0+0x30}
      - {series: 'synaxis_cluster_nodes{cluster="a",instance="n1"}', values: 3+0x30}
      - {series: 'synaxis_cluster_quorum{cluster="a",instance="n1"}', values: 2+0x30}
      - {series: 'synaxis_cluster_nodes_alive{cluster="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_consensus_role{cluster="a",instance="n1",group="4"}', values: 2+0x30}
      - {series: 'synaxis_requests_total{cluster="a",instance="n1",operation="publish",status="noquorum"}', values: 0+120x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynaxisNoLeader"}', value: 1}
          - {labels: '{alertname="SynaxisNoMajority"}', value: 1}
          - {labels: '{alertname="SynaxisNodeCutOff"}', value: 1}
          - {labels: '{alertname="SynaxisNodeNotReady"}', value: 1}
          - {labels: '{alertname="SynaxisRequestsFail"}', value: 1}
    alert_rule_test:
      - eval_time: 10m
        alertname: SynaxisNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, group: '4'}
            exp_annotations:
              summary: group 4 of cluster a has no leader
              description: What belongs to this group cannot be written. Start the missing nodes; synaxis status names the group.
              runbook_url: docs/monitoring.md#alerts

  - name: leaders and links
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'synaxis_consensus_role{cluster="a",instance="n1",group="0"}', values: 3+0x30}
      - {series: 'synaxis_consensus_role{cluster="a",instance="n2",group="0"}', values: 3+0x30}
      - {series: 'synaxis_consensus_leader_changes_total{cluster="a",instance="n1"}', values: 0+3x30}
      - {series: 'synaxis_peer_round_trip_seconds{cluster="a",instance="n1",peer="n2"}', values: 0.2+0x30}
      - {series: 'synaxis_peer_round_trip_seconds{cluster="a",instance="n1",peer="n3"}', values: 0.04+0x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SynaxisLeaderChanges"}', value: 1}
          - {labels: '{alertname="SynaxisPeerSlow"}', value: 1}
          - {labels: '{alertname="SynaxisTwoLeaders"}', value: 1}

  - name: disks
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n1",le="0.1"}', values: 0+0x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n1",le="0.25"}', values: 0+60x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n1",le="+Inf"}', values: 0+60x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n2",le="1"}', values: 0+0x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n2",le="2.5"}', values: 0+60x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n2",le="+Inf"}', values: 0+60x30}
      - {series: 'synaxis_wal_space_low{cluster="a",instance="n3"}', values: 0+0x9 1+0x20}
      - {series: 'synaxis_wal_stalled{cluster="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_wal_stalled{cluster="a",instance="n2"}', values: 0+0x30}
      - {series: 'synaxis_wal_stalls_total{cluster="a",instance="n2"}', values: 0+0x7 1+0x22}
      - {series: 'synaxis_wal_stalls_total{cluster="a",instance="n3"}', values: 1+0x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynaxisDiskFull",instance="n3"}', value: 1}
          - {labels: '{alertname="SynaxisDiskSlow",instance="n1"}', value: 1}
          - {labels: '{alertname="SynaxisDiskSlow",instance="n2"}', value: 1}
          - {labels: '{alertname="SynaxisDiskStalled",instance="n1"}', value: 1}
          - {labels: '{alertname="SynaxisDiskStalled",instance="n2"}', value: 1}
          - {labels: '{alertname="SynaxisDiskVerySlow",instance="n2"}', value: 1}

  - name: disks that fill up
    interval: 1m
    input_series:
      - {series: 'synaxis_disk_headroom_bytes{cluster="a",instance="small"}', values: 100000000+0x70}
      - {series: 'synaxis_disk_headroom_bytes{cluster="a",instance="quickly"}', values: 9000000000-50000000x70}
      - {series: 'synaxis_disk_headroom_bytes{cluster="a",instance="slowly"}', values: 9000000000-1000000x70}
      - {series: 'synaxis_disk_headroom_bytes{cluster="a",instance="full"}', values: 0+0x70}
      - {series: 'synaxis_wal_space_low{cluster="a",instance="full"}', values: 1+0x70}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="SynaxisDiskFillsUp",alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{instance="small"}', value: 1}
          - {labels: '{instance="quickly"}', value: 1}

  - name: clients
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="lock_acquire",le="5"}', values: 0+0x30}
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="lock_acquire",le="10"}', values: 0+60x30}
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="lock_acquire",le="+Inf"}', values: 0+60x30}
      - {series: 'synaxis_cache_memory_bytes{cluster="a",instance="n1"}', values: 900+0x30}
      - {series: 'synaxis_cache_memory_bound_bytes{cluster="a",instance="n1"}', values: 1000+0x30}
      - {series: 'synaxis_client_bytes{cluster="a",instance="n1"}', values: 800+0x30}
      - {series: 'synaxis_client_bound_bytes{cluster="a",instance="n1"}', values: 1000+0x30}
      - {series: 'process_resident_memory_bytes{cluster="a",instance="n1"}', values: 950+0x30}
      - {series: 'synaxis_memory_limit_bytes{cluster="a",instance="n1",node_id="n1"}', values: 1000+0x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SynaxisClientsDoNotRead"}', value: 1}
          - {labels: '{alertname="SynaxisKeysFillMemory"}', value: 1}
          - {labels: '{alertname="SynaxisLockWaits"}', value: 1}
          - {labels: '{alertname="SynaxisMemoryNearLimit"}', value: 1}

  - name: queues
    interval: 1m
    input_series: # a topic has partitions on both nodes
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'synaxis_queue_group_ready{cluster="a",instance="n1",topic="mail",consumer_group="g"}', values: 60000+100x60}
      - {series: 'synaxis_queue_group_ready{cluster="a",instance="n2",topic="mail",consumer_group="g"}', values: 60000+100x60}
      - {series: 'synaxis_queue_size{cluster="a",instance="n1",topic="mail"}', values: 600000+100x60}
      - {series: 'synaxis_queue_size{cluster="a",instance="n2"}', values: 600000+100x60}
      - {series: 'synaxis_queue_dead_letters_total{cluster="a",instance="n1"}', values: 0+0x44 1+0x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="SynaxisConsumersBehind"}', value: 1}
          - {labels: '{alertname="SynaxisQueueGrows"}', value: 1}
      - {expr: 'ALERTS{alertname="SynaxisDeadLetters",alertstate="firing"}', eval_time: 46m, exp_samples: [{labels: 'ALERTS{alertname="SynaxisDeadLetters",alertstate="firing",cluster="a",severity="warning"}', value: 1}]}
      - {expr: 'ALERTS{alertname="SynaxisDeadLetters"}', eval_time: 58m, exp_samples: []}

  - name: ready messages count, unless their consumer group is paused or at its limit
    interval: 1m
    input_series:
      - {series: 'synaxis_queue_group_lag{cluster="a",instance="n1",topic="t",consumer_group="due"}', values: 0+0x30}
      - {series: 'synaxis_queue_group_ready{cluster="a",instance="n1",topic="t",consumer_group="due"}', values: 200000+100x30}
      - {series: 'synaxis_queue_group_oldest_ready_seconds{cluster="a",instance="n1",topic="t",consumer_group="due"}', values: 3600+60x30}
      - {series: 'synaxis_queue_group_paused{cluster="a",instance="n1",topic="t",consumer_group="due"}', values: 0+0x30}
      - {series: 'synaxis_queue_group_lag{cluster="a",instance="n1",topic="t",consumer_group="later"}', values: 200000+100x30}
      - {series: 'synaxis_queue_group_ready{cluster="a",instance="n1",topic="t",consumer_group="later"}', values: 0+0x30}
      - {series: 'synaxis_queue_group_ready{cluster="a",instance="n1",topic="t",consumer_group="paused"}', values: 200000+100x30}
      - {series: 'synaxis_queue_group_oldest_ready_seconds{cluster="a",instance="n1",topic="t",consumer_group="paused"}', values: 3600+60x30}
      - {series: 'synaxis_queue_group_paused{cluster="a",instance="n1",topic="t",consumer_group="paused"}', values: 1+0x30}
      - {series: 'synaxis_queue_group_ready{cluster="a",instance="n1",topic="t",consumer_group="limited"}', values: 200000+100x30}
      - {series: 'synaxis_queue_group_oldest_ready_seconds{cluster="a",instance="n1",topic="t",consumer_group="limited"}', values: 3600+60x30}
      - {series: 'synaxis_queue_group_limited{cluster="a",instance="n1",topic="t",consumer_group="limited"}', values: 1+0x30}
      - {series: 'synaxis_queue_memory_bytes{cluster="a",instance="n1"}', values: 81+0x30}
      - {series: 'synaxis_queue_memory_bytes{cluster="a",instance="n2"}', values: 79+0x30}
      - {series: 'synaxis_queue_memory_bound_bytes{cluster="a",instance="n1"}', values: 100+0x30}
      - {series: 'synaxis_queue_memory_bound_bytes{cluster="a",instance="n2"}', values: 100+0x30}
    promql_expr_test:
      - expr: count by (alertname, consumer_group) (ALERTS{alertstate="firing",cluster="a"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SynaxisConsumersBehind",consumer_group="due"}', value: 1}
          - {labels: '{alertname="SynaxisMessagesWait",consumer_group="due"}', value: 1}
          - {labels: '{alertname="SynaxisQueuesFillMemory"}', value: 1}

  - name: all nodes of one cluster are down, while a cluster in another job and one in another namespace are healthy
    interval: 1m
    input_series:
      - {series: 'up{job="x",instance="n1"}', values: 1+0x4 0+0x20}
      - {series: 'synaxis_ready{job="x",instance="n1"}', values: 1+0x4 stale}
      - {series: 'synaxis_ready{job="y",instance="n1"}', values: 1+0x25}
      - {series: 'synaxis_ready{job="x",namespace="b",instance="n1"}', values: 1+0x25}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, job, namespace) (ALERTS{alertstate="firing",job!=""})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="SynaxisClusterDown",job="x"}', value: 1}
          - {labels: '{alertname="SynaxisNodeDown",job="x"}', value: 1}
    alert_rule_test:
      - eval_time: 12m
        alertname: SynaxisClusterDown
        exp_alerts:
          - exp_labels: {severity: critical, job: x}
            exp_annotations:
              summary: no node of cluster x has answered for 8m 0s
              description: All nodes are down, or Prometheus cannot find or reach them. Run synaxis status, and start the nodes with their data.
              runbook_url: docs/monitoring.md#alerts

  - name: Prometheus has never seen a node
    interval: 1m
    input_series:
      - {series: 'up{job="x",instance="n1"}', values: 0+0x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="SynaxisNoMetrics"}', value: 1}

  - name: a member has never answered
    interval: 1m
    input_series:
      - {series: 'up{cluster="a",instance="n1"}', values: 1+0x10}
      - {series: 'up{cluster="a",instance="n2"}', values: 0+0x10}
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x10}
      - {series: 'synaxis_cluster_nodes{cluster="a",instance="n1"}', values: 2+0x10}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing",alertname="SynaxisNodeDown"})
        eval_time: 2m
        exp_samples:
          - {labels: '{instance="n2"}', value: 1}

  - name: the leader runs, but is not scraped
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x10}
      - {series: 'synaxis_cluster_nodes{cluster="a",instance="n1"}', values: 3+0x10}
      - {series: 'synaxis_cluster_nodes_alive{cluster="a",instance="n1"}', values: 3+0x10}
      - {series: 'synaxis_consensus_role{cluster="a",instance="n1",group="0"}', values: 0+0x10}
      - {series: 'synaxis_consensus_groups_without_leader{cluster="a",instance="n1"}', values: 0+0x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",cluster="a"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="SynaxisNodeNotScraped"}', value: 1}

  - name: four of seven nodes are no quorum under PBFT, and a healthy cluster does not hide that
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{job="x",instance="n1"}', values: 0+0x10}
      - {series: 'synaxis_cluster_nodes{job="x",instance="n1"}', values: 7+0x10}
      - {series: 'synaxis_cluster_nodes_alive{job="x",instance="n1"}', values: 4+0x10}
      - {series: 'synaxis_cluster_quorum{job="x",instance="n1"}', values: 5+0x10}
      - {series: 'synaxis_consensus_role{job="x",instance="n1",group="0"}', values: 3+0x10}
      - {series: 'synaxis_consensus_groups_without_leader{job="x",instance="n1"}', values: 1+0x10}
      - {series: 'synaxis_cluster_nodes_alive{job="y",instance="n1"}', values: 7+0x10}
      - {series: 'synaxis_consensus_role{job="y",instance="n1",group="0"}', values: 3+0x10}
      - {series: 'synaxis_consensus_groups_without_leader{job="y",instance="n1"}', values: 0+0x10}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="SynaxisNoLeader",job="x"}', value: 1}
          - {labels: '{alertname="SynaxisNoMajority",job="x"}', value: 1}

  - name: a link is down between running nodes
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{cluster="a",instance="n1",node_id="n1"}', values: 1+0x10}
      - {series: 'synaxis_ready{cluster="a",instance="n2",node_id="n2"}', values: 1+0x10}
      - {series: 'synaxis_ready{cluster="b",instance="n3",node_id="n3"}', values: 1+0x10}
      - {series: 'synaxis_peer_up{cluster="a",instance="n1",node_id="n1",peer="n2"}', values: 0+0x10}
      - {series: 'synaxis_peer_up{cluster="a",instance="n1",node_id="n1",peer="n3"}', values: 0+0x10} # n3 of this cluster is stopped
    promql_expr_test:
      - expr: count by (node_id, peer) (ALERTS{alertstate="firing",alertname="SynaxisLinkDown"})
        eval_time: 2m
        exp_samples:
          - {labels: '{node_id="n1",peer="n2"}', value: 1}

  - name: a replica is far behind, and a PBFT replica was repaired before its first scrape
    interval: 1m
    input_series:
      - {series: 'synaxis_consensus_replica_lag_entries{cluster="a",instance="n1",group="0",follower="n2"}', values: 20000+0x15}
      - {series: 'synaxis_replica_repairs_total{cluster="a",instance="n1"}', values: 1+0x70}
    promql_expr_test:
      - expr: count by (follower) (ALERTS{alertstate="firing",alertname="SynaxisReplicaBehind"})
        eval_time: 11m
        exp_samples:
          - {labels: '{follower="n2"}', value: 1}
      - expr: count by (instance) (ALERTS{alertstate="firing",alertname="SynaxisReplicaRepaired"})
        eval_time: 11m
        exp_samples:
          - {labels: '{instance="n1"}', value: 1}
      - expr: count by (instance) (ALERTS{alertstate="firing",alertname="SynaxisReplicaRepaired"})
        eval_time: 65m
        exp_samples: []

  - name: certificates expire
    interval: 1m
    input_series:
      - {series: 'synaxis_tls_chain_expiry_timestamp_seconds{cluster="a",instance="n1",part="leaf"}', values: 9000000+0x10}
      - {series: 'synaxis_tls_chain_expiry_timestamp_seconds{cluster="a",instance="n1",part="intermediate"}', values: 864000+0x10}
      - {series: 'synaxis_tls_chain_expiry_timestamp_seconds{cluster="a",instance="n1",part="ca"}', values: 87000+0x10}
      - {series: 'synaxis_tls_chain_expiry_timestamp_seconds{cluster="a",instance="n2",part="leaf"}', values: 1+0x10}
    promql_expr_test:
      - expr: count by (instance, part) (ALERTS{alertstate="firing",alertname="SynaxisCertificateExpiresSoon"})
        eval_time: 6m
        exp_samples:
          - {labels: '{instance="n1",part="ca"}', value: 1}
          - {labels: '{instance="n1",part="intermediate"}', value: 1}
          - {labels: '{instance="n2",part="leaf"}', value: 1}
      - expr: count by (instance, part) (ALERTS{alertstate="firing",alertname="SynaxisCertificateExpiresVerySoon"})
        eval_time: 6m
        exp_samples:
          - {labels: '{instance="n1",part="ca"}', value: 1}
          - {labels: '{instance="n2",part="leaf"}', value: 1}
    alert_rule_test:
      - eval_time: 10m
        alertname: SynaxisCertificateExpiresVerySoon
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a, instance: n1, part: ca}
            exp_annotations:
              summary: the ca certificate of n1 expires in 1d 0h 0m 0s
              description: &renew Renew it and replace the file. After it expires, clients and other nodes cannot connect.
              runbook_url: docs/monitoring.md#alerts
          - exp_labels: {severity: critical, cluster: a, instance: n2, part: leaf}
            exp_annotations:
              summary: the leaf certificate of n2 has expired
              description: *renew
              runbook_url: docs/monitoring.md#alerts

  - name: full memory is normal for a cluster that evicts keys, and for that cluster only
    interval: 1m
    input_series:
      - {series: 'synaxis_cache_memory_bytes{job="x",instance="n1"}', values: 990+0x80}
      - {series: 'synaxis_cache_memory_bound_bytes{job="x",instance="n1"}', values: 1000+0x80}
      - {series: 'synaxis_cache_memory_bytes{job="y",instance="n1"}', values: 990+0x80}
      - {series: 'synaxis_cache_memory_bound_bytes{job="y",instance="n1"}', values: 1000+0x80}
      - {series: 'synaxis_cache_memory_evicted_total{job="x",instance="n2"}', values: 0+5x10 50+0x70} # the leader counts evictions
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisKeysFillMemory"})
        eval_time: 30m
        exp_samples:
          - {labels: '{job="y"}', value: 1}
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisKeysFillMemory"})
        eval_time: 80m
        exp_samples:
          - {labels: '{job="x"}', value: 1}
          - {labels: '{job="y"}', value: 1}

  - name: a script that all replicas stop raises one alert, which ends
    interval: 1m
    input_series:
      - {series: 'synaxis_ceiling_reached_total{cluster="a",instance="n1"}', values: 0+0x5 1+0x30}
      - {series: 'synaxis_ceiling_reached_total{cluster="a",instance="n2"}', values: 0+0x5 1+0x30}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing",alertname="SynaxisCeilingReached"})
        eval_time: 7m
        exp_samples:
          - {labels: '{}', value: 1}
      - expr: count(ALERTS{alertname="SynaxisCeilingReached"})
        eval_time: 30m
        exp_samples: []

  - name: a backlog that shrinks while its partitions move to another leader
    interval: 1m
    input_series:
      - {series: 'synaxis_queue_size{cluster="a",instance="n1"}', values: 3000000-1000x19 stale}
      - {series: 'synaxis_queue_size{cluster="a",instance="n2"}', values: 0+0x19 2980000-1000x20}
      - {series: 'synaxis_queue_group_ready{cluster="a",instance="n1",topic="t",consumer_group="g"}', values: 3000000-1000x19 stale}
      - {series: 'synaxis_queue_group_ready{cluster="a",instance="n2",topic="t",consumer_group="g"}', values: 0+0x19 2980000-1000x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",cluster="a"})
        eval_time: 30m
        exp_samples: []

  - name: an archive stalls, and neither a restart nor a wrong clock hides that
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{job="none",instance="n1"}', values: 1+0x20}
      - {series: 'synaxis_ready{job="running",instance="n1"}', values: 1+0x20}
      - {series: 'synaxis_ready{job="resumed",instance="n1"}', values: 1+0x20}
      - {series: 'synaxis_ready{job="restarted",instance="n1"}', values: 1+0x20}
      - {series: 'synaxis_archive_last_mark_timestamp_seconds{job="none",instance="n1"}', values: 0+0x20}
      - {series: 'synaxis_archive_last_mark_timestamp_seconds{job="running",instance="n1"}', values: 1+60x20}
      - {series: 'synaxis_archive_last_mark_timestamp_seconds{job="running",instance="n2"}', values: 1+0x20}
      - {series: 'synaxis_archive_last_mark_timestamp_seconds{job="resumed",instance="n1"}', values: 1+0x9 600+60x10}
      - {series: 'synaxis_archive_last_mark_timestamp_seconds{job="restarted",instance="n1"}', values: 1 0+0x19}
      - {series: 'synaxis_archive_last_mark_timestamp_seconds{job="restarted",instance="n2"}', values: 90000+0x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisArchiveStalled"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisArchiveStalled"})
        eval_time: 4m
        exp_samples:
          - {labels: '{job="restarted"}', value: 1}
          - {labels: '{job="resumed"}', value: 1}
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisArchiveStalled"})
        eval_time: 20m
        exp_samples:
          - {labels: '{job="restarted"}', value: 1}

  - name: a cluster stays sealed, while another reopens in time
    interval: 1m
    input_series:
      - {series: 'synaxis_switch_sealed{cluster="a",instance="n1"}', values: 1+0x10}
      - {series: 'synaxis_switch_sealed{cluster="a",instance="n2"}', values: 1+0x10}
      - {series: 'synaxis_switch_sealed{cluster="b",instance="n1"}', values: 0 1 0+0x8}
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="SynaxisClusterSealed",alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{cluster="a"}', value: 1}

  - name: standbys that are healthy, late, stuck, dead and retired
    interval: 1m
    input_series:
      - {series: 'synaxis_standby_lag_seconds{instance="healthy"}', values: 2+0x20}
      - {series: 'synaxis_standby_problem{instance="healthy"}', values: 0+0x18 1 1}
      - {series: 'synaxis_standby_lag_seconds{instance="late"}', values: 0+60x20}
      - {series: 'synaxis_standby_problem{instance="stuck"}', values: 1+0x20}
      - {series: 'synaxis_standby_lag_seconds{instance="dead"}', values: 2 2 stale}
      - {series: 'up{instance="dead"}', values: 1 1 0+0x18}
      - {series: 'synaxis_standby_lag_seconds{instance="retired"}', values: 2 2 stale}
      - {series: 'up{instance="retired"}', values: 1 1 0 stale}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname=~"SynaxisStandby.*",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SynaxisStandbyBehind",instance="late"}', value: 1}
          - {labels: '{alertname="SynaxisStandbyBehind",instance="stuck"}', value: 1}
          - {labels: '{alertname="SynaxisStandbyDown",instance="dead"}', value: 1}
