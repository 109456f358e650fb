/**
 * Defines a finding: a problem that `fleetctl status` reports because it needs a person. Also builds the text that
 * several kinds of findings share. Some text comes from devices, so the renderer must escape it.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { ShellCommand } from "../../lib/shell_command.ts";
import { timedState } from "../devices/health/device_state.ts";
import { hasDeviceHoldCondition, isSilent } from "../devices/health/health.ts";
import { counted } from "../display/format.ts";
import type { Hint, SuggestedAction } from "../display/suggestions.ts";
import type { Standing, Tally } from "../rollout/tally.ts";

/**
 * All finding codes, in the order in which a report lists them. Problems whose harm can still be stopped come first.
 * Users' scripts depend on the codes' spelling.
 */
export const FINDING_CODES = [
  "WrongStore",
  "StoreLost",
  "RestoreHold",
  "ServerWentBack",
  "ServerDiskFull",
  "ServerCertificateExpires",
  "ServerCertificateRejected",
  "ReplicaBehind",
  "ReplicaOffline",
  "OperatorStandingBy",
  "OperatorDown",
  "CalloutDown",
  "RemovalPending",
  "ReleaseDying",
  "DeploymentDying",
  "ReleaseFailing",
  "RebootsOverdue",
  "DevicesQuarantined",
  "DeploymentFailing",
  "RevocationPending",
  "DevicesForgotten",
  "DevicesSilent",
  "SiteSilent",
  "SiteDown",
  "DevicesDown",
  "BucketFull",
  "CredentialsExpire",
  "ReleaseHeld",
  "DeploymentHeld",
  "DeploymentRolledBack",
  "RunFailing",
  "RunFailed",
  "RunBlocked",
  "CanaryUnavailable",
  "RunLeftOut",
  "CanarySettingsUndone",
  "CanaryPackagesUndone",
  "DisksFull",
  "AgentsNotReady",
  "UpdatersUnreachable",
  "AgentsRestarting",
  "AgentsBlocked",
  "ClocksWrong",
  "UpgradesStalled",
  "RegistryLimits",
  "DeploymentStuck",
  "WindowProblem",
  "UpdaterPackageFailed",
  "SettingsUndone",
  "SettingsNotApplied",
  "PackagesUndone",
  "UpgradeTrialUnavailable",
  "AgentsDamaged",
  "DisksNearlyFull",
  "MemoryLow",
  "DevicesHot",
  "ReleaseStuck",
  "ReleasePaused",
  "DeploymentPaused",
  "SecretProblem",
  "RerunFailed",
  "EditsSaved",
  "ContainerKilled",
  "ShutdownCutsStops",
  "ImagesDiffer",
  "DevicesIneligible",
  "Conflict",
  "NotAccepted",
  "ScheduleStopped",
  "ScheduleLate",
  "TickSkipped",
  "DevicesUnpatched",
  "SharedId",
  "GroupsUnknown",
  "Unreadable",
  "ReportsUnreadable",
  "UnknownState",
  "NoTargets",
  "JoinsRefused",
  "DevicesWaiting",
  "TokensUnconfirmed",
  "AccessSuspended",
  "ApiTokenExpired",
  "ApiTokenExpires",
  "DevicesNeverSeen",
  "DevicesUngrouped",
  "LoginInClear",
  "DevicesOutdated",
  "BucketsUnavailable",
  "BackupOld",
  "HeartbeatsInMemory",
] as const;
export type FindingCode = (typeof FINDING_CODES)[number];

export interface Finding {
  readonly code: FindingCode;
  /** Whether the problem is worth waking someone. */
  readonly urgent: boolean;
  /** What the problem concerns: `fleet`, or a kind and a name, such as `release/agent` or `site/harbour`. */
  readonly subject: string;
  readonly what: string;
  /** The cause and the evidence, one line each. */
  readonly why: readonly string[];
  /**
   * When the problem began. The time comes from a stored document, so it does not depend on when someone looks.
   * Undefined if no document records it.
   */
  readonly since: string | undefined;
  /** What happens if nobody acts. */
  readonly next: string;
  /**
   * The first command that the user should run. Set it with {@link suggest}, so that the dashboard can offer an
   * equivalent button or link where it has one.
   */
  readonly command: ShellCommand;
  /** The dashboard buttons and links that are equivalent to the shell commands in this finding's text. */
  readonly actions?: readonly SuggestedAction[];
}

/**
 * Builds the fields that suggest a fix: the shell `command`, and the equivalent dashboard button or link if there is
 * one.
 */
