# Runs the operator in a cluster. Use it as the base of your own overlay: docs/guides/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: harmony-fleet
labels:
  - pairs:
      app.kubernetes.io/part-of: harmony-fleet
resources:
  - namespace.yaml
  - crds/agentreleases.yaml
  - crds/devices.yaml
  - crds/fleetdeployments.yaml
  - crds/taskruns.yaml
  - crds/taskschedules.yaml
  - admission.yaml
  - rbac.yaml
  - operator.yaml
  - network_policy.yaml
# The generated name ends in a hash, so a changed configuration restarts the operators.
configMapGenerator:
  - name: fleet-operator
    files:
      - operator.json
