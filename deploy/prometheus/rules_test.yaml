# The edges of each rule, and the cases in which it must stay quiet: promtool test rules rules_test.yaml
# tests/integration/metrics also fires every alert with metrics scraped from a broken fleet.
rule_files: [rules.yaml]
tests:
  - name: a restart is not an outage
    interval: 1m
    input_series:
      - { series: "harmony_fleet_operator_ready", values: 1 stale _x8 1 stale }
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="HarmonyFleetOperatorDown", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="HarmonyFleetOperatorDown", alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="HarmonyFleetOperatorDown", alertstate="firing"})
        eval_time: 21m
        exp_samples: [{ labels: '{severity="page"}', value: 1 }]

  - name: one working operator is enough
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_nats_connected{job="fine",instance="a"}', values: 1x10 }
      - { series: 'harmony_fleet_operator_ready{job="fine",instance="a"}', values: 1x10 }
      - { series: 'harmony_fleet_nats_connected{job="fine",instance="b"}', values: 0x10 }
      - { series: 'harmony_fleet_operator_ready{job="fine",instance="b"}', values: 0x10 }
      - { series: 'harmony_fleet_nats_connected{job="down",instance="a"}', values: 0x10 }
      - { series: 'harmony_fleet_operator_ready{job="down",instance="a"}', values: 0x10 }
      - { series: 'harmony_fleet_nats_connected{job="blind",instance="a"}', values: 1x10 }
      - { series: 'harmony_fleet_operator_ready{job="blind",instance="a"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HarmonyFleetNatsDown", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertname="HarmonyFleetNatsDown", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{job="down"}', value: 1 }]
      - expr: count by (job) (ALERTS{alertname="HarmonyFleetOperatorNotReady", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertname="HarmonyFleetOperatorNotReady", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{job="blind"}', value: 1 }]

  - name: silence takes 3 devices and more than 5% of the fleet, however many operators report it
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_newly_silent_devices{job="few"}', values: 2x1 }
      - { series: 'harmony_fleet_devices{job="few"}', values: 2x1 }
      - { series: 'harmony_fleet_newly_silent_devices{job="at"}', values: 3x1 }
      - { series: 'harmony_fleet_devices{job="at"}', values: 60x1 }
      - { series: 'harmony_fleet_newly_silent_devices{job="over"}', values: 3x1 }
      - { series: 'harmony_fleet_devices{job="over"}', values: 59x1 }
      - { series: 'harmony_fleet_devices{job="over",instance="b"}', values: 59x1 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HarmonyFleetDevicesSilent", alertstate="firing"})
        eval_time: 0m
        exp_samples: [{ labels: '{job="over"}', value: 1 }]

  - name: a fleet that is entirely silent pages at any size, unless a site's alert already does
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_all_devices_silent{job="one"}', values: 1x1 }
      - { series: 'harmony_fleet_devices{job="one"}', values: 1x1 }
      - { series: 'harmony_fleet_all_devices_silent{job="site"}', values: 1x1 }
      - { series: 'harmony_fleet_devices{job="site"}', values: 3x1 }
      - { series: 'harmony_fleet_silent_sites{job="site"}', values: 1x1 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HarmonyFleetDevicesSilent", alertstate="firing"})
        eval_time: 0m
        exp_samples: [{ labels: '{job="one"}', value: 1 }]

  - name: each site has an alert of its own, however many operators report it
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_site_down{site="airport",instance="a"}', values: 1x1 }
      - { series: 'harmony_fleet_site_down{site="airport",instance="b"}', values: 1x1 }
      - { series: 'harmony_fleet_site_down{site="harbour",instance="a"}', values: 1x1 }
      - { series: 'harmony_fleet_down_sites{instance="a"}', values: 2x1 }
    promql_expr_test:
      - expr: count by (site) (ALERTS{alertname="HarmonyFleetSiteDown", alertstate="firing"})
        eval_time: 0m
        exp_samples: [{ labels: '{site="airport"}', value: 1 }, { labels: '{site="harbour"}', value: 1 }]

  - name: a deployment pages as soon as the operator calls its outage urgent, even between two crashes
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_deployment_unhealthy_devices{deployment="web"}', values: 9x19 0 }
      - { series: 'harmony_fleet_deployment_outage_urgent{deployment="web"}', values: 0x19 1 }
      - { series: 'harmony_fleet_deployment_outage{deployment="web"}', values: 1x19 0 }
    alert_rule_test:
      - alertname: HarmonyFleetDeploymentFailing
        eval_time: 19m
      - alertname: HarmonyFleetDeploymentFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: { deployment: web, severity: page }
            exp_annotations:
              summary: Deployment web keeps going down
              command: fleetctl deployment devices web --phase unhealthy
              runbook: docs/troubleshooting/status.md#deploymentfailing

  - name: a hold for crashes pages only while the harm goes on
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_deployment_held{deployment="web",reason="DevicesRestarting"}', values: 1x20 }
      - { series: 'harmony_fleet_deployment_hold_urgent{deployment="web"}', values: 1x9 0x10 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{deployment="web", alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{alertname="HarmonyFleetDeploymentDying"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{deployment="web", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="HarmonyFleetDeploymentHeld"}', value: 1 }]

  - name: unhealthy devices get an hour, and those that hold a release are left to its alert
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_unhealthy_devices{job="a",finding="DisksFull"}', values: 1x60 }
      - { series: 'harmony_fleet_unhealthy_devices{job="a",finding="AgentsNotReady"}', values: 1x59 0 }
      - { series: 'harmony_fleet_unhealthy_devices{job="a",finding="ReleaseFailing"}', values: 1x60 }
      - { series: 'harmony_fleet_release_held{job="a",release="agent"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (finding) (ALERTS{alertname="HarmonyFleetDevicesUnhealthy", alertstate="firing"})
        eval_time: 60m
        exp_samples: [{ labels: '{finding="DisksFull"}', value: 1 }]

  - name: an alert outlasts a restart, and resolves 5 minutes after its cause
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_site_silent{site="harbour"}', values: 1 stale _ 1 stale }
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="HarmonyFleetSiteSilent", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{severity="page"}', value: 1 }]
      - expr: count by (severity) (ALERTS{alertname="HarmonyFleetSiteSilent", alertstate="firing"})
        eval_time: 9m
        exp_samples: []

  - name: a failing release pages only while it spreads
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_release_recent_devices{release="over",outcome="failed"}', values: 3x5 }
      - { series: 'harmony_fleet_release_recent_devices{release="over",outcome="succeeded"}', values: 146x5 }
      - { series: 'harmony_fleet_release_devices{release="over",state="pending"}', values: 1x5 }
      - { series: 'harmony_fleet_release_recent_devices{release="at",outcome="failed"}', values: 3x5 }
      - { series: 'harmony_fleet_release_recent_devices{release="at",outcome="succeeded"}', values: 147x5 }
      - { series: 'harmony_fleet_release_devices{release="at",state="pending"}', values: 1x5 }
      - { series: 'harmony_fleet_release_recent_devices{release="few",outcome="failed"}', values: 2x5 }
      - { series: 'harmony_fleet_release_devices{release="few",state="pending"}', values: 1x5 }
      - { series: 'harmony_fleet_release_recent_devices{release="done",outcome="failed"}', values: 3x5 }
      - { series: 'harmony_fleet_release_devices{release="done",state="pending"}', values: 0x5 }
      - { series: 'harmony_fleet_release_recent_devices{release="paused",outcome="failed"}', values: 3x5 }
      - { series: 'harmony_fleet_release_devices{release="paused",state="pending"}', values: 1x5 }
      - { series: 'harmony_fleet_release_paused{release="paused"}', values: 1x5 }
      - { series: 'harmony_fleet_release_recent_devices{release="held",outcome="failed"}', values: 3x5 }
      - { series: 'harmony_fleet_release_devices{release="held",state="pending"}', values: 1x5 }
      - { series: 'harmony_fleet_release_held{release="held",reason="BrakeApplied"}', values: 1x5 }
    promql_expr_test:
      - expr: count by (release) (ALERTS{alertname="HarmonyFleetReleaseFailing", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (release) (ALERTS{alertname="HarmonyFleetReleaseHeld", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (release) (ALERTS{alertname="HarmonyFleetReleaseHeld", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{release="held"}', value: 1 }]
    alert_rule_test:
      - alertname: HarmonyFleetReleaseFailing
        eval_time: 2m
        exp_alerts:
          - exp_labels: { release: over, severity: page }
            exp_annotations:
              summary: Release over failed on 3 devices in an hour and is still spreading
              command: fleetctl release pause over
              runbook: docs/troubleshooting/status.md#releasefailing

  - name: dying devices page, and other holds open a ticket
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_release_held{release="dead",reason="DevicesSilent"}', values: 1x5 }
      - { series: 'harmony_fleet_release_held{release="stopped",reason="WaveFailed"}', values: 1x5 }
      - { series: 'harmony_fleet_deployment_held{deployment="loop",reason="DevicesRestarting"}', values: 1x5 }
      - { series: 'harmony_fleet_deployment_held{deployment="shop",reason="CanaryFailed"}', values: 1x5 }
    promql_expr_test:
      - expr: count by (release, deployment) (ALERTS{severity="ticket", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{release="stopped"}', value: 1 }, { labels: '{deployment="shop"}', value: 1 }]
    alert_rule_test:
      - alertname: HarmonyFleetReleaseDying
        eval_time: 0m
        exp_alerts:
          - exp_labels: { release: dead, reason: DevicesSilent, severity: page }
            exp_annotations:
              summary: Devices go offline or keep crashing after installing release dead (DevicesSilent)
              command: fleetctl release undo dead
              runbook: docs/troubleshooting/status.md#dying-after-a-change
      - alertname: HarmonyFleetDeploymentDying
        eval_time: 5m
        exp_alerts:
          - exp_labels: { deployment: loop, reason: DevicesRestarting, severity: page }
            exp_annotations:
              summary: Devices go offline or keep crashing after applying deployment loop (DevicesRestarting)
              command: fleetctl deployment undo loop
              runbook: docs/troubleshooting/status.md#dying-after-a-change

  - name: a release is stuck only if nothing explains the wait
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_release_devices{release="stuck",state="pending"}', values: 1x60 }
      - { series: 'harmony_fleet_release_devices{release="busy",state="pending"}', values: 1x60 }
      - { series: 'harmony_fleet_release_devices{release="quick",state="pending"}', values: 1x60 }
      - { series: 'harmony_fleet_release_devices{release="soaking",state="pending"}', values: 1x60 }
      - { series: 'harmony_fleet_release_devices{release="paused",state="pending"}', values: 1x60 }
      - { series: 'harmony_fleet_release_devices{release="held",state="pending"}', values: 1x60 }
      - { series: 'harmony_fleet_release_devices{release="wave",state="pending"}', values: 1x60 }
      - { series: 'harmony_fleet_release_soaking{release="wave"}', values: 1x60 }
      - { series: 'harmony_fleet_release_devices{release="away",state="pending_silent"}', values: 1x60 }
      - { series: 'harmony_fleet_release_devices{release="busy",state="upgrading"}', values: 1x60 }
      - { series: 'harmony_fleet_release_devices{release="quick",state="current"}', values: 0x30 1x30 }
      - { series: 'harmony_fleet_release_awaiting_canaries{release="soaking"}', values: 1x60 }
      - { series: 'harmony_fleet_release_paused{release="paused"}', values: 1x60 }
      - { series: 'harmony_fleet_release_held{release="held"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (release) (ALERTS{alertname="HarmonyFleetReleaseStuck", alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (release) (ALERTS{alertname="HarmonyFleetReleaseStuck", alertstate="firing"})
        eval_time: 60m
        exp_samples: [{ labels: '{release="stuck"}', value: 1 }]

  - name: single devices wake nobody
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_newly_quarantined_devices{release="one"}', values: 1x1 }
      - { series: 'harmony_fleet_newly_quarantined_devices{release="two"}', values: 2x1 }
      - { series: 'harmony_fleet_run_devices{run="four",state="not_back"}', values: 4x1 }
      - { series: 'harmony_fleet_run_devices{run="five",state="not_back"}', values: 5x1 }
    promql_expr_test:
      - expr: count by (release) (ALERTS{alertname="HarmonyFleetDevicesQuarantined", alertstate="firing"})
        eval_time: 0m
        exp_samples: [{ labels: '{release="two"}', value: 1 }]
      - expr: count by (run) (ALERTS{alertname="HarmonyFleetRebootsOverdue", alertstate="firing"})
        eval_time: 0m
        exp_samples: [{ labels: '{run="five"}', value: 1 }]

  - name: a bucket must stay over 90% although it is swept
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_bucket_bytes{bucket="at"}', values: 90x15 }
      - { series: 'harmony_fleet_bucket_limit_bytes{bucket="at"}', values: 100x15 }
      - { series: 'harmony_fleet_bucket_bytes{bucket="over"}', values: 91x15 }
      - { series: 'harmony_fleet_bucket_limit_bytes{bucket="over"}', values: 100x15 }
      - { series: 'harmony_fleet_bucket_bytes{bucket="swept"}', values: 99x14 50 }
      - { series: 'harmony_fleet_bucket_limit_bytes{bucket="swept"}', values: 100x15 }
    promql_expr_test:
      - expr: count by (bucket) (ALERTS{alertname="HarmonyFleetBucketFull", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{ labels: '{bucket="over"}', value: 1 }]

  - name: expiring credentials get a ticket first, then a page
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_credentials_expire_timestamp_seconds{job="urgent"}', values: 172799+60x60 }
      - { series: 'harmony_fleet_credentials_expire_timestamp_seconds{job="soon"}', values: 172800+60x60 }
      - { series: 'harmony_fleet_credentials_expire_timestamp_seconds{job="later"}', values: 1209600+60x60 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HarmonyFleetCredentialsExpire", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{ labels: '{job="urgent"}', value: 1 }]
      - expr: count by (job) (ALERTS{alertname="HarmonyFleetCredentialsExpireSoon", alertstate="firing"})
        eval_time: 60m
        exp_samples: [{ labels: '{job="soon"}', value: 1 }]

  - name: a tick may be 15 minutes late
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_schedule_next_tick_timestamp_seconds{schedule="nightly"}', values: 0x20 }
    promql_expr_test:
      - expr: count by (schedule) (ALERTS{alertname="HarmonyFleetScheduleLate", alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: count by (schedule) (ALERTS{alertname="HarmonyFleetScheduleLate", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ labels: '{schedule="nightly"}', value: 1 }]

  - name: retries get half an hour
    interval: 1m
    input_series:
      - { series: 'harmony_fleet_reconcile_failing{queue="device"}', values: 1x30 }
      - { series: 'harmony_fleet_reconcile_failing{queue="run"}', values: 1x29 0 }
    promql_expr_test:
      - expr: count by (queue) (ALERTS{alertname="HarmonyFleetReconcileFailing", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{queue="device"}', value: 1 }]
