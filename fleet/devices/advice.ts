/**
 * Diagnoses a device for the person on call.
 *
 * @module
 */
import type { DeviceStatus, DeviceUpgrade } from "../../contracts/membership/device_resource.ts";
import { NOT_RETRIED_MAX, STALE_AFTER_HEARTBEATS } from "../../contracts/core/limits.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import type { ReadinessStep } from "../../contracts/devices/readiness.ts";
import { isBlockedBy } from "../../contracts/devices/device_blockers.ts";
import { hasUndonePackages, type SystemUpgradeReason } from "../../contracts/updater/system_upgrade.ts";
import { CLEAR_LOGIN, CLEAR_LOGIN_HINT } from "../../lib/bus/transport/clear_login.ts";
import { shell } from "../../lib/shell_command.ts";
import { conditionOf } from "../resources/conditions.ts";
import type { Advice } from "../display/blocks.ts";
import { age, ageOf, duration, joined, withCause, withDetail } from "../display/format.ts";
import { commandStep, logsAction, rolloutAction, type Step } from "../display/suggestions.ts";
import { reportedValue } from "../ports/fleet_access.ts";
import { BREAK_TIE_STEP, NO_STATUS_ADVICE, UPGRADE_UPDATER_STEP } from "../resources/kind.ts";
import { usuallyBackByMs } from "../liveness/absences.ts";
import { intermittentProblem } from "../liveness/intermittent.ts";
import { awaitedDeployments } from "./awaited_deployments.ts";
import { deviceFault } from "../deployments/health.ts";
import { timedState } from "./device_state.ts";
import { extraSilenceMs } from "../liveness/liveness.ts";
import { machineAdvice } from "./machine_health.ts";
import { isClockWrong } from "./vitals.ts";
import { activeHolds, holdText } from "./holds.ts";
import type { DeviceDetails } from "./sections.ts";
import { settingsAdvice } from "./settings.ts";
import { PIN_OR_WAIT, upgradeTrialAdvice } from "./upgrade_trial.ts";
import { workloadAdvice } from "./workload_advice.ts";

/**
 * How long an online device can ignore an upgrade request before `fleetctl` warns, in ms. Devices normally react at
 * once.
 */
export const INTENT_PENDING_WARNING_MS = 2 * 60_000;
/** `fleetctl` warns about credentials or certificates that expire within this many ms: two weeks. */
export const CREDENTIALS_EXPIRY_WARNING_MS = 14 * 24 * 60 * 60_000;

const AGENT_CONFIG = managedPaths().agentConfig;
const CHECK_NAME = `check that this name matches deviceId in ${AGENT_CONFIG} on the device`;
const CHECK_CLOCK = "check time synchronization on the device: timedatectl status";
const CHECK_UPDATER = [
  commandStep("on the device, as root", shell`systemctl status fleet-updater`),
  commandStep("if 'fleet-updater status' reports a corrupt journal", shell`fleet-updater repair`),
];

/**
 * Lists a device's problems and their remedies. Problems that need a site visit come first. Empty for a healthy device.
 */
export function deviceAdvice(details: DeviceDetails): Advice[] {
  const { metadata: { name }, spec, status } = details.device;
  if (spec.retired !== undefined) {
    const [state, undo] = spec.retired.revokedAt === undefined ? ["retired", "reinstate"] : ["revoked", "unrevoke"];
    return [
      advise("Retired", `The device is ${state}, so nothing targets it`, [
        commandStep("to undo", shell`fleetctl device ${undo} ${name}`),
      ]),
    ];
  }
  if (status === undefined) {
    const problem = "The operator has not processed this device yet, or no agent has ever reported under this name";
    return [advise("NoStatus", problem, [...NO_STATUS_ADVICE.steps, CHECK_NAME])];
  }
  const failedDeployments = workloadAdvice(details);
  return [
    quarantineAdvice(status),
    sharedIdAdvice(status, details),
    ...activeHolds(details.device, details.nowMs).map((hold) =>
      advise("OnHold", `The device is on hold ${holdText(hold)}`, [
        hold.isLocal
          ? commandStep("to end it early, on the device, as root", shell`fleet-updater unhold`)
          : commandStep("to end it early", shell`fleetctl device unhold ${name}`),
      ])
    ),
    silenceAdvice(status, details),
    recentChangeAdvice(details),
    startupAdvice(status, name),
    restartingAdvice(status, name),
    failedUpgradeAdvice(status, details),
    rollbackAdvice(status, details),
    blockedReleaseAdvice(status, details),
    ...failedDeployments,
    failedDeployments.length === 0 ? applicationDownAdvice(details) : undefined,
    ...awaitedDeployments(details),
    failedSystemUpgradeAdvice(details),
    ...settingsAdvice(details.device),
    ...upgradeTrialAdvice(details.device),
    failedPackageAdvice(status, name),
    damagedAgentAdvice(status, name),
    ...vitalsAdvice(details),
    ...machineAdvice(details),
  ].filter((advice) => advice !== undefined);
}

