# Tests of the rules over many days, with a coarse interval: promtool test rules synaxis_days_test.yml
rule_files: [synaxis.yml]
evaluation_interval: 1h
tests:
  - name: an outage lasts while its targets are listed, and for seven days after they vanish
    interval: 1h
    input_series:
      - {series: 'up{job="listed",instance="n1"}', values: 1 0+0x240}
      - {series: 'synaxis_ready{job="listed",instance="n1"}', values: 1 stale}
      - {series: 'up{job="vanished",instance="n1"}', values: 1 stale}
      - {series: 'synaxis_ready{job="vanished",instance="n1"}', values: 1 stale}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisClusterDown"})
        eval_time: 6d
        exp_samples:
          - {labels: '{job="listed"}', value: 1}
          - {labels: '{job="vanished"}', value: 1}
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisClusterDown"})
        eval_time: 10d
        exp_samples:
          - {labels: '{job="listed"}', value: 1}
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisNodeDown"})
        eval_time: 10d
        exp_samples:
          - {labels: '{job="listed"}', value: 1}

  - name: backups are missing
    interval: 1h
    input_series:
      - {series: 'synaxis_ready{job="never",instance="n1"}', values: 1+0x100}
      - {series: 'synaxis_ready{job="once",instance="n1"}', values: 1+0x100}
      - {series: 'synaxis_ready{job="hourly",instance="n1"}', values: 1+0x100}
      - {series: 'synaxis_ready{job="future",instance="n1"}', values: 1+0x100}
      - {series: 'synaxis_backup_last_success_timestamp_seconds{job="once",instance="n1"}', values: 1 stale} # the node restarts
      - {series: 'synaxis_backup_last_success_timestamp_seconds{job="hourly",instance="n1"}', values: 1+3600x100}
      - {series: 'synaxis_backup_last_success_timestamp_seconds{job="future",instance="n1"}', values: 90000000+0x100}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisBackupMissing"})
        eval_time: 24h
        exp_samples:
          - {labels: '{job="future"}', value: 1}
          - {labels: '{job="never"}', value: 1}
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisBackupMissing"})
        eval_time: 4d
        exp_samples:
          - {labels: '{job="future"}', value: 1}
          - {labels: '{job="never"}', value: 1}
          - {labels: '{job="once"}', value: 1}

  - name: one node of four cannot hide a missing backup
    interval: 1h
    input_series:
      - {series: 'synaxis_ready{job="one",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_ready{job="one",instance="n2"}', values: 1+0x30}
      - {series: 'synaxis_ready{job="one",instance="n3"}', values: 1+0x30}
      - {series: 'synaxis_ready{job="one",instance="n4"}', values: 1+0x30}
      - {series: 'synaxis_ready{job="two",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_ready{job="two",instance="n2"}', values: 1+0x30}
      - {series: 'synaxis_ready{job="two",instance="n3"}', values: 1+0x30}
      - {series: 'synaxis_ready{job="two",instance="n4"}', values: 1+0x30}
      - {series: 'synaxis_backup_last_success_timestamp_seconds{job="one",instance="n1"}', values: 1+3600x30}
      - {series: 'synaxis_backup_last_success_timestamp_seconds{job="two",instance="n1"}', values: 1+3600x30}
      - {series: 'synaxis_backup_last_success_timestamp_seconds{job="two",instance="n2"}', values: 1+3600x30}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisBackupMissing"})
        eval_time: 30h
        exp_samples:
          - {labels: '{job="one"}', value: 1}

  - name: a gap is reported for a day, and a stalled archive for seven
    interval: 1h
    input_series:
      - {series: 'synaxis_ready{job="retired",instance="n1"}', values: 1+0x200}
      - {series: 'synaxis_archive_last_mark_timestamp_seconds{job="retired",instance="n1"}', values: 1 0+0x199}
      - {series: 'synaxis_archive_last_gap_timestamp_seconds{job="none",instance="n1"}', values: 0+0x30}
      - {series: 'synaxis_archive_last_gap_timestamp_seconds{job="gap",instance="n1"}', values: 0 3600+0x30}
      - {series: 'synaxis_archive_last_gap_timestamp_seconds{job="restarted",instance="n1"}', values: 0 3600 0+0x30}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisArchiveGap"})
        eval_time: 20h
        exp_samples:
          - {labels: '{job="gap"}', value: 1}
          - {labels: '{job="restarted"}', value: 1}
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisArchiveGap"})
        eval_time: 26h
        exp_samples: []
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisArchiveStalled"})
        eval_time: 6d
        exp_samples:
          - {labels: '{job="retired"}', value: 1}
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="SynaxisArchiveStalled"})
        eval_time: 8d
        exp_samples: []

  - name: gateways keep the old secret and their old release
    interval: 1h
    input_series:
      - {series: 'synaxis_ready{job="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_gateway_old_secret_links{job="a",instance="n1"}', values: 1+0x30}
      - {series: 'synaxis_build_info{job="a",instance="n1",version="0.11.0"}', values: 1+0x30}
      - {series: 'synaxis_build_info{job="a",instance="g1",version="0.10.0"}', values: 1+0x30}
      - {series: 'synaxis_gateway_releases{job="a",instance="n1",version="0.10.0"}', values: 1+0x30}
      - {series: 'synaxis_gateway_releases{job="a",instance="n1",version="0.11.0"}', values: 1+0x30}
    promql_expr_test:
      - expr: ALERTS{alertname=~"SynaxisGateway.*",alertstate="firing"}
        eval_time: 20h
        exp_samples: []
      - expr: count by (alertname, version) (ALERTS{alertname=~"SynaxisGateway.*",alertstate="firing"})
        eval_time: 26h
        exp_samples:
          - {labels: '{alertname="SynaxisGatewayUsesOldSecret"}', value: 1}
          - {labels: '{alertname="SynaxisGatewayReleaseDiffers",version="0.10.0"}', value: 1}
