# Starts a system upgrade at recurring times. "fleetctl apply --dry-run" shows the next ones.
# Every field: fleetctl explain schedule.spec
# yaml-language-server: $schema=../schemas/schedule.schema.json
apiVersion: fleet.nationtech.io/v1alpha1
kind: TaskSchedule
metadata:
  name: saturday
spec:
  schedule: # in UTC; or daily, yearly or cron
    weekly: { day: Saturday, at: "23:00" }
  template: # the spec of each TaskRun, as in task.yaml
    allowedGroups: [edge]
    targetSelector: {}
    deadlineSeconds: 14400 # a device that was offline may start until then
    systemUpgradeV1: {}