function advise(code: string, problem: string, steps: readonly Step[] = []): Advice {
  return { code, problem, steps };
}

function agentLogSteps(name: string): Step[] {
  return [
    commandStep("read the agent's log", logsAction(name)),
    commandStep("or with its earlier runs", logsAction(name, { host: "agent" })),
  ];
}

function quarantineAdvice({ quarantined, upgrade }: DeviceStatus): Advice | undefined {
  if (!quarantined) return undefined;
  const cause = withDetail("The updater could not restore the previous agent", upgrade?.reason);
  return advise("Quarantined", `${cause}, and rejects all upgrades until root repairs it on the device`, [
    commandStep("on the device, as root", shell`fleet-updater status`),
    commandStep("restore the previous agent and lift the quarantine", shell`fleet-updater repair`),
    commandStep("wait until it is Online", shell`fleetctl watch devices`),
  ]);
}

function failedPackageAdvice({ packageProblem }: DeviceStatus, name: string): Advice | undefined {
  if (packageProblem === undefined) return undefined;
  return advise("UpdaterPackageFailed", `The previous updater is still running: ${packageProblem}`, [
    "fix the cause or publish a fixed package, then start 'fleetctl task run'",
    commandStep("read the updater's log", logsAction(name, { host: "updater" })),
  ]);
}

function damagedAgentAdvice(status: DeviceStatus, name: string): Advice | undefined {
  const damage = conditionOf({ status }, "AgentDamaged");
  if (damage === undefined) return undefined;
  const problem = `The updater went back to the previous agent at ${damage.lastTransitionTime}: ${damage.message}`;
  return advise("AgentDamaged", problem, [
    commandStep("look for disk errors", logsAction(name, { host: "kernel" })),
    "if there are any, or this happens again, replace the disk",
  ]);
}

function sharedIdAdvice({ sharedIdSince }: DeviceStatus, { device }: DeviceDetails): Advice | undefined {
  if (sharedIdSince === undefined) return undefined;
  const { name } = device.metadata;
  return advise(
    "SharedId",
    `Several machines have been reporting as ${name} since ${sharedIdSince}; upgrades are on hold`,
    [
      "find each duplicate (often a cloned SD card) and give it a new id: install.sh --device-id NAME",
      "if it joined with a token, delete /var/lib/harmony-fleet/agent/device-key there, and run install.sh --join",
      "a clone also keeps its containers' host names; if they must differ, set it up again from a fresh image",
      commandStep("confirm that only one machine is left", shell`fleetctl device confirm ${name}`),
    ],
  );
}

/**
 * Explains why a device's application is down although no deployment is in the failed state, for example because the
 * device is still downloading a fix.
 */
function applicationDownAdvice({ device, nowMs }: DeviceDetails): Advice | undefined {
  const { fromMs = nowMs, state } = timedState(device);
  if (state !== "down") return undefined;
  const cause = deviceFault(device.status)?.error ?? "a deployment is unhealthy";
  return advise("ApplicationDown", `An application has been down for ${age(nowMs - fromMs)}: ${cause}`, [
    commandStep("read the agent's log", logsAction(device.metadata.name)),
  ]);
}

