# A deployment that changes only at night. Devices download new images at once, and switch when their window opens.
# Every field: fleetctl explain deployment.spec.window
# yaml-language-server: $schema=../schemas/deployment.schema.json
apiVersion: fleet.nationtech.io/v1alpha1
kind: FleetDeployment
metadata:
  name: till
spec:
  allowedGroups: [edge]
  targetSelector: {}
  window:
    days: [Mon, Tue, Wed, Thu] # the days on which it opens; by default every day
    start: "23:00"
    end: "05:00" # on the next morning
  # timeZone: Europe/Berlin # by default each device's own
  podmanV0:
    containers:
      - name: app
        image: registry.example/shop/till:2.0
