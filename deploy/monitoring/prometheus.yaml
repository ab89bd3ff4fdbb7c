# Prometheus for the nodes of deploy/compose.yaml. docs/monitoring.md says what to change for other clusters.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: fencepost
    static_configs:
      - targets: ["node-1:7300", "node-2:7300", "node-3:7300"]
        labels:
          fencepost_cluster: local
