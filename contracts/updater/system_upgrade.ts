/**
 * The documents of a system upgrade: the *attempt*, with which the operator tells one device to upgrade, and the
 * status, which the updater owns and the agent publishes. `docs/reference/wire/documents.md` describes both for other
 * languages.
 *
 * @module
 */
import {
  boundedJson,
  decodeError,
  type Decoder,
  flag,
  integer,
  list,
  object,
  oneOf,
  oneOfOr,
  optional,
  refined,
  text,
} from "../core/codec.ts";
import { FAILURE_CLASSES, type FailureClass } from "../core/errors.ts";
import { detail, deviceId, instant, reason, sha256Hex, shortText, uuid } from "../core/formats.ts";
import {
  COMMAND_NAME_MAX_CHARS,
  COMMAND_REPORT_MAX_BYTES,
  PACKAGE_NAME_MAX_CHARS,
  PACKAGES_NAMED_MAX,
  POST_MORTEM_LINE_MAX_CHARS,
  POST_MORTEM_LINES_MAX,
  TRANSITIONS_MAX,
} from "../core/limits.ts";

/** Schema version of the documents in this file. */
export const SYSTEM_UPGRADE_SCHEMA = 1;

/**
 * The operation that upgrades every apt package and reboots, and the name of the matching updater capability. The apt
 * and dpkg policy is compiled into the updater.
 */
export const APT_FULL_UPGRADE_V1 = "AptFullUpgradeV1";

/** Decodes the members of a system upgrade attempt, without cross-field checks. */
const systemUpgradeAttemptShape: Decoder<SystemUpgradeAttempt> = object({
  schema: integer(1),
  attemptId: uuid,
  runId: uuid,
  deviceId,
  operation: oneOf([APT_FULL_UPGRADE_V1]),
  createdAt: instant,
  expiresAt: instant,
});
/** The operator's order to one device to upgrade its system. */
export type SystemUpgradeAttempt = {
  readonly schema: number;
  /** The same as `runId`, so that a device runs a task at most once. */
  readonly attemptId: string;
  /** The UID of the `TaskRun`, which is also the last token of the key. */
  readonly runId: string;
  /** The target device. */
  readonly deviceId: string;
  /** The operation to perform. */
  readonly operation: string;
  /** When the plan was made, by the broker's clock. */
  readonly createdAt: string;
  /** The attempt must not be accepted from this time on. One that was already accepted continues. */
  readonly expiresAt: string;
};

/** Decodes an attempt of a system upgrade. Its digest is taken over the whole document as received. */
export const systemUpgradeAttempt: Decoder<SystemUpgradeAttempt> = refined(
  systemUpgradeAttemptShape,
  (attempt, path) => {
    if (attempt.attemptId !== attempt.runId) {
      throw decodeError(path === "" ? "attemptId" : `${path}.attemptId`, "must be the same as runId");
    }
    return attempt;
  },
);

/**
 * The phases of a system upgrade, as the updater's ledger records them.
 *
 * - `accepted`: The attempt is recorded in the ledger, so it can never run twice.
 * - `checking`: The updater checks the clock, the disks and the state of dpkg.
 * - `refreshing`: apt updates the package index.
 * - `simulating`: The updater computes the changes, and checks that they are allowed.
 * - `downloading`: apt downloads the packages.
 * - `upgrading`: dpkg is running in a separate unit.
 * - `rebooting`: The result is recorded, and the device is rebooting.
 * - `succeeded`: The device has rebooted, or there was nothing to do. This phase is final.
 * - `failed`: The attempt is not retried, and dpkg's changes remain. This phase is final.
 */
export const SYSTEM_UPGRADE_PHASES = [
  "accepted",
  "checking",
  "refreshing",
  "simulating",
  "downloading",
  "upgrading",
  "rebooting",
  "succeeded",
  "failed",
] as const;
/** One of {@link SYSTEM_UPGRADE_PHASES}. */
export type SystemUpgradePhase = (typeof SYSTEM_UPGRADE_PHASES)[number];

