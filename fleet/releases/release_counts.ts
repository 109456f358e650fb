/**
 * Counts each agent release's devices by state, such as upgrading or failed. The operator, fleetctl and the dashboard
 * all count by these rules.
 *
 * @module
 */
import type { AgentReleaseStatus } from "../../contracts/releases/agent_release.ts";
import type { Device, DeviceStatus, EarlierFailure } from "../../contracts/membership/device_resource.ts";
import { UPDATER_VERSIONS_MAX } from "../../contracts/core/limits.ts";
import { type Outcome, type Standing, Tally } from "../rollout/tally.ts";
import { sameJson } from "../resources/same_json.ts";
import { DESIRED_REASONS, type DesiredReason } from "./attempt.ts";

/**
 * The maximum number of downloaded bytes counted per device, so that a false report cannot overflow a release's total.
 */
export const DOWNLOAD_COUNTED_MAX_BYTES = 4_096 * 1_024 * 1_024;

/**
 * The states that a release can have on a device that it targets. Each device is in exactly one. A release's status has
 * a count for every state except `pending`.
 */
export const TARGET_STATES = [
  "current",
  "upgrading",
  "failed",
  "rolledBack",
  "quarantined",
  "lost",
  "ineligible",
  "pending",
] as const;
/** The state under which a release counts one of its devices, such as `current` or `failed`. */
export type TargetState = (typeof TARGET_STATES)[number];

const STATE_OF_REASON: Readonly<Record<DesiredReason, TargetState>> = {
  NoGroups: "pending",
  NoRelease: "pending",
  Conflict: "pending",
  ReleaseUnreadable: "pending",
  Quarantined: "quarantined",
  SharedId: "pending",
  UpToDate: "current",
  Pending: "pending",
  Upgrading: "upgrading",
  Failed: "failed",
  RolledBack: "rolledBack",
  TooManyFailures: "failed",
  NoDeviceInfo: "pending",
  SourceForm: "ineligible",
  NoArtifact: "ineligible",
  UpdaterUnavailable: "ineligible",
  UpdaterTooOld: "ineligible",
  ReleaseTooOld: "ineligible",
  Paused: "pending",
  OnHold: "pending",
  Retired: "pending",
  WaitingForCanaries: "pending",
  WaitingForWave: "pending",
  ReleaseHeld: "pending",
  Queued: "pending",
};

type TargetFacts = Pick<DeviceStatus, "desiredRelease" | "desiredReason" | "quarantined" | "liveness">;

/**
 * The state that a device is counted in, or undefined if it has no release. The state depends only on the device's
 * status. So all operator processes get the same counts, and fleetctl can list exactly the devices that were counted.
 */
export function targetState(status: TargetFacts): TargetState | undefined {
  if (status.desiredRelease === undefined) return undefined;
  if (status.quarantined) return "quarantined";
  if (status.liveness === "Lost") return "lost";
  const reason = DESIRED_REASONS.find((known) => known === status.desiredReason);
  // A newer operator can write a reason that this code does not know. The device is still a target, so count it as
  // pending.
  return reason === undefined ? "pending" : STATE_OF_REASON[reason];
}

/**
 * Returns the upgrade attempt that explains why a device is failing. That is its latest attempt, unless an earlier
 * failure still blocks the device.
 */
export function failureOf(
  status: DeviceStatus,
): Pick<EarlierFailure, "releaseName" | "reason" | "error" | "updatedAt"> | undefined {
  return status.earlierFailures?.find(({ blocking }) => blocking) ?? status.upgrade;
}

/** How many devices a release targets, in total and in each state. */
export type TargetCounts = Readonly<Record<TargetState, number>> & { readonly targets: number };

export type UpdaterCounts = Pick<AgentReleaseStatus, "updaters" | "updaterTooOld">;

/** Whether only a newer updater would make the device eligible for its release. */
export function needsNewerUpdater(status: TargetFacts): boolean {
  return status.desiredReason === "UpdaterTooOld" && targetState(status) === "ineligible";
}

