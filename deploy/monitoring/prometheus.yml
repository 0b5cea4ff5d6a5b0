# Scrapes the cluster of `make cluster-up`. Paths are relative to this file. The rules require the job name apus.
global: {scrape_interval: 15s, evaluation_interval: 15s}
rule_files: [alerts.yml]
scrape_configs:
  - job_name: apus
    authorization: {credentials_file: ../../.cluster/prometheus.token}
    static_configs: [{targets: ["127.0.0.1:7421", "127.0.0.1:7422", "127.0.0.1:7423"]}]
