# Runs PostgreSQL, and a second container from the same image that dumps the database every night.
#
# The script makes a dump at once, and again just after each midnight, and keeps the dumps of one week. A device that is
# switched off at night makes its dump in the morning. The health check passes only if the last dump has succeeded, so a
# version whose job cannot dump stops at its canary, and `fleetctl status` reports a later failure. The script then tries
# again every ten minutes, or at once after `fleetctl restart DEVICE shop/dump`.
#
# - A failed dump fails the whole deployment on that device, although the database keeps running.
# - The dumps stay on the device. Let the script upload them, or fetch them with `fleetctl exec`.
# - Midnight is that of the container's time zone, which is UTC in most images. Set TZ in `env` for another.
# - If the database needs a password, give the job PGPASSWORD as a secret.
# - If a dump takes over a minute, allow for that time in the health check's `startPeriodSeconds`.
#
# yaml-language-server: $schema=../schemas/deployment.schema.json
apiVersion: fleet.nationtech.io/v1alpha1
kind: FleetDeployment
metadata:
  name: shop
spec:
  allowedGroups: [shops]
  targetSelector: {}
  podmanV0:
    containers:
      - name: db
        image: registry.example/shop/db:1
        sharedNetwork: true
        volumes: [{ type: named, source: shop_data, target: /var/lib/postgresql }]
        healthCheck: { command: [pg_isready, -h, 127.0.0.1] }
      - name: dump
        image: registry.example/shop/db:1
        user: root
        command: [sh, /dump.sh]
        init: true
        sharedNetwork: true
        dependsOn: [{ name: db, condition: healthy }]
        env: { PGHOST: db, PGUSER: postgres, PGDATABASE: postgres }
        volumes: [{ type: named, source: shop_dumps, target: /dumps }]
        healthCheck: { command: [test, -e, /dev/shm/dumped] }
        files:
          - target: /dump.sh
            content: |
              dump() {
                timeout 3600 pg_dump --format custom --file /dumps/partial &&
                  mv /dumps/partial "$1" &&
                  echo "wrote $1" &&
                  find /dumps -name '*.dump' -mtime +6 -exec rm {} +
              }
              rm -f /dev/shm/dumped
              while true; do
                today=$(date +%F)
                if ! grep -qs "$today" /dev/shm/dumped; then
                  if dump "/dumps/$(date +%FT%H%M%S).dump"; then
                    echo "$today" >/dev/shm/dumped
                  else
                    rm -f /dev/shm/dumped
                  fi
                fi
                sleep 600
              done