function silenceAdvice(status: DeviceStatus, { device, heartbeat, nowMs }: DeviceDetails): Advice | undefined {
  const seen = heartbeat.kind === "value"
    ? `last heartbeat ${age(nowMs - heartbeat.receivedAtMs)} ago`
    : "no heartbeat on record";
  if (status.liveness === "Lost") {
    const upgrade = withDetail("an upgrade", status.upgrade?.phase);
    return advise("Lost", `The device stopped reporting during ${upgrade} that should have ended by now; ${seen}`, [
      "restore power and network; the updater recovers automatically at boot",
      commandStep("on the device, as root", shell`fleet-updater status`),
      commandStep("on the device, as root", shell`journalctl -u fleet-updater -u fleet-agent --since -1h`),
    ]);
  }
  if (status.liveness !== "Stale") return undefined;
  const { excuse, fromMs = nowMs } = timedState(device);
  if (excuse === "intermittent" && nowMs < fromMs) {
    return advise(
      "Intermittent",
      `The device is labeled intermittent, and may stay offline for another ${age(fromMs - nowMs)}; ${seen}`,
    );
  }
  const backByMs = usuallyBackByMs(status);
  if (backByMs !== undefined && nowMs < backByMs) {
    return advise(
      "OffAsUsual",
      `The device is off at its usual hours, and should be back within ${age(backByMs - nowMs)}; ${seen}`,
    );
  }
  const what = extraSilenceMs(status) > 0
    ? "The device is overdue, even for a metered link"
    : `The device has missed more than ${STALE_AFTER_HEARTBEATS} heartbeats`;
  return advise("Stale", `${what}; ${seen}`, [
    ...Object.entries(device.metadata.labels ?? {}).flatMap((label) => intermittentProblem(label) ?? []),
    commandStep("if many devices are stale, check NATS and the network first", shell`fleetctl get devices`),
    "otherwise check its power and connection; containers keep running offline, and it catches up when it reconnects",
    commandStep("on the device", shell`systemctl status fleet-agent`),
  ]);
}

function recentChangeAdvice({ recentChanges = [] }: DeviceDetails): Advice | undefined {
  if (recentChanges.length === 0) return undefined;
  const changes = recentChanges.map(({ beforeMs, title }) => `${title} (${age(beforeMs)} before)`);
  return advise(
    "ChangedBeforeSilence",
    `Before it fell silent, the device installed ${changes.join(", and earlier ")}`,
    [
      commandStep("see whether other devices fell silent after the same change", shell`fleetctl status`),
    ],
  );
}

const STARTUP_STEPS: Readonly<Partial<Record<ReadinessStep, readonly Step[]>>> = {
  lock: [
    "a second fleet-agent is running on the device; stop the one that 'systemctl status fleet-agent' does not list",
  ],
  config: [`on the device, list the errors in ${AGENT_CONFIG}: fleet-agent --self-test`],
  podman: [commandStep("on the device", shell`systemctl status podman.socket`)],
  clock: [CHECK_CLOCK],
  tls: [`check the server's certificate against caFile in ${AGENT_CONFIG}, and check the device's clock`],
  nats: [`check the device's login in ${AGENT_CONFIG}, and its permissions on the server`],
  buckets: ["check that fleet-operator has created the buckets, and that the device's login may read them"],
  updater: CHECK_UPDATER,
  version: [
    commandStep(
      "the running agent is not the version being activated; on the device, as root",
      shell`fleet-updater status`,
    ),
  ],
  snapshot: ["NATS is responding slowly, so check the server's load; the agent retries automatically"],
};

/** The problems that originate in the updater. The agent only relays them, so its log has no further details. */
const UPDATER_CAUSES = ["ledger", "link", "updater's journal"] as const;

const REPAIR_UPDATER = [
  commandStep("on the device, as root", shell`fleet-updater status`),
  "then follow docs/troubleshooting/repair.md",
];

function startupAdvice(status: DeviceStatus, name: string): Advice | undefined {
  const { blocked, step, updaterVersion } = status;
  if (step === undefined || step === "ready") {
    if (blocked === undefined) return undefined;
    const needsRepair = UPDATER_CAUSES.some((cause) => isBlockedBy(status, cause));
    const causeSteps = needsRepair ? REPAIR_UPDATER : agentLogSteps(name);
    const steps = updaterVersion === undefined ? CHECK_UPDATER : causeSteps;
    return advise("Blocked", `The agent is running but blocked: ${blocked}`, steps);
  }
  return advise(
    step === "updater" ? "UpdaterUnavailable" : "NotReady",
    withCause(`The agent is not ready; it is waiting at step ${step}`, blocked),
    STARTUP_STEPS[step] ?? agentLogSteps(name),
  );
}

