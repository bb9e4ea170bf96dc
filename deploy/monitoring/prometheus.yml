# Scrapes three peers with TLS and a token that has the grant `read`. Paths are relative to this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: keystead
    scheme: https
    tls_config: {ca_file: ca.crt}
    authorization: {credentials_file: keystead.token}
    static_configs:
      - targets: ["n1:7481", "n2:7481", "n3:7481"]
