apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: fleet-operator
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: fleet-operator
  policyTypes: [Ingress, Egress]
  # For Prometheus. The kubelet's probes need no rule.
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              fleet.nationtech.io/scrape: "true"
      ports:
        - port: metrics
  # By port only, because the addresses differ in every cluster.
  egress:
    # NATS
    - ports:
        - port: 4222
    # The API server
    - ports:
        - port: 443
        - port: 6443
        - port: 8443
    # DNS
    - ports:
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