function restartingAdvice({ restartingSince: since }: DeviceStatus, name: string): Advice | undefined {
  if (since === undefined) return undefined;
  return advise("Restarting", `The agent has kept restarting since ${since}`, [
    commandStep("see why it ended", logsAction(name, { host: "agent" })),
    commandStep("if it never stays up long enough to answer, on the device", shell`journalctl -u fleet-agent`),
  ]);
}

function failedUpgradeAdvice(status: DeviceStatus, { device, isReleaseStopped }: DeviceDetails): Advice | undefined {
  const { quarantined, upgrade, desiredReason, desiredRelease = "NAME" } = status;
  if (quarantined || (desiredReason !== "Failed" && desiredReason !== "RolledBack")) return undefined;
  const earlier = status.earlierFailures?.find(({ blocking }) => blocking);
  if (earlier !== undefined || upgrade?.phase !== "failed") {
    const how = joined([earlier?.reason, earlier?.releaseName && `as ${earlier.releaseName}`]);
    const what = desiredReason === "RolledBack" ? "was rolled back" : "failed";
    const failure = withDetail(`Release ${desiredRelease} ${what} here earlier`, how);
    return advise(desiredReason, withCause(`${failure} and is not retried automatically`, earlier?.error), [
      commandStep("fix the cause, then retry", rolloutAction("release", "retry", desiredRelease)),
    ]);
  }
  const failure = withDetail(`The upgrade to ${upgrade.targetVersion ?? "the new version"} failed`, upgrade.reason);
  const problem = desiredReason === "RolledBack"
    ? `The previous agent is running again. ${failure} and was rolled back`
    : `${failure} before the switch; the previous agent never stopped`;
  return advise(desiredReason, problem, failureSteps(upgrade, isReleaseStopped, device.metadata.name));
}

function failureSteps(
  { failureClass, releaseName = "NAME" }: DeviceUpgrade,
  isReleaseStopped: boolean,
  name: string,
): Step[] {
  const retry = commandStep("then retry, which is not automatic", rolloutAction("release", "retry", releaseName));
  const pause = rolloutAction("release", "pause", releaseName);
  switch (failureClass) {
    case "version":
      return [
        "the new binary is at fault; read the post-mortem under Upgrade",
        ...isReleaseStopped ? [] : [commandStep("keep it from reaching more devices", pause)],
        "fix it and release a new version",
      ];
    case "environment":
      return ["fix the device's environment: network, NATS, DNS, TLS, disk or clock", retry];
    case "policy":
      return [
        "the artifact does not match the release",
        commandStep("check url, sha256, maxBytes and version", shell`fleetctl get release ${releaseName} -o yaml`),
        "apply the corrected release; devices try a corrected artifact immediately",
      ];
    default:
      return [
        commandStep("report this as a bug, with the updater's log", logsAction(name, { host: "updater" })),
        retry,
      ];
  }
}

function rollbackAdvice({ upgrade, liveness }: DeviceStatus, { nowMs }: DeviceDetails): Advice | undefined {
  if (upgrade?.phase !== "rolling-back" || liveness !== "Online") return undefined;
  const problem = `The updater has been restoring the previous agent for ${ageOf(upgrade.updatedAt, nowMs)}`;
  return advise("RollingBack", withDetail(problem, upgrade.reason), [
    "wait: it retries for as long as the network, NATS or the clock keeps that agent from starting",
    commandStep("to step in, on the device, as root", shell`fleet-updater repair`),
  ]);
}

