# promtool test rules synaxis_test.yml
rule_files: [synaxis.yml]
evaluation_interval: 1m
tests:
  - name: nothing fires while all is well
    interval: 1m
    input_series:
      - {series: 'up{job="synaxis",cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'synaxis_ready{cluster="a",instance="n1"}', values: 1+0x60}
      - {series: 'synaxis_cluster_nodes{cluster="a",instance="n1"}', values: 3+0x60}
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
      - {series: 'synaxis_client_bytes{cluster="a",instance="n1"}', values: 1000+0x60}
      - {series: 'synaxis_queue_size{cluster="a",instance="n1",topic="mail"}', values: 2000000-1000x60} # many, and fewer each minute
      - {series: 'synaxis_queue_group_lag{cluster="a",instance="n1",topic="mail",consumer_group="g"}', values: 2000000-1000x60}
      - {series: 'synaxis_queue_dead_letters_total{cluster="a",instance="n1"}', values: 7+0x60}
    promql_expr_test:
      - {expr: count by (alertname) (ALERTS), eval_time: 20m, exp_samples: []}
      - {expr: count by (alertname) (ALERTS), eval_time: 60m, exp_samples: []}

  - name: one node of three is lost
    interval: 1m
    input_series:
      - {series: 'up{job="synaxis",cluster="a",instance="n3"}', values: 1+0x9 0+0x20}
      - {series: 'synaxis_ready{cluster="a",instance="n3"}', values: 1+0x9 stale}
      - {series: 'synaxis_cluster_nodes{cluster="a",instance="n1"}', values: 3+0x30}
      - {series: 'synaxis_cluster_nodes_alive{cluster="a",instance="n1"}', values: 3+0x9 2+0x20}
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
          - exp_labels: {severity: warning, job: synaxis, cluster: a, instance: n3}
            exp_annotations:
              summary: n3 does not answer
              description: Start it. One more may be one too many.
              runbook_url: docs/monitoring.md#alerts

  - name: replicas differ, and a majority decides later
    interval: 1m
    input_series:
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
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n1",le="0.1"}', values: 0+0x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n1",le="0.25"}', values: 0+60x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n1",le="+Inf"}', values: 0+60x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n2",le="1"}', values: 0+0x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n2",le="2.5"}', values: 0+60x30}
      - {series: 'synaxis_wal_fsync_seconds_bucket{cluster="a",instance="n2",le="+Inf"}', values: 0+60x30}
      - {series: 'synaxis_wal_space_low{cluster="a",instance="n3"}', values: 0+0x9 1+0x20}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynaxisDiskFull",instance="n3"}', value: 1}
          - {labels: '{alertname="SynaxisDiskSlow",instance="n1"}', value: 1}
          - {labels: '{alertname="SynaxisDiskSlow",instance="n2"}', value: 1}
          - {labels: '{alertname="SynaxisDiskVerySlow",instance="n2"}', value: 1}

  - name: clients
    interval: 1m
    input_series:
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="lock_acquire",le="5"}', values: 0+0x30}
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="lock_acquire",le="10"}', values: 0+60x30}
      - {series: 'synaxis_operation_latency_seconds_bucket{cluster="a",instance="n1",operation="lock_acquire",le="+Inf"}', values: 0+60x30}
      - {series: 'synaxis_cache_memory_bytes{cluster="a",instance="n1"}', values: 900+0x30}
      - {series: 'synaxis_cache_memory_bound_bytes{cluster="a",instance="n1"}', values: 1000+0x30}
      - {series: 'synaxis_client_bytes{cluster="a",instance="n1"}', values: 500000000+0x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SynaxisClientsDoNotRead"}', value: 1}
          - {labels: '{alertname="SynaxisKeysFillMemory"}', value: 1}
          - {labels: '{alertname="SynaxisLockWaits"}', value: 1}

  - name: queues
    interval: 1m
    input_series: # a topic has partitions on both nodes
      - {series: 'synaxis_queue_group_lag{cluster="a",instance="n1",topic="mail",consumer_group="g"}', values: 60000+100x60}
      - {series: 'synaxis_queue_group_lag{cluster="a",instance="n2",topic="mail",consumer_group="g"}', values: 60000+100x60}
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
