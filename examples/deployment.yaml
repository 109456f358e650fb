# Runs containers with rootless Podman. Edit it and apply it again to roll out a change.
# Every field: fleetctl explain deployment.spec
# yaml-language-server: $schema=../schemas/deployment.schema.json
apiVersion: fleet.nationtech.io/v1alpha1
kind: FleetDeployment
metadata:
  name: shop
spec:
  allowedGroups: [edge] # a device must be in one of these
  targetSelector: {} # all of them; or {matchLabels: {site: lab}}
  soakSeconds: 600 # how long the canaries, and then the first wave, must stay ready before the others follow
  podmanV0:
    containers: # on each device, they change as a whole or not at all
      - name: app
        image: registry.example/shop/app:1.4 # always with its registry, and a tag or digest
        env: { LOG_LEVEL: info }
        ports:
          - { containerPort: 8080, hostPort: 8080 }
        volumes: # a named volume outlives the container and the deployment
          - { type: named, source: shop-data, target: /var/lib/shop }
        limits: { memoryMiB: 256 } # on a Raspberry Pi, boot with cgroup_enable=memory
        healthCheck: # must pass before the container counts as running
          command: [wget, -q, --spider, "http://localhost:8080/health"]