/**
 * Whether a phase is terminal.
 *
 * @param phase A phase
 */
export function isTerminalSystemPhase(phase: SystemUpgradePhase): boolean {
  return phase === "succeeded" || phase === "failed";
}

/** Every reason with which a system upgrade can end. `docs/troubleshooting/reasons.md` explains them. */
export const SYSTEM_UPGRADE_REASONS = [
  // Succeeded.
  "Upgraded",
  "Rebooted",
  "NothingToDo",
  // Refused: nothing was started.
  "InvalidAttempt",
  "SchemaUnsupported",
  "WrongDevice",
  "UnsupportedOperation",
  "AttemptReused",
  "Expired",
  "Withdrawn",
  "UpdaterRefused",
  // Before a package was touched.
  "ClockInsane",
  "DiskFull",
  "ReadOnlyFileSystem",
  "LockTimeout",
  "DpkgBroken",
  "IndexRefreshFailed",
  "SignatureInvalid",
  "ReleaseNotYetValid",
  "ReleaseExpired",
  "ReleaseInfoChanged",
  "SimulationFailed",
  "ProtectedRemoval",
  "DownloadFailed",
  "HashMismatch",
  // While or after packages were changed.
  "UpgradeFailed",
  "UpgradeTimedOut",
  "OutOfMemory",
  "AuditFailed",
  "RebootRefused",
  "Interrupted",
  // Every step succeeded, but some apt sources had to be skipped.
  "SourcesSkipped",
  "SourcesUnreachable",
  // Every step succeeded, but the device does not run the fleet's latest settings.
  "SettingsNotInstalled",
  "SettingsRejected",
  "SettingsUndecided",
  // The device has undone packages that failed their trial, in this task or an earlier one.
  "PackagesUndecided",
  "PackagesRejected",
  "PackagesHeldBack",
  // Problems of the updater itself.
  "LedgerLost",
  "Internal",
] as const;
/** One of {@link SYSTEM_UPGRADE_REASONS}. */
export type SystemUpgradeReason = (typeof SYSTEM_UPGRADE_REASONS)[number];

/** Whether an upgrade has done all that it could, but counts as failed because it had to skip an apt source. */
export function hasOnlySkippedSources(status: Pick<SystemUpgradeStatus, "phase" | "reason">): boolean {
  return isPartialUpgrade(status) || status.phase === "failed" && status.reason === "SourcesUnreachable";
}

/**
 * Whether an upgrade's only fault is that it skipped apt sources that are gone, refuse access or cannot be trusted. A
 * canary with this result does not stop its task. An unreachable source does not qualify, because it may give other
 * devices packages that the canary has not tried.
 */
export function isPartialUpgrade({ phase, reason }: Pick<SystemUpgradeStatus, "phase" | "reason">): boolean {
  return phase === "failed" && reason === "SourcesSkipped";
}

/** Whether an upgrade has failed because the device undid packages, or held back versions that it had undone before. */
export function hasUndonePackages({ phase, reason }: Pick<SystemUpgradeStatus, "phase" | "reason">): boolean {
  return phase === "failed" &&
    (reason === "PackagesUndecided" || reason === "PackagesRejected" || reason === "PackagesHeldBack");
}

/**
 * Whether an upgrade has failed, but left a whole system that needs no repair: its settings did not arrive or are
 * undecided, or the device has undone packages. A canary with this result stops its task. It stops the schedule only if
 * the task has harmed its agent or its deployments.
 */
export function isSafeFailure(status: Pick<SystemUpgradeStatus, "phase" | "reason">): boolean {
  const lacksSettings = status.reason === "SettingsNotInstalled" || status.reason === "SettingsUndecided";
  return (status.phase === "failed" && lacksSettings) || hasUndonePackages(status);
}

/** Decodes an apt package name: `name`, or `name:arch` for a foreign architecture. */
export const packageName: Decoder<string> = text({
  what: "a package name such as libc6 or libc6:armhf",
  maxChars: PACKAGE_NAME_MAX_CHARS,
  pattern: /^[a-z0-9][a-z0-9+.-]*(?::[a-z0-9-]+)?$/,
});