/** Explains why no agent release targets the device, or why the device cannot install its release. */
function blockedReleaseAdvice(status: DeviceStatus, details: DeviceDetails): Advice | undefined {
  if (status.quarantined) return undefined;
  const { desiredReason: code, desiredRelease = "NAME", tiedReleases = [], capabilities = [] } = status;
  const { name } = details.device.metadata;
  switch (code) {
    case "NoGroups":
      return advise(code, "The device is not in any group, so nothing can target it", [
        commandStep("export it", shell`fleetctl get device ${name} -o yaml > ${name}.yaml`),
        commandStep(
          "add a group to spec.groups, and preview the change",
          shell`fleetctl apply -f ${name}.yaml --dry-run`,
        ),
        commandStep("apply it", shell`fleetctl apply -f ${name}.yaml`),
      ]);
    case "Conflict":
      return advise(code, `Releases ${tiedReleases.join(", ")} have the same priority, so none is installed`, [
        BREAK_TIE_STEP,
      ]);
    case "ReleaseUnreadable":
      return advise(code, "The operator cannot read this device's release, so the device keeps its current agent", [
        commandStep("find the unreadable release", shell`fleetctl get releases`),
        "delete it and apply it again, or upgrade fleet-operator",
      ]);
    case "SourceForm":
      return advise(code, "The agent runs from a source checkout, which cannot be upgraded", [
        "install a built agent with install.sh",
      ]);
    case "NoArtifact": {
      const needed = `${status.arch ?? "this architecture"}, build type ${status.form ?? "unknown"}`;
      return advise(code, `Release ${desiredRelease} has no artifact for ${needed}`, [
        commandStep("add one to spec.artifacts", shell`fleetctl get release ${desiredRelease} -o yaml`),
      ]);
    }
    case "TooManyFailures":
      return advise(code, `${NOT_RETRIED_MAX} existing releases have failed on this device, so it gets no more`, [
        commandStep("delete the releases you no longer need", shell`fleetctl get releases`),
      ]);
    case "UpdaterTooOld":
      return advise(code, `The updater cannot fetch this kind of URL; it supports ${joined(capabilities) ?? "none"}`, [
        UPGRADE_UPDATER_STEP,
        "or give the release an https URL",
      ]);
    case "UpdaterUnavailable":
      // If the agent is still starting and waits for its updater, `startupAdvice()` has reported the problem in more
      // detail.
      return status.step === "updater" ? undefined : advise(code, "The agent cannot reach its updater", CHECK_UPDATER);
    case "Paused":
      return advise(code, `Release ${desiredRelease} is paused`, [
        commandStep("resume it", rolloutAction("release", "resume", desiredRelease)),
      ]);
    case "WaitingForCanaries":
    case "WaitingForWave":
    case "ReleaseHeld":
    case "Queued": {
      const awaited = { WaitingForCanaries: "its canaries", WaitingForWave: "an earlier wave", Queued: "a free slot" };
      const why = code === "ReleaseHeld" ? "is held" : `waits for ${awaited[code]}`;
      return advise(code, `Release ${desiredRelease} ${why}, so this device has not started its upgrade`, [
        commandStep("see its progress", shell`fleetctl release status ${desiredRelease}`),
      ]);
    }
    case "NoDeviceInfo":
      return advise(code, "No agent has reported under this name", [CHECK_NAME]);
    case "Pending":
      return status.liveness === "Online" ? ignoredIntentAdvice(details) : undefined;
    default:
      return undefined;
  }
}

function ignoredIntentAdvice({ device, upgradeIntent, heartbeat, nowMs }: DeviceDetails): Advice | undefined {
  if (upgradeIntent.kind !== "value" || reportedValue(heartbeat)?.deferred !== undefined) return undefined;
  const waitedMs = nowMs - upgradeIntent.receivedAtMs;
  if (waitedMs < INTENT_PENDING_WARNING_MS) return undefined;
  return advise(
    "Pending",
    `The device is online but has not started an upgrade sent ${age(waitedMs)} ago`,
    agentLogSteps(device.metadata.name),
  );
}

const FIX_PACKAGES = "wait for a fixed package, or repair it on the device, as root: apt-get --fix-broken install";
const FIND_CONFLICT = "on the device, find the package to hold, pin or fix: apt-get -s full-upgrade";

/**
 * The remedy for a failed system upgrade, by reason. The other reasons clear up without help, or need more explanation
 * than one line.
 */
