# Runs two auth callouts. Needs the Secret fleet-callout: docs/guides/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
labels:
  - pairs:
      app.kubernetes.io/part-of: harmony-fleet
resources:
  - callout.yaml
# The base for OpenShift changes these two fields, so they are copied from the operator.
replacements:
  - source: { kind: Deployment, name: fleet-operator, fieldPath: spec.template.spec.securityContext }
    targets:
      - select: { kind: Deployment, name: fleet-callout }
        fieldPaths: [spec.template.spec.securityContext]
  - source: { kind: NetworkPolicy, name: fleet-operator, fieldPath: spec.egress }
    targets:
      - select: { kind: NetworkPolicy, name: fleet-callout }
        fieldPaths: [spec.egress]
