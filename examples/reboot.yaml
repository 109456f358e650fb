# Reboots the devices of one site every Sunday night, and upgrades nothing. For one device, now: fleetctl device reboot NAME
# yaml-language-server: $schema=../schemas/schedule.schema.json
apiVersion: fleet.nationtech.io/v1alpha1
kind: TaskSchedule
metadata:
  name: sunday-reboot
spec:
  schedule:
    weekly: { day: Sunday, at: "03:00" } # UTC
  template:
    allowedGroups: [edge]
    targetSelector: # those labeled canary=true go first
      matchLabels: { site: lab }
    deadlineSeconds: 1800 # no device starts to reboot after 03:30
    rebootV1: {} # always empty