const SYSTEM_UPGRADE_STEPS: Readonly<Partial<Record<SystemUpgradeReason, string>>> = {
  DiskFull: "free up space on that file system, as root: apt-get clean; apt autoremove --purge",
  ReadOnlyFileSystem: "mount it if it is not mounted; otherwise the disk may be failing, so read the kernel's log",
  DpkgBroken: FIX_PACKAGES,
  UpgradeFailed: FIX_PACKAGES,
  UpgradeTimedOut: FIX_PACKAGES,
  AuditFailed: FIX_PACKAGES,
  SimulationFailed: FIND_CONFLICT,
  ProtectedRemoval: FIND_CONFLICT,
  IndexRefreshFailed: "fix or remove the unreachable repository in /etc/apt/sources.list*",
  SignatureInvalid: "install the repository's new keyring on the device",
  SourcesUnreachable: "check that the device can reach that source, or publish a package that removes the source",
  SourcesSkipped: "publish a package that corrects the source or its key, or fix /etc/apt/sources.list* on the device",
  SettingsNotInstalled:
    "repair your apt repository if apt skipped it; otherwise correct Depends or Replaces, and build the settings again",
  SettingsRejected: "correct the settings, and publish a new build",
  SettingsUndecided: "if no outage or power cut explains it, correct the settings, and publish a new build",
  PackagesUndecided: `if no outage or power cut explains it, ${PIN_OR_WAIT}`,
  PackagesRejected: PIN_OR_WAIT,
  PackagesHeldBack: `make the trial available again, and ${PIN_OR_WAIT}`,
  RebootRefused: "on the device, see what is blocking the reboot: systemd-inhibit --list; lslocks | grep dpkg",
};

/** Advises on a failed system upgrade. Only the latest upgrade counts: a success supersedes earlier failures. */
function failedSystemUpgradeAdvice({ device, systemUpgrades }: DeviceDetails): Advice | undefined {
  const [latest] = systemUpgrades.found.filter(({ isReboot }) => !isReboot).flatMap(({ status }) =>
    reportedValue(status) ?? []
  );
  if (latest?.phase !== "failed") return undefined;
  // The trial's report has advice of its own. An older agent does not forward that report.
  if (hasUndonePackages(latest) && device.status?.upgradeTrial?.undone !== undefined) return undefined;
  const { error, reason = "Internal" } = latest;
  return advise("SystemUpgradeFailed", withCause(`The last system upgrade failed (${reason})`, error), [
    SYSTEM_UPGRADE_STEPS[reason as SystemUpgradeReason] ?? `look up ${reason} in docs/troubleshooting/reasons.md`,
    ...reason === "ReadOnlyFileSystem"
      ? [commandStep("to read it", logsAction(device.metadata.name, { host: "kernel" }))]
      : [],
    commandStep(
      "then start a new task",
      shell`fleetctl task run NAME --group GROUP -l device-id=${device.metadata.name}`,
    ),
  ]);
}

function* vitalsAdvice({ heartbeat, nowMs }: DeviceDetails): Iterable<Advice> {
  if (heartbeat.kind !== "value") return;
  const { deferred, vitals } = heartbeat.value;
  const { clockSkewMs = 0, credentialsExpireAt, loginInClear } = vitals;
  if (deferred !== undefined) {
    const { since, reason } = deferred;
    yield advise("Deferred", `An upgrade has been deferred since ${since} (${reason}); it starts when that clears`);
  }
  if (isClockWrong(vitals)) {
    yield advise("ClockWrong", `The device's clock is ${clockSkewText(clockSkewMs)}`, [CHECK_CLOCK]);
  }
  if (loginInClear) {
    yield advise("LoginInClear", `The device's ${CLEAR_LOGIN}`, [
      `${CLEAR_LOGIN_HINT} (nats.servers in ${AGENT_CONFIG} on the device)`,
    ]);
  }
  const leftMs = credentialsExpireAt === undefined ? Infinity : Date.parse(credentialsExpireAt) - nowMs;
  if (leftMs < CREDENTIALS_EXPIRY_WARNING_MS) {
    const problem = `A credential or certificate ${leftMs < 0 ? "expired" : "expires"} at ${credentialsExpireAt}`;
    yield advise("CredentialsExpire", problem, [
      "replace it while the device still connects",
      commandStep("if it is the CA of NATS", shell`fleetctl nats move --trust FILE`),
    ]);
  }
}

export function clockSkewText(skewMs: number): string {
  return `${duration(Math.abs(skewMs))} ${skewMs < 0 ? "behind" : "ahead of"} the server`;
}
