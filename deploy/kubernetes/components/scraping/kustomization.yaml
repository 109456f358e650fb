# Lets Prometheus find the operators, by the Service's annotations or by its DNS name.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
labels:
  - pairs:
      app.kubernetes.io/part-of: harmony-fleet
resources:
  - service.yaml
