apiVersion: v1
kind: Namespace
metadata:
  name: harmony-fleet
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
    # See admission.yaml.
    fleet.nationtech.io/protected: "true"
