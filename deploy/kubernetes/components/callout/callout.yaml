apiVersion: apps/v1
kind: Deployment
metadata:
  name: fleet-callout
spec:
  # Callouts share the logins among themselves, and with the callout on the server.
  replicas: 2
  # The callout has no port to probe. This keeps an update from replacing both pods with ones that exit at once.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: fleet-callout
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fleet-callout
    spec:
      automountServiceAccountToken: false
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: fleet-callout
      enableServiceLinks: false
      # kustomization.yaml fills this in.
      securityContext: {}
      containers:
        - name: callout
          image: registry.example/fleet-operator
          args: [auth-callout, --config, /etc/harmony-control/callout/callout.json]
          resources:
            requests: { cpu: 50m, memory: 128Mi }
            limits: { cpu: "2", memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            # The same path as on the server, because the configuration names its files by absolute paths.
            - { name: config, mountPath: /etc/harmony-control/callout, readOnly: true }
            # For the copy of an OpenID issuer's keys.
            - { name: state, mountPath: /var/lib/harmony-control/callout }
      volumes:
        - name: config
          # 0440: the program refuses a secret that everyone can read.
          secret: { secretName: fleet-callout, defaultMode: 288 }
        - name: state
          emptyDir: {}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: fleet-callout
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: fleet-callout
  policyTypes: [Ingress, Egress]
  # kustomization.yaml fills this in.
  egress: []
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fleet-callout
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: fleet-callout