export function suggest(first: SuggestedAction | ShellCommand): Required<Pick<Finding, "actions" | "command">> {
  return typeof first === "string" ? { actions: [], command: first } : { actions: [first], command: first.command };
}

/**
 * Builds a finding's suggested `command`, and its `next` text, which says what happens if nobody acts. Also adds the
 * dashboard buttons for that command and for any commands in the text.
 */
export function suggestWithNext(
  first: SuggestedAction | ShellCommand,
  next: Hint,
): Pick<Finding, "next" | "actions" | "command"> {
  const { actions, command } = suggest(first);
  const others = next.actions.filter((action) => action.command !== command);
  return { next: next.text, actions: [...actions, ...others], command };
}

/** Formats a time in RFC 3339. Returns undefined for zero, which stands for an unknown time. */
export function instantOf(atMs: number | undefined): string | undefined {
  return atMs ? new Date(atMs).toISOString() : undefined;
}

/** The maximum number of failure reasons that a finding lists. The command that it suggests shows the rest. */
export const REASONS_SHOWN_MAX = 3;

/** Describes what the failed devices have in common, and lists the most frequent reasons for their failures. */
export function failureLines(tally: Tally | undefined, fallback: string | undefined): string[] {
  if (!tally?.failed.size) return fallback === undefined ? [] : [fallback];
  const lines = tally.reasons().slice(0, REASONS_SHOWN_MAX).map((failure) => {
    const { deviceId, devices, reason } = failure;
    // These errors have their cause or cure after a long name or URL, so the shortened error would lack it.
    const needsWholeError = reason === "ImageUnavailable" || reason === "SettingsNotInstalled";
    const error = needsWholeError ? tally.exampleOf(failure)?.error : failure.error;
    const where = devices === 1 ? deviceId : `${devices} devices, such as ${deviceId}`;
    // A task run's error message already starts with the reason. Strip that, so that the reason is not printed twice.
    const cause = error?.startsWith(`${reason}: `) ? error.slice(reason.length + 2) : error;
    return `${reason} on ${where}${cause && cause !== reason ? `: ${cause}` : ""}`;
  });
  return [...traitLines(tally, "succeeded"), ...lines];
}

/**
 * Says what the silent devices have in common, if anything.
 *
 * @param silence A tally that counts silent devices as "failed", and online devices as "succeeded"
 */
export function silenceLines(silence: Tally): string[] {
  return traitLines(silence, "are online");
}

/**
 * Classifies a silent device as "failed" and an online device as "succeeded". That way, the code that finds what failed
 * devices have in common works for silent devices too.
 */
export function silenceStanding(device: Device): Standing {
  const { spec, status } = device;
  // A device that a user has put on hold counts as neither silent nor online, because it might be switched off on
  // purpose.
  if (status === undefined || spec.retired !== undefined || hasDeviceHoldCondition(device)) return {};
  if (timedState(device).excuse !== undefined) return {};
  if (isSilent(status)) return { device, outcome: { kind: "failed", atMs: 0 } };
  return status.liveness === "Online" ? { device, outcome: { kind: "succeeded", atMs: 0 } } : {};
}

/**
 * Names the trait that sets the failed devices apart, if there is one.
 *
 * @param others Describes the other devices, in words that complete "of the 40 that …"
 */
function traitLines(tally: Tally, others: string): string[] {
  const { failed, succeeded } = tally;
  const common = tally.commonTrait();
  if (common === undefined) return [];
  const share = common.failed === failed.size ? `All ${failed.size}` : `${common.failed} of ${failed.size}`;
  const left = common.unfinished === 0 ? "" : `; ${counted(common.unfinished, "such device")} still to go`;
  return [`${share} have ${common.trait}, against ${common.succeeded} of the ${succeeded.size} that ${others}${left}`];
}

/** Whether most of the failed devices could not download the change, as when an artifact host or a registry is down. */
export function areDownloadsFailing(tally: Tally | undefined): boolean {
  return haveMostFailedWith(tally, (reason) => reason.startsWith("Fetch") || reason === "ImageUnavailable");
}

export function haveMostFailedWith(tally: Tally | undefined, isMeant: (reason: string) => boolean): boolean {
  const reasons = tally?.reasons().filter(({ reason }) => isMeant(reason)) ?? [];
  return 2 * reasons.reduce((sum, { devices }) => sum + devices, 0) > (tally?.failed.size ?? 0);
}