/** Decodes a group of packages: the total count and the first few names. */
export const packageGroup: Decoder<PackageGroup> = object({
  count: integer(0),
  names: list(packageName, PACKAGES_NAMED_MAX),
});
/** A package count and the first few names. */
export type PackageGroup = {
  /** How many packages there are. */
  readonly count: number;
  /** The first few names. */
  readonly names: string[];
};

/** Decodes what an upgrade has changed so far. */
export const systemUpgradeSummary: Decoder<SystemUpgradeSummary> = object({
  upgraded: optional(packageGroup),
  installed: optional(packageGroup),
  removed: optional(packageGroup),
  kept: optional(packageGroup),
  withoutSources: optional(flag),
  downloadedBytes: optional(integer(0)),
  kernelBefore: optional(shortText),
  kernelAfter: optional(shortText),
  bootIdBefore: optional(shortText),
  bootIdAfter: optional(shortText),
  bootFallback: optional(flag),
  bootRisk: optional(detail),
  heldSettings: optional(object({ version: shortText, offered: flag })),
  undone: optional(flag),
});
/** What an upgrade changed. */
export type SystemUpgradeSummary = {
  /** Packages whose version changed. */
  readonly upgraded?: PackageGroup;
  /** Newly installed packages. */
  readonly installed?: PackageGroup;
  /** Packages that were removed. */
  readonly removed?: PackageGroup;
  /** Packages that were held or kept back. Updates that are still phased do not count. */
  readonly kept?: PackageGroup;
  /** True if the device has no apt source, so that apt could find no update. */
  readonly withoutSources?: boolean;
  /** Bytes of the archives that were fetched. */
  readonly downloadedBytes?: number;
  /** The kernel's release before the upgrade. */
  readonly kernelBefore?: string;
  /** The kernel's release after the reboot. */
  readonly kernelAfter?: string;
  /** The boot id before the upgrade. */
  readonly bootIdBefore?: string;
  /** The boot id after the reboot. */
  readonly bootIdAfter?: string;
  /** True while the device boots a copy of its earlier kernel, because the new one may be incomplete. */
  readonly bootFallback?: boolean;
  /** Why a power cut during this upgrade could leave the device unable to boot. */
  readonly bootRisk?: string;
  /** True if the upgrade trial has undone these changes, so the device has its earlier packages again. */
  readonly undone?: boolean;
  /** Settings that the device has undone, and that fail no upgrade because `apt-mark` holds the package. */
  readonly heldSettings?: {
    /** The version that was undone. */
    readonly version: string;
    /** Whether other devices may still get that version from the repository. A canary then stops its task. */
    readonly offered: boolean;
  };
};

const outputLine = text({ what: "a line", maxChars: POST_MORTEM_LINE_MAX_CHARS, minChars: 0 });
/** Decodes a failed command's report, without the overall size limit. */
const commandReportShape: Decoder<CommandReport> = object({
  command: text({ what: "a command", maxChars: COMMAND_NAME_MAX_CHARS }),
  exitCode: optional(integer(0, 255)),
  signal: optional(shortText),
  timedOut: optional(flag),
  durationMs: optional(integer(0)),
  lastLines: optional(list(outputLine, POST_MORTEM_LINES_MAX)),
});
/** The report of a failed command. */
export type CommandReport = {
  /** The command with its verb, such as `apt-get update`. */
  readonly command: string;
  /** The code with which it exited. */
  readonly exitCode?: number;
  /** The signal that killed it. */
  readonly signal?: string;
  /** Whether it was killed for exceeding its timeout. */
  readonly timedOut?: boolean;
  /** How long it ran. */
  readonly durationMs?: number;
  /** Last lines of output, oldest first. */
  readonly lastLines?: string[];
};

