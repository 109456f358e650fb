# Alerting rules for Harmony Fleet, for Prometheus 2.42 or newer. docs/reference/metrics.md explains the metrics.
#
# Every ready operator reports the whole fleet, so the rules take the maximum before they add anything up.
# keep_firing_for bridges the restart of a single operator, which reports nothing until it has read the fleet.
groups:
  - name: harmony-fleet
    rules:
      - alert: HarmonyFleetOperatorDown
        expr: absent(harmony_fleet_operator_ready)
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "No fleet-operator is answering, so nothing new starts and no other alert can fire"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#operatordown

      - alert: HarmonyFleetNatsDown
        expr: max by (job) (harmony_fleet_nats_connected) == 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "No operator can use NATS"
          command: "journalctl -u fleet-operator"
          runbook: docs/troubleshooting/status.md#natsdown

      - alert: HarmonyFleetOperatorNotReady
        expr: |
          max by (job) (harmony_fleet_operator_ready) == 0
          and max by (job) (harmony_fleet_nats_connected) == 1
          unless max by (job) (harmony_fleet_operator_on_hold) == 1
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "NATS is up, but no operator can read the fleet"
          command: "journalctl -u fleet-operator"
          runbook: docs/troubleshooting/status.md#operatornotready

      - alert: HarmonyFleetStatusesRefused
        expr: max by (job) (harmony_fleet_statuses_refused) == 1
        for: 10m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "Kubernetes refuses the statuses that fleet-operator writes, so an outage can go unseen"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#operatordown

      - alert: HarmonyFleetRestoreHold
        expr: max by (job) (harmony_fleet_operator_on_hold) == 1
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "NATS was restored, and the operators wait for 'fleetctl nats resume'"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#restorehold

      - alert: HarmonyFleetServerWentBack
        expr: max by (job) (harmony_fleet_unhealthy_devices{finding="ServerWentBack"}) > 0
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "The server has gone back in time, and {{ $value }} devices accept nothing new"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#serverwentback

      - alert: HarmonyFleetOperatorStandingBy
        expr: |
          max by (job) (harmony_fleet_operator_standing_by) == 1
          and max by (job) (harmony_fleet_operator_ready) == 1
        for: 15m
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "An operator stands by, because its store or settings are not the fleet's"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#operatorstandingby

      - alert: HarmonyFleetStoreLost
        expr: max by (job) (harmony_fleet_lost_resources) > 0
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "The store lacks devices or deployments that nobody deleted"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#storelost

      - alert: HarmonyFleetServerDiskFull
        expr: max by (job) (harmony_fleet_nats_disk_full) == 1
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "The NATS server cannot write to its disk: free space, and then restart NATS"
          command: "journalctl -u fleet-nats"
          runbook: docs/troubleshooting/status.md#serverdiskfull

      - alert: HarmonyFleetCalloutDown
        expr: |
          max by (job) (harmony_fleet_callout_down) == 1
          unless max by (job) (harmony_fleet_nats_disk_full) == 1
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "No auth callout answers, so devices cannot log in"
          command: "journalctl -u fleet-callout"
          runbook: docs/troubleshooting/status.md#calloutdown

      - alert: HarmonyFleetRevocationPending
        expr: max by (job) (harmony_fleet_control_plane_finding{finding="RevocationPending"})
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "A revoked device may still be connected"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#revocationpending

      - alert: HarmonyFleetDevicesForgotten
        expr: max by (job) (harmony_fleet_control_plane_finding{finding="DevicesForgotten"})
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "NATS has lost the keys of some devices, so they cannot log in"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#devicesforgotten

      - alert: HarmonyFleetServerCertificateExpires
        expr: min by (job) (harmony_fleet_nats_certificate_expire_timestamp_seconds) - time() < 2 * 86400
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "A NATS server's certificate expires within 2 days"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#servercertificateexpires

      - alert: HarmonyFleetServerCertificateExpiresSoon
        expr: min by (job) (harmony_fleet_nats_certificate_expire_timestamp_seconds) - time() >= 2 * 86400 < 14 * 86400
        for: 1h
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A NATS server's certificate expires within 14 days"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#servercertificateexpires

      - alert: HarmonyFleetServerCertificateRejected
        expr: max by (job) (harmony_fleet_nats_certificate_rejected) == 1
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "New connections reject a NATS server's certificate, so devices cannot reconnect"
          command: "fleetctl nats check"
          runbook: docs/troubleshooting/status.md#servercertificaterejected

      - alert: HarmonyFleetBackupOld
        expr: max by (job) (harmony_fleet_backup_old) == 1
        for: 15m
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The daily backup has not succeeded for three days"
          command: "journalctl -u fleet-backup"
          runbook: docs/troubleshooting/status.md#backupold

      - alert: HarmonyFleetReplicaBehind
        expr: max by (job) (harmony_fleet_nats_lagging_servers{state="behind"}) > 0
        for: 5m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "A NATS server does not catch up, and devices may read outdated state from it"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#replicabehind

      - alert: HarmonyFleetReplicaOffline
        expr: max by (job) (harmony_fleet_nats_lagging_servers{state="offline"}) > 0
        for: 15m
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A server of the NATS cluster is offline"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#replicaoffline

      - alert: HarmonyFleetDevicesSilent
        expr: |
          max by (job) (harmony_fleet_newly_silent_devices) >= 3
          > 0.05 * sum by (job) (max by (job, liveness) (harmony_fleet_devices))
          or (
            sum by (job) (max by (job, liveness) (harmony_fleet_devices))
            and max by (job) (harmony_fleet_all_devices_silent) == 1
            unless max by (job) (harmony_fleet_silent_sites) > 0
          )
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} devices are silent, and no single site explains it"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#devicessilent

      - alert: HarmonyFleetIntermittentDevicesSilent
        expr: |
          max by (job) (harmony_fleet_intermittent_devices_silent) == 1
          unless max by (job) (harmony_fleet_all_devices_silent) == 1
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "No intermittent device has been online for four days"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#devicessilent

      - alert: HarmonyFleetSiteSilent
        expr: max by (job, site) (harmony_fleet_site_silent) > 0
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "Most devices are silent at site {{ $labels.site }}"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#sitesilent

      - alert: HarmonyFleetSiteDown
        expr: max by (job, site) (harmony_fleet_site_down) > 0
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "An application is down on most devices at site {{ $labels.site }}"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#sitedown

      - alert: HarmonyFleetReleaseDying
        expr: |
          max by (job, release, reason) (harmony_fleet_release_held{reason=~"DevicesSilent|DevicesRestarting"})
          unless on (job, release) max by (job, release) (harmony_fleet_release_hold_urgent) == 0
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "Devices go offline or keep crashing after installing release {{ $labels.release }} ({{ $labels.reason }})"
          command: "fleetctl release undo {{ $labels.release }}"
          runbook: docs/troubleshooting/status.md#dying-after-a-change

      - alert: HarmonyFleetRemovalPending
        expr: max by (job, resource) (harmony_fleet_unhealthy_resource{finding="RemovalPending"})
        # The containers go after an hour.
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "An edit of {{ $labels.resource }} looks like a typo; devices remove it within an hour"
          command: "fleetctl describe {{ $labels.resource }}"
          runbook: docs/troubleshooting/status.md#removalpending

      - alert: HarmonyFleetDeploymentDying
        expr: |
          max by (job, deployment, reason) (harmony_fleet_deployment_held{reason=~"DevicesSilent|DevicesRestarting"})
          unless on (job, deployment) max by (job, deployment) (harmony_fleet_deployment_hold_urgent) == 0
        # Devices may yet go back to the previous workload by themselves.
        for: 5m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "Devices go offline or keep crashing after applying deployment {{ $labels.deployment }} ({{ $labels.reason }})"
          command: "fleetctl deployment undo {{ $labels.deployment }}"
          runbook: docs/troubleshooting/status.md#dying-after-a-change

      - alert: HarmonyFleetDevicesUnrecovered
        expr: max by (job, resource) (harmony_fleet_unrecovered_devices) >= 3
        # An undo takes a few minutes to reach the devices that still connect.
        for: 5m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "An earlier change of {{ $labels.resource }} has left {{ $value }} devices down"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#dying-after-a-change

      - alert: HarmonyFleetReleaseFailing
        expr: |
          max by (job, release) (harmony_fleet_release_recent_devices{outcome="failed"}) >= 3
          > 0.02 * sum by (job, release) (max by (job, release, outcome) (harmony_fleet_release_recent_devices))
          and max by (job, release) (harmony_fleet_release_devices{state="pending"}) > 0
          unless max by (job, release) (harmony_fleet_release_paused) == 1
          unless max by (job, release) (harmony_fleet_release_held)
        for: 2m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "Release {{ $labels.release }} failed on {{ $value }} devices in an hour and is still spreading"
          command: "fleetctl release pause {{ $labels.release }}"
          runbook: docs/troubleshooting/status.md#releasefailing

      - alert: HarmonyFleetDevicesQuarantined
        expr: max by (job, release) (harmony_fleet_newly_quarantined_devices) >= 2
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} devices could not restore their previous agent within the last hour"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#devicesquarantined

      - alert: HarmonyFleetRebootsOverdue
        expr: max by (job, run) (harmony_fleet_run_devices{state="not_back"}) >= 5
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} devices of run {{ $labels.run }} did not finish their reboot"
          command: "fleetctl task devices {{ $labels.run }} --phase running"
          runbook: docs/troubleshooting/status.md#rebootsoverdue

      - alert: HarmonyFleetDeploymentFailing
        expr: |
          max by (job, deployment) (harmony_fleet_deployment_unhealthy_devices)
          and max by (job, deployment) (harmony_fleet_deployment_outage_urgent) == 1
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "Deployment {{ $labels.deployment }} {{ if $value }}is unhealthy on {{ $value }} devices{{ else }}keeps going down{{ end }}"
          command: "fleetctl deployment devices {{ $labels.deployment }} --phase unhealthy"
          runbook: docs/troubleshooting/status.md#deploymentfailing

      - alert: HarmonyFleetBucketFull
        expr: max by (job, bucket) (harmony_fleet_bucket_bytes / harmony_fleet_bucket_limit_bytes) > 0.9
        for: 15m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "Bucket {{ $labels.bucket }} is {{ $value | humanizePercentage }} full"
          command: "journalctl -u fleet-operator"
          runbook: docs/troubleshooting/status.md#bucketfull

      - alert: HarmonyFleetCredentialsExpire
        expr: min by (job) (harmony_fleet_credentials_expire_timestamp_seconds) - time() < 2 * 86400
        for: 15m
        keep_firing_for: 5m
        labels: { severity: page }
        annotations:
          summary: "A device's credential or certificate expires within 2 days"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#credentialsexpire

      - alert: HarmonyFleetCredentialsExpireSoon
        expr: min by (job) (harmony_fleet_credentials_expire_timestamp_seconds) - time() >= 2 * 86400 < 14 * 86400
        for: 1h
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A device's credential or certificate expires within 14 days"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#credentialsexpire

      - alert: HarmonyFleetReleaseHeld
        expr: |
          max by (job, release, reason) (harmony_fleet_release_held{reason!~"DevicesSilent|DevicesRestarting"})
          or max by (job, release, reason) (harmony_fleet_release_held)
          and on (job, release) max by (job, release) (harmony_fleet_release_hold_urgent) == 0
        for: 5m
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Release {{ $labels.release }} has stopped by itself ({{ $labels.reason }})"
          command: "fleetctl describe release {{ $labels.release }}"
          runbook: docs/troubleshooting/status.md#held-rollouts

      - alert: HarmonyFleetDeploymentHeld
        expr: |
          max by (job, deployment, reason) (harmony_fleet_deployment_held{reason!~"DevicesSilent|DevicesRestarting"})
          or max by (job, deployment, reason) (harmony_fleet_deployment_held)
          and on (job, deployment) max by (job, deployment) (harmony_fleet_deployment_hold_urgent) == 0
        for: 5m
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Deployment {{ $labels.deployment }} has stopped by itself ({{ $labels.reason }})"
          command: "fleetctl describe deployment {{ $labels.deployment }}"
          runbook: docs/troubleshooting/status.md#held-rollouts

      - alert: HarmonyFleetReleaseStuck
        expr: |
          max by (job, release) (harmony_fleet_release_devices{state="pending"}) > 0
          unless max by (job, release) (harmony_fleet_release_devices{state="upgrading"}) > 0
          unless max by (job, release) (changes(harmony_fleet_release_devices{state="current"}[5m])) > 0
          unless max by (job, release) (harmony_fleet_release_awaiting_canaries) == 1
          unless max by (job, release) (harmony_fleet_release_soaking) == 1
          unless max by (job, release) (harmony_fleet_release_paused) == 1
          unless max by (job, release) (harmony_fleet_release_held)
        for: 1h
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Online devices have waited an hour for release {{ $labels.release }}, and none is upgrading"
          command: "fleetctl release devices {{ $labels.release }} --phase pending"
          runbook: docs/troubleshooting/status.md#releasestuck

      - alert: HarmonyFleetRunFailed
        expr: max by (job, run, reason) (harmony_fleet_run_failed)
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Run {{ $labels.run }} ended with {{ $labels.reason }}"
          command: "fleetctl describe task {{ $labels.run }}"
          runbook: docs/troubleshooting/status.md#runfailed

      - alert: HarmonyFleetCanaryUnavailable
        expr: max by (job, run) (harmony_fleet_run_unavailable_canaries) > 0
        for: 2m
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Run {{ $labels.run }} waits for a canary that cannot start, and upgrades no other device"
          command: "fleetctl describe task {{ $labels.run }}"
          runbook: docs/troubleshooting/status.md#canaryunavailable

      - alert: HarmonyFleetScheduleLate
        expr: time() - max by (job, schedule) (harmony_fleet_schedule_next_tick_timestamp_seconds) > 15 * 60
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "No operator has handled the tick of schedule {{ $labels.schedule }}"
          command: "fleetctl describe schedule {{ $labels.schedule }}"
          runbook: docs/troubleshooting/status.md#schedulelate

      - alert: HarmonyFleetTickSkipped
        expr: max by (job, schedule, reason) (harmony_fleet_schedule_skipped)
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Schedule {{ $labels.schedule }} skipped a run ({{ $labels.reason }})"
          command: "fleetctl describe schedule {{ $labels.schedule }}"
          runbook: docs/troubleshooting/status.md#tickskipped

      # These two take whatever is not known to be healthy, including findings that a later version adds.
      - alert: HarmonyFleetDevicesUnhealthy
        expr: |
          max by (job, finding) (harmony_fleet_unhealthy_devices{finding!="ServerWentBack"}) > 0
          unless max by (job, finding) (
            harmony_fleet_unhealthy_devices{finding="ReleaseFailing"} and on (job) harmony_fleet_release_held
          )
        for: 1h
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} devices are not healthy ({{ $labels.finding }})"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#problems-of-devices

      - alert: HarmonyFleetResourceUnhealthy
        expr: max by (job, resource, finding) (harmony_fleet_unhealthy_resource{finding!~"ReleaseHeld|DeploymentHeld|RunFailed|RemovalPending"})
        for: 1h
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.resource }} is not healthy ({{ $labels.finding }})"
          command: "fleetctl describe {{ $labels.resource }}"
          runbook: docs/troubleshooting/status.md#problems-of-a-resource

      - alert: HarmonyFleetControlPlaneUnhealthy
        expr: |
          max by (job, finding) (
            harmony_fleet_control_plane_finding{finding=~"AccessSuspended|ApiTokenExpired|ApiTokenExpires|BucketsUnavailable|DevicesWaiting|HeartbeatsInMemory|JoinsRefused|TokensUnconfirmed"}
          )
        for: 1h
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The control plane needs attention ({{ $labels.finding }})"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#problems-of-the-control-plane

      - alert: HarmonyFleetUnreadable
        expr: max by (job) (harmony_fleet_unreadable_resources) > 0
        for: 15m
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "An operator cannot read {{ $value }} resources"
          command: "fleetctl status"
          runbook: docs/troubleshooting/status.md#unreadable

      - alert: HarmonyFleetReconcileFailing
        expr: max by (job, queue) (harmony_fleet_reconcile_failing) > 0
        for: 30m
        keep_firing_for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "An operator keeps failing on keys of its {{ $labels.queue }} queue"
          command: "journalctl -u fleet-operator"
          runbook: docs/troubleshooting/status.md#reconcilefailing
