/**
 * Every metric's name, labels and help text. Scrapes and `docs/reference/metrics.md` are both made from these lists.
 *
 * @module
 */

export interface Metric {
  readonly help: string;
  /** The metric's label names. Each sample must list its label values in this order. */
  readonly labels: readonly string[];
}

function metric<const Labels extends readonly string[]>(help: string, ...labels: Labels) {
  return { help, labels };
}

export const FLEET_GAUGES = {
  devices: metric("Devices that are online, stale, lost or unknown, without retired devices.", "liveness"),
  device_states: metric("Devices that are up, down, silent or excused.", "state"),
  newly_silent_devices: metric("Devices that recently fell silent together, beyond those of one site."),
  off_as_usual_devices: metric("Silent devices that are off at their usual hours."),
  all_devices_silent: metric("Whether no device is online, although some should be."),
  intermittent_devices_silent: metric(
    "Whether no intermittent device has been online for four days. It returns to 0 after 12 hours.",
  ),
  silent_sites: metric("Sites where most devices recently fell silent."),
  down_sites: metric("Sites where an application has been down on most devices for 15 minutes."),
  site_silent: metric("1 for each of the latest 100 silent sites.", "site"),
  site_down: metric("1 for each of the latest 100 down sites.", "site"),
  unrecovered_devices: metric("Devices that an undone or replaced change has left down.", "resource"),
  unpatched_devices: metric("Devices without a successful system upgrade in the last 7, 30 or 90 days.", "days"),
  never_patched_devices: metric("Devices without any system upgrade on record."),
  credentials_expire_timestamp_seconds: metric(
    "The earliest expiry of a credential or certificate among online devices.",
  ),
  unhealthy_devices: metric("Devices that are not known to be healthy, by the finding that reports them.", "finding"),
  unhealthy_resource: metric(
    "1 for a resource that is not known to be healthy, such as release/agent.",
    "resource",
    "finding",
  ),
  unreadable_resources: metric("Stored resources that this operator cannot decode."),
  release_devices: metric(
    "Targets that are current, upgrading, failed, rolled_back, quarantined, lost, ineligible, " +
      "pending (could start now), pending_held or pending_silent.",
    "release",
    "state",
  ),
  release_recent_devices: metric("Targets that succeeded or failed in the last hour.", "release", "outcome"),
  newly_quarantined_devices: metric("Devices that the release has put in quarantine in the last hour.", "release"),
  release_paused: metric("Whether a release is paused.", "release"),
  release_awaiting_canaries: metric("Whether a release's canaries have yet to pass.", "release"),
  release_soaking: metric("Whether the first wave of a release is in its soak.", "release"),
  release_dying_devices: metric(
    "Devices that went offline or keep crashing after the change, once they are too many to be chance.",
    "release",
  ),
  release_held: metric("1 while a release is held.", "release", "reason"),
  release_hold_urgent: metric("Whether a release is held for harm that goes on.", "release"),
  deployment_devices: metric("Targets that are ready, failed, rolled_back or pending.", "deployment", "state"),
  deployment_unhealthy_devices: metric(
    "Online targets whose containers do not run or fail their checks, whichever workload they have.",
    "deployment",
  ),
  deployment_outage: metric("Whether enough targets are unhealthy to count as an outage.", "deployment"),
  deployment_outage_urgent: metric("Whether its outage is urgent.", "deployment"),
  deployment_paused: metric("Whether a deployment is paused.", "deployment"),
  deployment_awaiting_canaries: metric("Whether a deployment's canaries have yet to pass.", "deployment"),
  deployment_soaking: metric("Whether the first wave of a deployment is in its soak.", "deployment"),
  deployment_dying_devices: metric(
    "Devices that went offline or keep crashing after the change, once they are too many to be chance.",
    "deployment",
  ),
  deployment_held: metric("1 while a deployment is held.", "deployment", "reason"),
  deployment_hold_urgent: metric("Whether a deployment is held for harm that goes on.", "deployment"),
  run_devices: metric(
    "An active task's targets: waiting, released (the task was sent to them), " +
      "not_back (rebooting for over 20 minutes), succeeded or failed. Ended tasks keep not_back.",
    "run",
    "state",
  ),
  run_unavailable_canaries: metric(
    "Canaries that an active task waits for, and that are offline, on hold, retired or deleted.",
    "run",
  ),
  run_failed: metric("1 for a task that failed recently, until one for the same devices succeeds.", "run", "reason"),
  schedule_next_tick_timestamp_seconds: metric(
    "A schedule's first tick that has been neither run nor skipped. Absent while the schedule is suspended.",
    "schedule",
  ),
  schedule_skipped: metric("1 after a skipped tick, for 3 days or until the next task starts.", "schedule", "reason"),
  bucket_bytes: metric("The space that a bucket uses, measured once a minute.", "bucket"),
  bucket_limit_bytes: metric("The size at which a bucket refuses writes.", "bucket"),
};

export const OPERATOR_GAUGES = {
  operator_info: metric("The operator's version; always 1.", "version"),
  operator_ready: metric("Whether this operator has read the fleet and is following it."),
  operator_on_hold: metric("Whether this operator waits for the end of a restore."),
  operator_standing_by: metric("Whether this operator's store or settings are not the fleet's."),
  operator_memory_bytes: metric("This operator's resident memory."),
  nats_connected: metric("Whether NATS is reachable, and has a quorum and the buckets."),
  reconcile_waiting: metric("Keys that are queued or being reconciled.", "queue"),
  reconcile_failing: metric("Keys whose last reconciliation failed.", "queue"),
  lost_resources: metric("Resources of the kind device or deployment that the store has lost.", "kind"),
  waiting_devices: metric("Devices that wait for approval, either new or returning.", "state"),
  control_plane_finding: metric(
    "1 for each problem of the control plane, labeled with its code in fleetctl status, such as RevocationPending.",
    "finding",
  ),
  statuses_refused: metric("Whether Kubernetes refuses this operator's statuses."),
  callout_down: metric("Whether the heartbeats of all auth callouts have stopped."),
  nats_disk_full: metric("Whether the NATS server fails to write to its disk."),
  nats_certificate_expire_timestamp_seconds: metric("The earliest expiry in the NATS servers' certificate chains."),
  nats_certificate_rejected: metric("Whether new connections reject a NATS server's certificate."),
  backup_old: metric("Whether the last daily backup is over three days old."),
  nats_lagging_servers: metric("Servers whose copy of a bucket is offline or stays behind.", "state"),
};

/** The histograms, each of which has exactly one label. */
export const HISTOGRAMS = {
  upgrade_duration_seconds: metric(
    "The time that an agent upgrade took to end as complete, failed, rolled_back or quarantined.",
    "outcome",
  ),
  agent_gap_seconds: metric(
    "The time from stopping the agent until its upgrade is complete or rolled_back.",
    "outcome",
  ),
  system_upgrade_duration_seconds: metric(
    "The time that a system upgrade in an active task took to end as succeeded or failed.",
    "outcome",
  ),
  reconcile_duration_seconds: metric("The time that this operator took to reconcile one key.", "queue"),
};

export const CALLOUT_GAUGES = {
  callout_ready: metric("Whether the auth callout is answering logins."),
  callout_registry_current: metric("Whether the auth callout knows the latest keys and revocations."),
};

export const CALLOUT_COUNTERS = {
  callout_logins_total: metric("Login requests that were admitted, refused, dropped or malformed.", "result"),
  callout_joins_total: metric("Answers to devices that join or ask: admitted, waiting or refused.", "result"),
};
