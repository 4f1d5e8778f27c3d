# Each cluster has its own target list, and the label `cluster` distinguishes them in alerts and dashboards.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - rules/synaxis.yml
scrape_configs:
  - job_name: synaxis
    basic_auth: {username: metrics, password_file: /tmp/metrics-password} # compose.yml writes this file.
    static_configs:
      - targets: [lock-1:8000, lock-2:8000, lock-3:8000]
        labels: {cluster: lock}
      - targets: [queue-1:8000, queue-2:8000, queue-3:8000]
        labels: {cluster: queue}
      - targets: [cache-1:8000, cache-2:8000, cache-3:8000]
        labels: {cluster: cache}
    dns_sd_configs: # Finds the fourth nodes of compose.pbft.yml, if their names resolve.
      - names: [lock-4, queue-4, cache-4]
        type: A
        port: 8000
    relabel_configs:
      - {source_labels: [__address__], regex: '(.*):8000', target_label: instance}
      - {source_labels: [__meta_dns_name], regex: '(.*)-4', target_label: cluster}
      - {source_labels: [__meta_dns_name], regex: '(.+)', target_label: instance}