/** Decodes a failed command's report; at most 8 KiB as JSON. */
export const commandReport: Decoder<CommandReport> = boundedJson(commandReportShape, COMMAND_REPORT_MAX_BYTES);

/** Decodes one timestamped phase change. */
export const systemUpgradeTransition: Decoder<SystemUpgradeTransition> = object({
  phase: oneOf(SYSTEM_UPGRADE_PHASES),
  at: instant,
  code: optional(reason),
});
/** One timestamped phase change. */
export type SystemUpgradeTransition = {
  /** The phase that began. */
  readonly phase: SystemUpgradePhase;
  /** When it began. */
  readonly at: string;
  /** Why it began. */
  readonly code?: string;
};

/** Decodes the agent's record of the first heartbeat that the broker acknowledged after a successful upgrade. */
const firstHeartbeat: Decoder<FirstHeartbeat> = object({
  sequence: integer(1),
  bootId: shortText,
  at: instant,
});
/** The agent's record of the first heartbeat after success. */
export type FirstHeartbeat = {
  /** The heartbeat's sequence number. */
  readonly sequence: number;
  /** The heartbeat's boot. */
  readonly bootId: string;
  /** The heartbeat's time by the device's clock, for information only. The operator uses the broker's receive time. */
  readonly at: string;
};

/**
 * Decodes the status of a system upgrade. The updater owns everything except `firstHeartbeat`. The agent creates a
 * status only for an upgrade that never reached the updater.
 */
export const systemUpgradeStatus: Decoder<SystemUpgradeStatus> = object({
  schema: integer(1),
  attemptId: uuid,
  runId: uuid,
  deviceId,
  attemptDigest: optional(sha256Hex),
  operation: optional(shortText),
  phase: oneOf(SYSTEM_UPGRADE_PHASES),
  reason: optional(reason),
  failureClass: optional(oneOfOr(FAILURE_CLASSES, "internal")),
  detail: optional(detail),
  error: optional(detail),
  startedAt: instant,
  updatedAt: instant,
  completedAt: optional(instant),
  transitions: list(systemUpgradeTransition, TRANSITIONS_MAX),
  summary: optional(systemUpgradeSummary),
  failedCommand: optional(commandReport),
  journalUnit: optional(shortText),
  firstHeartbeat: optional(firstHeartbeat),
});
/** The status of a system upgrade. */
export type SystemUpgradeStatus = {
  readonly schema: number;
  /** The attempt's id. */
  readonly attemptId: string;
  /** The task's UID. */
  readonly runId: string;
  /** The device that wrote it. */
  readonly deviceId: string;
  /** Digest of the attempt's canonical JSON; absent when the intent could not be read as JSON. */
  readonly attemptDigest?: string;
  /** The attempt's operation. */
  readonly operation?: string;
  /** The current phase. */
  readonly phase: SystemUpgradePhase;
  /** Why it is in that phase. */
  readonly reason?: string;
  /** Set on a failure. If you do not know the reason, act on its class. */
  readonly failureClass?: FailureClass;
  /** What it waits for. */
  readonly detail?: string;
  /** The first cause of a failure. */
  readonly error?: string;
  /** When the attempt began. */
  readonly startedAt: string;
  /** When the status last changed. */
  readonly updatedAt: string;
  /** When it ended. */
  readonly completedAt?: string;
  /** The phases so far, oldest first. */
  readonly transitions: SystemUpgradeTransition[];
  /** The changes so far. */
  readonly summary?: SystemUpgradeSummary;
  /** The command that failed, in at most 8,192 bytes as JSON. */
  readonly failedCommand?: CommandReport;
  /** The systemd unit whose journal has the details. */
  readonly journalUnit?: string;
  /**
   * The first heartbeat that the broker acknowledged after a success, or after a failure that leaves a whole
   * system: `SourcesSkipped`, `SettingsNotInstalled`, `SettingsUndecided`, `PackagesUndecided`, `PackagesRejected` or
   * `PackagesHeldBack`.
   */
  readonly firstHeartbeat?: FirstHeartbeat;
};
