apiVersion: apps/v1
kind: Deployment
metadata:
  name: fleet-dashboard
spec:
  # Two dashboards with a help desk could mix up a device's answers.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: fleet-dashboard
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fleet-dashboard
    spec:
      serviceAccountName: fleet-dashboard
      enableServiceLinks: false
      # kustomization.yaml fills this in.
      securityContext: {}
      containers:
        - name: dashboard
          image: registry.example/fleet-operator
          args: [dashboard, --config, /etc/harmony-control/dashboard/dashboard.json]
          ports:
            - name: http
              containerPort: 8470
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
          # Enough for 10,000 devices. Allow 2Gi for 100,000: docs/development/benchmarks.md#fleets.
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
            - { name: config, mountPath: /etc/harmony-control/dashboard, readOnly: true }
      volumes:
        - name: config
          # 0440: the program refuses a secret that everyone can read.
          secret: { secretName: fleet-dashboard, defaultMode: 288 }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: fleet-dashboard
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: fleet-dashboard
  policyTypes: [Ingress, Egress]
  # kustomization.yaml fills this in.
  egress: []
  # The page has no login, so only a login proxy in this namespace may reach it. A policy cannot tell the API from the
  # pages, so programs go through that proxy too: docs/guides/access.md.
  ingress:
    - from:
        - podSelector:
            matchLabels:
              fleet.nationtech.io/login-proxy: "true"
      ports:
        - port: http
---
apiVersion: v1
kind: Service
metadata:
  name: fleet-dashboard
spec:
  selector:
    app.kubernetes.io/name: fleet-dashboard
  ports:
    - { name: http, port: 8470, targetPort: http }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fleet-dashboard
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fleet-dashboard
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: fleet-viewer }
subjects:
  - { kind: ServiceAccount, name: fleet-dashboard }
