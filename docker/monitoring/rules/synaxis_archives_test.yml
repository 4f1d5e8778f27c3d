# Tests the alerts of single archives: promtool test rules synaxis_archives_test.yml
rule_files: [synaxis.yml]
evaluation_interval: 1m

tests:
  - name: one archiver of two dies, and the only archive of another cluster is retired
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{job="two",instance="n1"}', values: 1+0x10}
      - {series: 'synaxis_archive_last_mark_timestamp_seconds{job="two",instance="n1"}', values: 1+60x10}
      - {series: 'synaxis_archive_restorable_timestamp_seconds{job="two",instance="n1",archive="live"}', values: 1+60x10}
      - {series: 'synaxis_archive_restorable_timestamp_seconds{job="two",instance="n2",archive="live"}', values: 1+0x10}
      - {series: 'synaxis_archive_restorable_timestamp_seconds{job="two",instance="n1",archive="dead"}', values: 1+0x10}
      - {series: 'synaxis_ready{job="one",instance="n1"}', values: 1+0x10}
      - {series: 'synaxis_archive_last_mark_timestamp_seconds{job="one",instance="n1"}', values: 1+0x10}
      - {series: 'synaxis_archive_restorable_timestamp_seconds{job="one",instance="n1",archive="old"}', values: 1+0x5 stale}
      - {series: 'synaxis_archives_retired{job="one",instance="n1"}', values: 0+0x5 1+0x4}
    promql_expr_test:
      - expr: count by (archive) (ALERTS{alertstate="firing",alertname="SynaxisArchiveStalled"})
        eval_time: 4m
        exp_samples:
          - {labels: '{archive="dead"}', value: 1}
          - {labels: '{archive="old"}', value: 1}
      - expr: count by (archive) (ALERTS{alertstate="firing",alertname="SynaxisArchiveStalled"})
        eval_time: 10m
        exp_samples:
          - {labels: '{archive="dead"}', value: 1}

  - name: a first base never ends, a lost file is replaced, a disk is full, and a cap is too small
    interval: 1m
    input_series:
      - {series: 'synaxis_ready{job="a",instance="n1"}', values: 1+0x20}
      - {series: 'synaxis_archive_restorable_timestamp_seconds{job="a",instance="n1",archive="new"}', values: 0+0x20}
      - {series: 'synaxis_archive_restorable_timestamp_seconds{job="a",instance="n1",archive="lost"}', values: 1 0 0 180+60x17}
      - {series: 'synaxis_archive_last_gap_timestamp_seconds{job="a",instance="n1"}', values: 0 60+0x19}
      - {series: 'synaxis_archive_state{job="a",instance="n1",archive="lost",state="ok"}', values: 1+0x20}
      - {series: 'synaxis_archive_state{job="a",instance="n1",archive="full",state="no_space"}', values: 1+0x5 stale}
      - {series: 'synaxis_archive_state{job="a",instance="n1",archive="large",state="over_cap"}', values: 1+0x20}
    promql_expr_test:
      - expr: count by (alertname, archive) (ALERTS{alertstate="firing",alertname=~"SynaxisArchive.*"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="SynaxisArchiveGap"}', value: 1}
          - {labels: '{alertname="SynaxisArchiveDiskFull",archive="full"}', value: 1}
      - expr: count by (alertname, archive) (ALERTS{alertstate="firing",alertname=~"SynaxisArchive.*"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="SynaxisArchiveGap"}', value: 1}
          - {labels: '{alertname="SynaxisArchiveHasNoBase",archive="new"}', value: 1}
          - {labels: '{alertname="SynaxisArchiveCannotShrink",archive="large"}', value: 1}
