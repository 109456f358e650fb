# Two versions of the operator must not run side by side, so scale this Deployment to 0 before you change its image:
# docs/guides/upgrading.md. The strategy is not Recreate, because server-side apply cannot set that on an existing
# Deployment.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: fleet-operator
spec:
  # Both are active: compare-and-set orders their writes, so there is no leader election.
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: fleet-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fleet-operator
    spec:
      serviceAccountName: fleet-operator
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: fleet-operator
      containers:
        - name: operator
          # A placeholder that no registry serves. Replace it in your overlay.
          image: registry.example/fleet-operator
          ports:
            - name: metrics
              containerPort: 9464
          # The operator has one thread, and answers late while it reads a large fleet.
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            timeoutSeconds: 5
          # Enough for 10,000 devices: docs/reference/sizing.md.
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { cpu: "2", memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: config, mountPath: /etc/harmony-fleet, readOnly: true }
      volumes:
        - name: config
          projected:
            # 0440: the operator refuses a secret that everyone can read.
            defaultMode: 288
            sources:
              - configMap: { name: fleet-operator }
              - secret: { name: fleet-operator-nats }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fleet-operator
spec:
  maxUnavailable: 1
  # While NATS is down neither operator is ready, which must not block a node's drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: fleet-operator