/** The states in which a release has gone wrong on a device. */
export const FAILING_STATES: ReadonlySet<TargetState> = new Set(["failed", "rolledBack", "quarantined", "lost"]);

/** Says whether the release that a device should run has succeeded or failed there. Undefined if neither. */
export function releaseOutcome(status: DeviceStatus): Outcome | undefined {
  const { agentVersion, desiredReason, livenessSince, upgrade } = status;
  const state = targetState(status);
  if (state === "current") {
    const wasUpgraded = upgrade?.phase === "complete" && upgrade.targetVersion === agentVersion;
    return { kind: "succeeded", atMs: wasUpgraded ? Date.parse(upgrade.updatedAt) : 0 };
  }
  if (state === undefined || !FAILING_STATES.has(state)) return undefined;
  const { error, reason, updatedAt } = failureOf(status) ?? {};
  if (state === "lost") return { kind: "failed", atMs: Date.parse(livenessSince), reason: "Lost", error };
  const atMs = updatedAt === undefined ? 0 : Date.parse(updatedAt);
  return { kind: "failed", atMs, reason: desiredReason === "TooManyFailures" ? desiredReason : reason, error };
}

export type ReleaseCount =
  | TargetState
  | "targets"
  /** Pending targets that could start now: they are online and not on hold. */
  | "due"
  /** Pending targets that are not online. */
  | "pendingSilent"
  /** Targets that are ineligible only because their updater is not answering, for example just after a boot. */
  | "awaitingUpdater"
  | "updaterTooOld"
  /** Targets that are ineligible because the release's agent cannot read their deployments. */
  | "releaseTooOld"
  | `updater ${string}`
  /**
   * The bytes that targets downloaded for one version, as in `downloaded 1.4.0`. Only a device's latest upgrade attempt
   * counts, and only if it was for this release.
   */
  | `downloaded ${string}`
  /** Devices for which this release shares the highest priority with another. They do not count as targets. */
  | "ties";

/**
 * Returns what one device contributes to a release's counts. A device contributes if it is a target, or if this release
 * and another share the highest priority for it. Otherwise the result is undefined.
 */
export function releaseStanding(device: Device | undefined, release: string): Standing<ReleaseCount> | undefined {
  if (device?.status === undefined) return undefined;
  const { spec, status, status: { desiredReason, liveness, updaterVersion, upgrade } } = device;
  const state = status.desiredRelease === release ? targetState(status) : undefined;
  if (state === undefined) return status.tiedReleases?.includes(release) ? { counts: { ties: 1 } } : undefined;
  const counts: Partial<Record<ReleaseCount, number>> = { targets: 1, [state]: 1 };
  if (updaterVersion !== undefined) counts[`updater ${updaterVersion}`] = 1;
  if (needsNewerUpdater(status)) counts.updaterTooOld = 1;
  if (state === "ineligible" && desiredReason === "ReleaseTooOld") counts.releaseTooOld = 1;
  if (upgrade?.releaseName === release && upgrade.downloadedBytes) {
    counts[`downloaded ${upgrade.targetVersion}`] = Math.min(upgrade.downloadedBytes, DOWNLOAD_COUNTED_MAX_BYTES);
  }
  // A retired device's status still names the release until the operator clears it. Meanwhile, the rollout must not
  // wait for that device, or record an outcome for it.
  if (spec.retired !== undefined) return { counts };
  if (state === "pending" && liveness !== "Online") counts.pendingSilent = 1;
  else if (state === "pending" && desiredReason !== "OnHold") counts.due = 1;
  if (state === "ineligible" && desiredReason === "UpdaterUnavailable") counts.awaitingUpdater = 1;
  return state === "ineligible" ? { counts } : { counts, device, outcome: releaseOutcome(status) };
}

