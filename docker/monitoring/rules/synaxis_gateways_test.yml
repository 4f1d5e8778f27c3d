# Tests of the rules with gateways: promtool test rules synaxis_gateways_test.yml
rule_files: [synaxis.yml]
evaluation_interval: 1m
tests:
  - name: gateways are scraped, and then scaled to zero
    interval: 1m
    input_series:
      - {series: 'up{job="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_ready{job="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_cluster_nodes{job="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_cluster_nodes_alive{job="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_is_gateway{job="a",instance="n1"}', values: 0+0x30}
      - {series: 'synaxis_gateway_links{job="a",instance="n1"}', values: 4+0x30}
      - {series: 'synaxis_backup_last_success_timestamp_seconds{job="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_ready{job="a",instance="g1"}', values: 1+0x10 stale}
      - {series: 'synaxis_is_gateway{job="a",instance="g1"}', values: 1+0x10 stale}
      - {series: 'synaxis_ready{job="a",instance="g2"}', values: 1+0x10 stale}
      - {series: 'synaxis_is_gateway{job="a",instance="g2"}', values: 1+0x10 stale}
      - {series: 'synaxis_ready{job="a",instance="g3"}', values: 1+0x10 stale}
      - {series: 'synaxis_is_gateway{job="a",instance="g3"}', values: 1+0x10 stale}
      - {series: 'up{job="a",instance="g1"}', values: 1+0x10 0+0x20}
      - {series: 'synaxis_gateway_links{job="a",instance="g1"}', values: 0+0x10 stale}
      - {series: 'up{job="g",instance="g4"}', values: 1+0x10 stale}
      - {series: 'synaxis_ready{job="g",instance="g4"}', values: 1+0x10 stale}
      - {series: 'synaxis_is_gateway{job="g",instance="g4"}', values: 1+0x10 stale}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS
        eval_time: 30m
        exp_samples: []

  - name: a gateway does not hide the loss of all members
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{job="a",instance="n1"}', values: 1+0x3 stale}
      - {series: 'synaxis_ready{job="a",instance="g1"}', values: 1+0x10}
      - {series: 'synaxis_is_gateway{job="a",instance="g1"}', values: 1+0x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynaxisClusterDown"}', value: 1}

  - name: a gateway that is cut off is no outage of the cluster
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{job="a",instance="n1"}', values: 1+0x10}
      - {series: 'synaxis_ready{job="g",instance="g1"}', values: 0+0x10}
      - {series: 'synaxis_is_gateway{job="g",instance="g1"}', values: 1+0x10}
      - {series: 'synaxis_cluster_nodes{job="g",instance="g1"}', values: 3+0x10}
      - {series: 'synaxis_cluster_nodes_alive{job="g",instance="g1"}', values: 0+0x10}
      - {series: 'synaxis_cluster_quorum{job="g",instance="g1"}', values: 2+0x10}
      - {series: 'synaxis_consensus_groups_without_leader{job="g",instance="g1"}', values: 6+0x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynaxisNodeNotReady"}', value: 1}

  - name: failed requests count once, although every member reports them
    interval: 1m
    input_series:
      - {series: 'synaxis_gateway_failed_requests_total{job="many",instance="n1"}', values: 0+120x10}
      - {series: 'synaxis_gateway_failed_requests_total{job="few",instance="n1"}', values: 0+40x10}
      - {series: 'synaxis_gateway_failed_requests_total{job="few",instance="n2"}', values: 0+40x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="SynaxisGatewayRequestsFail",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{job="many"}', value: 1}

  - name: a link stays broken, while brief breaks and new gateways raise nothing
    interval: 1m
    input_series:
      - {series: 'synaxis_gateway_broken_links{job="broken",instance="n1",peer="n3"}', values: 1+0x10}
      - {series: 'synaxis_gateway_broken_links{job="broken",instance="n2",peer="n3"}', values: 1+0x10}
      - {series: 'synaxis_gateway_broken_links{job="brief",instance="n1",peer="n3"}', values: 0+0x7 1+0x2}
      - {series: 'synaxis_gateway_links{job="isolated",instance="n1",node_id="n1"}', values: 2+0x10}
      - {series: 'synaxis_gateway_links{job="isolated",instance="n2",node_id="n2"}', values: 1+0x10}
      - {series: 'synaxis_gateway_links{job="growing",instance="n1",node_id="n1"}', values: 1+5x10}
      - {series: 'synaxis_gateway_links{job="growing",instance="n2",node_id="n2"}', values: 0+5x10}
      - {series: 'synaxis_ready{job="isolated",instance="n2"}', values: 1+0x10}
      - {series: 'synaxis_ready{job="growing",instance="n2"}', values: 1+0x10}
    promql_expr_test:
      - expr: count by (job, peer) (ALERTS{alertname="SynaxisGatewayLinkBroken",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{job="broken",peer="n3"}', value: 1}
          - {labels: '{job="isolated",peer="n2"}', value: 1}

  - name: the members' figures about gateways raise each alert once
    interval: 1m
    input_series:
      - {series: 'synaxis_gateway_not_ready{job="a",instance="n1"}', values: 1+0x12}
      - {series: 'synaxis_gateway_not_ready{job="a",instance="n2"}', values: 1+0x12}
      - {series: 'synaxis_gateway_memory_ratio{job="a",instance="n1"}', values: 0.95+0x12}
      - {series: 'synaxis_gateway_memory_ratio{job="a",instance="n2"}', values: 0.95+0x12}
      - {series: 'synaxis_gateway_client_memory_ratio{job="a",instance="n1"}', values: 0.8+0x12}
      - {series: 'synaxis_gateway_client_memory_ratio{job="a",instance="n2"}', values: 0.8+0x12}
      - {series: 'synaxis_gateway_round_trip_seconds{job="a",instance="n1"}', values: 0.2+0x12}
      - {series: 'synaxis_gateway_round_trip_seconds{job="a",instance="n2"}', values: 0.2+0x12}
      - {series: 'synaxis_gateway_tls_chain_expiry_timestamp_seconds{job="a",instance="n1",part="leaf"}', values: 86400+0x12}
      - {series: 'synaxis_gateway_tls_chain_expiry_timestamp_seconds{job="a",instance="n2",part="leaf"}', values: 86400+0x12}
      - {series: 'synaxis_gateway_tls_chain_expiry_timestamp_seconds{job="a",instance="n1",part="ca"}', values: 9000000+0x12}
      - {series: 'synaxis_gateway_tls_chain_expiry_timestamp_seconds{job="a",instance="n2",part="ca"}', values: 9000000+0x12}
      - {series: 'synaxis_via_gateway_operation_latency_seconds_bucket{job="a",instance="n1",operation="lock_acquire",le="5"}', values: 0+0x12}
      - {series: 'synaxis_via_gateway_operation_latency_seconds_bucket{job="a",instance="n1",operation="lock_acquire",le="10"}', values: 0+60x12}
      - {series: 'synaxis_via_gateway_operation_latency_seconds_bucket{job="a",instance="n1",operation="lock_acquire",le="+Inf"}', values: 0+60x12}
      - {series: 'synaxis_operation_latency_seconds_bucket{job="a",instance="n1",operation="lock_acquire",le="5"}', values: 0+0x12}
      - {series: 'synaxis_operation_latency_seconds_bucket{job="a",instance="n1",operation="lock_acquire",le="10"}', values: 0+0x12}
      - {series: 'synaxis_operation_latency_seconds_bucket{job="a",instance="n1",operation="lock_acquire",le="+Inf"}', values: 0+0x12}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",job="a"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="SynaxisNodeNotReady"}', value: 1}
          - {labels: '{alertname="SynaxisMemoryNearLimit"}', value: 1}
          - {labels: '{alertname="SynaxisClientsDoNotRead"}', value: 1}
          - {labels: '{alertname="SynaxisPeerSlow"}', value: 1}
          - {labels: '{alertname="SynaxisCertificateExpiresSoon"}', value: 1}
          - {labels: '{alertname="SynaxisCertificateExpiresVerySoon"}', value: 1}
          - {labels: '{alertname="SynaxisLockWaits"}', value: 1}
    alert_rule_test:
      - alertname: SynaxisClientsDoNotRead
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: a, severity: warning}
            exp_annotations:
              summary: unread answers take 80% of a gateway's CLIENT_MEMORY
              description: The log names the connection that is closed at CLIENT_MEMORY.
              runbook_url: docs/monitoring.md#alerts
