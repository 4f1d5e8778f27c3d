# Tests the alert about full databases: promtool test rules synaxis_databases_test.yml
rule_files: [synaxis.yml]
tests:
  - name: each full database is named once, also if no scrape finds it full
    interval: 1m
    input_series:
      - {series: 'synaxis_database_full{job="a",instance="n1",db="3",resource="queues"}', values: 1+0x5 0+0x10}
      - {series: 'synaxis_database_full{job="a",instance="n2",db="3",resource="queues"}', values: 1+0x5 0+0x10}
      - {series: 'synaxis_database_full{job="a",instance="n1",db="4",resource="queues"}', values: 0+0x15}
      - {series: 'synaxis_database_refused_total{job="a",instance="n1",db="3",resource="keys"}', values: 0+10x5 50+0x10}
      - {series: 'synaxis_database_largest_topic{job="b",instance="n1",db="3",topic="foreign"}', values: 1+0x5}
      - {series: 'synaxis_database_largest_topic{job="a",instance="n1",db="3",topic="hooks"}', values: 1+0x5}
    alert_rule_test:
      - alertname: SynaxisDatabaseFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: a, db: "3", resource: queues}
            exp_annotations:
              summary: database 3 is full (queues, largest topic hooks)
              description: &advice Its writes fail with -OOM or -FULL. Drain it, or raise its quota or the limit of the nodes.
              runbook_url: &runbook docs/monitoring.md#alerts
          - exp_labels: {severity: critical, job: a, db: "3", resource: keys}
            exp_annotations: {summary: database 3 is full (keys), description: *advice, runbook_url: *runbook}
    promql_expr_test:
      - expr: ALERTS{alertname="SynaxisDatabaseFull"}
        eval_time: 10m
        exp_samples: []
