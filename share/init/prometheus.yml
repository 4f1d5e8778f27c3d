# synaxis init rewrites this file up to the line END. Add your own jobs, and sections such as alerting, after that line.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [synaxis.yml]
scrape_configs:
  - job_name: synaxis
    scheme: https
    tls_config: {ca_file: ca.crt}
    basic_auth: {username: metrics, password_file: metrics-password}
    static_configs:
      - targets: [{{node_targets}}]
  - job_name: synaxis-standby
    static_configs:
      - targets: [{{standby_target}}]
# END synaxis init
