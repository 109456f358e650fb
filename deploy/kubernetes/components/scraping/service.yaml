apiVersion: v1
kind: Service
metadata:
  name: fleet-operator-metrics
  annotations:
    prometheus.io/scrape: "true"
spec:
  # Prometheus must scrape each operator, not one of them at random.
  clusterIP: None
  # An operator that has lost NATS is not ready, and its metrics must still raise the alert.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: fleet-operator
  ports:
    - { name: metrics, port: 9464, targetPort: metrics }
