# Upgrades all packages once, and reboots the devices on which anything changed. It starts as soon as it is applied, and
# cannot be changed. "fleetctl task run" does the same without a file. Every field: fleetctl explain task.spec
# yaml-language-server: $schema=../schemas/task.schema.json
apiVersion: fleet.nationtech.io/v1alpha1
kind: TaskRun
metadata:
  name: patch-lab-1 # each run needs a new name
spec:
  allowedGroups: [edge] # a device must be in one of these
  targetSelector: # those labeled canary=true go first
    matchLabels: { site: lab }
  deadlineSeconds: 21600 # for all devices, including any time offline
  systemUpgradeV1: {} # always empty: apt's sources and pins decide what is installed