/** Keeps separate device counts for each release, and drops them once the release has no devices. */
class Tallies<Count extends string = never> {
  readonly #tallies = new Map<string, Tally<Count>>();

  get keys(): string[] {
    return [...this.#tallies.keys()];
  }

  of(key: string): Tally<Count> {
    return this.#tallies.get(key) ?? new Tally();
  }

  /**
   * Updates the counts under `key` for one device: subtracts `before`, and adds `after`. `before` is undefined if the
   * device was not counted so far, and `after` is undefined if it no longer counts.
   *
   * @returns whether a count or a failure has changed
   */
  move(
    key: string,
    deviceId: string,
    before: Standing<Count> | undefined,
    after: Standing<Count> | undefined,
  ): boolean {
    const tally = this.of(key);
    if (before !== undefined) tally.add(deviceId, before, -1);
    if (after !== undefined) tally.add(deviceId, after, 1);
    if (tally.size === 0) this.#tallies.delete(key);
    else this.#tallies.set(key, tally);
    const failure = ({ outcome }: Standing<Count> = {}) => outcome?.kind === "failed" ? outcome : undefined;
    return !sameJson(before?.counts, after?.counts) || !sameJson(failure(before), failure(after));
  }
}

/** Keeps the device counts of all agent releases up to date. */
export class ReleaseCounts {
  /**
   * The quarantined devices, keyed by the name of the release that caused the quarantine. That release might no longer
   * exist. The key is "" if no release was the cause.
   */
  readonly quarantines = new Tallies();
  readonly #tallies = new Tallies<ReleaseCount>();
  /** Each device as it was last counted. When a device changes, its old state is subtracted from the counts. */
  readonly #devices = new Map<string, Device>();

  /**
   * Updates the counts after a device has changed. `after` is undefined if the device was deleted.
   *
   * @returns the releases whose counts changed
   */
  set(id: string, after: Device | undefined): string[] {
    const before = this.#devices.get(id);
    if (after === undefined) this.#devices.delete(id);
    else this.#devices.set(id, after);
    const [was, is] = [quarantineOf(before), quarantineOf(after)];
    if (was !== undefined) this.quarantines.move(was.cause, id, was, undefined);
    if (is !== undefined) this.quarantines.move(is.cause, id, undefined, is);
    const releases = [before, after].flatMap((device) =>
      device?.status?.desiredRelease ?? device?.status?.tiedReleases ?? []
    );
    return [...new Set(releases)].filter((name) =>
      this.#tallies.move(name, id, releaseStanding(before, name), releaseStanding(after, name))
    );
  }

  get devices(): Iterable<Device> {
    return this.#devices.values();
  }

  of(release: string): Tally<ReleaseCount> {
    return this.#tallies.of(release);
  }

  countsOf(release: string): TargetCounts {
    const tally = this.of(release);
    const names = [...TARGET_STATES, "targets"] as const;
    return Object.fromEntries(names.map((name) => [name, tally.count(name)])) as TargetCounts;
  }

  updatersOf(release: string): UpdaterCounts {
    const tally = this.of(release);
    const updaterTooOld = tally.count("updaterTooOld");
    const updaters = [...tally.counts].filter(([name]) => name.startsWith("updater "))
      .map(([name, devices]) => ({ version: name.slice("updater ".length), devices }))
      .sort((a, b) => b.devices - a.devices || (a.version < b.version ? -1 : 1))
      .slice(0, UPDATER_VERSIONS_MAX);
    return { ...updaters.length > 0 && { updaters }, ...updaterTooOld > 0 && { updaterTooOld } };
  }
}

function quarantineOf(device: Device | undefined): (Standing & { readonly cause: string }) | undefined {
  const { quarantined, upgrade } = device?.status ?? {};
  if (!quarantined || upgrade === undefined || device?.spec.retired !== undefined) return undefined;
  return { cause: upgrade.releaseName ?? "", outcome: { kind: "failed", atMs: Date.parse(upgrade.updatedAt) } };
}
