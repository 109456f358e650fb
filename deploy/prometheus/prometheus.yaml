# An example for one host that runs Prometheus, Alertmanager and an operator with "metrics": { "port": 9464 }.
global:
  scrape_interval: 30s
  evaluation_interval: 30s
rule_files: [rules.yaml]
alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]
scrape_configs:
  - job_name: harmony-fleet
    # Target labels such as Helm's "release" must not replace the operator's.
    honor_labels: true
    static_configs:
      # List every operator of the fleet.
      - targets: ["127.0.0.1:9464"]
