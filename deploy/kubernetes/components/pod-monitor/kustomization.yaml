# Lets the Prometheus Operator find the fleet's operators. The cluster must have the PodMonitor CRD.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
labels:
  - pairs:
      app.kubernetes.io/part-of: harmony-fleet
resources:
  - pod_monitor.yaml
