# Scrapes the cluster of compose.yaml in the repository's root.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - rules/synaxis.yml
scrape_configs:
  - job_name: synaxis
    basic_auth: {username: metrics, password_file: /secrets/metrics-password}
    static_configs:
      - targets: [n1:8000, n2:8000, n3:8000]
        labels: {cluster: synaxis}
    relabel_configs:
      - {source_labels: [__address__], regex: '(.*):8000', target_label: instance}
