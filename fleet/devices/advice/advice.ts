/**
 * Gives the advice of `fleetctl describe device`. The advice on a problem comes from the problem's record. This module
 * adds what is no fault of the device, such as a hold, and what only its other documents show, such as a failed task.
 *
 * @module
 */
import type { DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import { hasUndonePackages, type SystemUpgradeReason } from "../../../contracts/updater/system_upgrade.ts";
import { shell } from "../../../lib/shell_command.ts";
import type { Advice } from "../../display/blocks.ts";
import { age, ageOf, withCause, withDetail } from "../../display/format.ts";
import { commandStep, logsAction, rolloutAction, type Step } from "../../display/suggestions.ts";
import { reportedValue } from "../../ports/fleet_access.ts";
import { NO_STATUS_ADVICE } from "../../resources/kind.ts";
import { usuallyBackByMs } from "../../liveness/absences.ts";
import { deviceFault } from "../../deployments/health.ts";
import { AGENT_PROBLEMS, REPAIR_PROBLEMS } from "./agent_problems.ts";
import { awaitedDeployments } from "./awaited_deployments.ts";
import { timedState } from "../health/device_state.ts";
import { diagnose } from "./diagnose.ts";
import { isSilent } from "../health/health.ts";
import { activeHolds, holdText } from "../holds.ts";
import { HOST_PROBLEMS } from "./host_problems.ts";
import { withHeartbeatWarnings } from "../health/machine_health.ts";
import { agentLogSteps, type ProblemTable } from "./problem_record.ts";
import { RELEASE_PROBLEMS } from "./release_problems.ts";
import { CHECK_NAME, lastHeartbeatText, REPORT_PROBLEMS } from "./report_problems.ts";
import type { DeviceDetails } from "../description/sections.ts";
import { shutdownAdvice } from "./shutdown_advice.ts";
import { PIN_OR_WAIT, SYSTEM_PROBLEMS } from "./system_problems.ts";
import { stopAdvice } from "./stop_advice.ts";
import { waitingRemovalAdvice } from "./waiting_removal.ts";
import { registryLimitAdvice, savedEditsAdvice, workloadAdvice } from "./workload_advice.ts";

/**
 * How long an online device can ignore an upgrade request before `fleetctl` warns, in ms. Devices normally react at
 * once.
 */
export const INTENT_PENDING_WARNING_MS = 2 * 60_000;
/** `fleetctl` warns about credentials or certificates that expire within this many ms: two weeks. */
export const CREDENTIALS_EXPIRY_WARNING_MS = 14 * 24 * 60 * 60_000;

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
  const diagnosis = diagnose(details, status);
  const absence = expectedAbsenceAdvice(status, details);
  if (absence !== undefined) diagnosis.set("DevicesSilent", absence);
  const adviceOn = (table: ProblemTable) => Object.keys(table).flatMap((code) => diagnosis.get(code) ?? []);
  const failedDeployments = workloadAdvice(details);
  return [
    ...adviceOn(REPAIR_PROBLEMS),
    ...holdAdvice(details),
    ...adviceOn(REPORT_PROBLEMS),
    recentChangeAdvice(details),
    ...adviceOn(AGENT_PROBLEMS),
    rollbackAdvice(status, details),
    ...adviceOn(RELEASE_PROBLEMS),
    awaitedReleaseAdvice(status, details),
    ...failedDeployments,
    failedDeployments.length === 0 ? applicationDownAdvice(details) : undefined,
    ...awaitedDeployments(details),
    waitingRemovalAdvice(details),
    ...stopAdvice(details),
    ...registryLimitAdvice(details),
    ...savedEditsAdvice(details),
    shutdownAdvice(details),
    failedSystemUpgradeAdvice(details),
    ...adviceOn(SYSTEM_PROBLEMS),
    deferralAdvice(details),
    credentialsAdvice(status, details),
    ...adviceOn(HOST_PROBLEMS),
  ].filter((advice) => advice !== undefined);
}

function advise(code: string, problem: string, steps: readonly Step[] = []): Advice {
  return { code, problem, steps };
}

function holdAdvice({ device, nowMs }: DeviceDetails): Advice[] {
  return activeHolds(device, nowMs).map((hold) =>
    advise("OnHold", `The device is on hold ${holdText(hold)}`, [
      hold.isLocal
        ? commandStep("to end it early, on the device, as root", shell`fleet-updater unhold`)
        : commandStep("to end it early", shell`fleetctl device unhold ${device.metadata.name}`),
    ])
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

/** Says that a silent device is expected to be offline, and so needs nothing. A `Lost` device is never excused. */
function expectedAbsenceAdvice(status: DeviceStatus, details: DeviceDetails): Advice | undefined {
  if (!isSilent(status) || status.liveness === "Lost") return undefined;
  const { device, nowMs } = details;
  const seen = lastHeartbeatText(details);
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
  return undefined;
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

function rollbackAdvice({ upgrade, liveness }: DeviceStatus, { nowMs }: DeviceDetails): Advice | undefined {
  if (upgrade?.phase !== "rolling-back" || liveness !== "Online") return undefined;
  const problem = `The updater has been restoring the previous agent for ${ageOf(upgrade.updatedAt, nowMs)}`;
  return advise("RollingBack", withDetail(problem, upgrade.reason), [
    "wait: it retries for as long as the network, NATS or the clock keeps that agent from starting",
    commandStep("to step in, on the device, as root", shell`fleet-updater repair`),
  ]);
}

/** Explains why the device has not started the upgrade to its agent release, although nothing is wrong with either. */
function awaitedReleaseAdvice(status: DeviceStatus, details: DeviceDetails): Advice | undefined {
  if (status.quarantined) return undefined;
  const { desiredReason: code, desiredRelease = "NAME" } = status;
  switch (code) {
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
    "if apt skipped your repository, repair it, or for 'access refused' run install.sh --apt-login-file FILE on the device; otherwise correct Depends or Replaces, and build the settings again",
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

function deferralAdvice({ heartbeat }: DeviceDetails): Advice | undefined {
  const deferred = reportedValue(heartbeat)?.deferred;
  if (deferred === undefined) return undefined;
  const { since, reason } = deferred;
  return advise("Deferred", `An upgrade has been deferred since ${since} (${reason}); it starts when that clears`);
}

function credentialsAdvice(status: DeviceStatus, { heartbeat, nowMs }: DeviceDetails): Advice | undefined {
  const { credentialsExpireAt } = withHeartbeatWarnings(status, heartbeat);
  if (credentialsExpireAt === undefined) return undefined;
  const leftMs = Date.parse(credentialsExpireAt) - nowMs;
  if (leftMs >= CREDENTIALS_EXPIRY_WARNING_MS) return undefined;
  const problem = `A credential or certificate ${leftMs < 0 ? "expired" : "expires"} at ${credentialsExpireAt}`;
  return advise("CredentialsExpire", problem, [
    "replace it while the device still connects",
    commandStep("if it is the CA of NATS", shell`fleetctl nats move --trust FILE`),
  ]);
}
