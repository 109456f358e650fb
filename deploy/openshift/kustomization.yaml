# The base for OKD and OpenShift. Use it in place of ../kubernetes: docs/guides/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
patches:
  # The restricted security context constraint refuses fixed ids, and assigns those of the namespace's range.
  - target: { kind: Deployment, name: fleet-operator }
    patch: |-
      - { op: remove, path: /spec/template/spec/securityContext/runAsUser }
      - { op: remove, path: /spec/template/spec/securityContext/runAsGroup }
      - { op: remove, path: /spec/template/spec/securityContext/fsGroup }
  # A network policy sees the port of the DNS pods, not that of their service.
  - target: { kind: NetworkPolicy, name: fleet-operator }
    patch: |-
      - op: add
        path: /spec/egress/-
        value:
          ports:
            - { port: 5353, protocol: UDP }
            - { port: 5353, protocol: TCP }
