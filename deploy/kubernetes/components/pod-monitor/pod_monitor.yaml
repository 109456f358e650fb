apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  # If your Prometheus has a podMonitorSelector, add the labels that it selects in your overlay.
  name: fleet-operator
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: fleet-operator
  podMetricsEndpoints:
    - port: metrics
      interval: 30s
      # Target labels such as Helm's "release" must not replace the operator's.
      honorLabels: true
