# A device appears by itself when its agent first reports, but without groups, so nothing targets it.
# This gives it a group and labels. Every field: fleetctl explain device.spec
# yaml-language-server: $schema=../schemas/device.schema.json
apiVersion: fleet.nationtech.io/v1alpha1
kind: Device
metadata:
  name: till-7 # the device's ID
  labels: # selectors choose by these; the list replaces the stored one
    site: lab
    canary: "true" # gets every change first
spec:
  groups: [edge] # only releases, deployments and tasks that allow one of these reach it
