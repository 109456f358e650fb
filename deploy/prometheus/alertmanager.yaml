# An example for Alertmanager 0.25 or newer: pages go out at once, and tickets wait for working hours.
# Replace the receivers and the time zone.
route:
  receiver: tickets
  group_by: [job, alertname]
  routes:
    - matchers: [severity="page"]
      receiver: on-call
      repeat_interval: 4h
    - matchers: [severity="ticket"]
      receiver: tickets
      repeat_interval: 24h
      active_time_intervals: [working-hours]

time_intervals:
  - name: working-hours
    time_intervals:
      - weekdays: ["monday:friday"]
        times: [{ start_time: "08:00", end_time: "18:00" }]
        location: UTC

# One cause, one notification.
inhibit_rules:
  - source_matchers: [alertname="HarmonyFleetDevicesSilent"]
    target_matchers: [alertname="HarmonyFleetSiteSilent"]
    equal: [job]
  - source_matchers: [
      alertname=~"HarmonyFleetNatsDown|HarmonyFleetOperatorNotReady|HarmonyFleetBucketFull|HarmonyFleetServerDiskFull",
    ]
    target_matchers: [alertname=~"HarmonyFleetReconcileFailing|HarmonyFleetScheduleLate|HarmonyFleetReleaseStuck"]
    equal: [job]
  - source_matchers: [
      alertname=~"HarmonyFleetDevicesSilent|HarmonyFleetIntermittentDevicesSilent|HarmonyFleetSiteSilent",
    ]
    target_matchers: [finding="DevicesSilent"]
    equal: [job]
  - source_matchers: [alertname="HarmonyFleetReleaseFailing"]
    target_matchers: [finding="ReleaseFailing"]
    equal: [job]
  - source_matchers: [alertname="HarmonyFleetDeploymentDying"]
    target_matchers: [alertname="HarmonyFleetDeploymentFailing"]
    equal: [job, deployment]
  - source_matchers: [alertname="HarmonyFleetDeploymentFailing"]
    target_matchers: [finding="DeploymentFailing"]
    equal: [job]

receivers:
  - name: on-call
    webhook_configs:
      - url: https://pager.example/alerts
  - name: tickets
    email_configs:
      - to: fleet-team@example.com
        from: alertmanager@example.com
        smarthost: mail.example.com:587
