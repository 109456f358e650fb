/**
 * Counts each release's targets by state. Counts are incremental, so a device's change costs the same in any fleet.
 *
 * @module
 */
import type { AgentReleaseStatus } from "../../contracts/agent_release.ts";
import type { DeviceStatus, EarlierFailure } from "../../contracts/device_resource.ts";
import { UPDATER_VERSIONS_MAX } from "../../contracts/limits.ts";
import { type LatestError, LatestErrors } from "../latest_errors.ts";
import { DESIRED_REASONS, type DesiredReason } from "./attempt.ts";

/** Most bytes that one device adds to its release's total, so that a false report cannot overflow it. */
export const DOWNLOAD_COUNTED_MAX_BYTES = 4_096 * 1_024 * 1_024;

/** States of a target; each target is in exactly one. `pending` has no count of its own in a release's status. */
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
/** One of {@link TARGET_STATES}. */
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
  Paused: "pending",
  OnHold: "pending",
  Retired: "pending",
  WaitingForCanaries: "pending",
  ReleaseHeld: "pending",
  Queued: "pending",
};

type TargetFacts = Pick<DeviceStatus, "desiredRelease" | "desiredReason" | "quarantined" | "liveness">;

/**
 * The state that a device is counted in, or undefined if it has no release. It depends on the status alone, so every
 * operator counts alike, and fleetctl lists exactly the devices behind a count.
 */
export function targetState(status: TargetFacts): TargetState | undefined {
  if (status.desiredRelease === undefined) return undefined;
  if (status.quarantined) return "quarantined";
  if (status.liveness === "Lost") return "lost";
  const reason = DESIRED_REASONS.find((known) => known === status.desiredReason);
  // A reason from a newer operator: the device is still a target.
  return reason === undefined ? "pending" : STATE_OF_REASON[reason];
}

/** The attempt that explains a failing device's state: its latest, unless it has tried something else since. */
export function failureOf(
  status: DeviceStatus,
): Pick<EarlierFailure, "releaseName" | "reason" | "error" | "updatedAt"> | undefined {
  return status.earlierFailures?.find(({ blocking }) => blocking) ?? status.upgrade;
}

/** Counts of one release. */
export type TargetCounts = Readonly<Record<TargetState, number>> & { readonly targets: number };

export type UpdaterCounts = Pick<AgentReleaseStatus, "updaters" | "updaterTooOld">;

/** Whether only a newer updater would make the device eligible for its release. */
export function needsNewerUpdater(status: TargetFacts): boolean {
  return status.desiredReason === "UpdaterTooOld" && targetState(status) === "ineligible";
}

/** What a device adds to its release. */
interface Contribution {
  readonly release: string | undefined;
  readonly state: TargetState | undefined;
  readonly isDue: boolean;
  readonly awaitsUpdater: boolean;
  readonly error: string | undefined;
  readonly at: string;
  readonly tied: readonly string[];
  readonly updater: string | undefined;
  readonly isUpdaterTooOld: boolean;
  readonly downloadedBytes: number;
}

interface Tally {
  readonly counts: Record<TargetState, number>;
  targets: number;
  /** Pending targets that are online and not on hold. */
  due: number;
  awaitingUpdater: number;
  /** Devices for which this release is tied. */
  ties: number;
  downloadedBytes: number;
  readonly errors: LatestErrors;
  /** Targets by updater version. */
  readonly updaters: Map<string, number>;
  updaterTooOld: number;
}

const NOTHING: readonly string[] = [];
/** The states in which a release has gone wrong on a device. */
export const FAILING_STATES: ReadonlySet<TargetState> = new Set(["failed", "rolledBack", "quarantined", "lost"]);

/** Counts of every release. */
export class ReleaseCounts {
  readonly #contributions = new Map<string, Contribution>();
  readonly #tallies = new Map<string, Tally>();

  /** Replaces a device's status; undefined removes it. @returns the releases whose counts changed */
  set(deviceId: string, status: DeviceStatus | undefined): string[] {
    const before = this.#contributions.get(deviceId);
    const after = status === undefined ? undefined : contributionOf(status);
    if (sameContribution(before, after)) return [];
    const changed = new Set<string>();
    if (before !== undefined) this.#count(deviceId, before, -1, changed);
    if (after === undefined) this.#contributions.delete(deviceId);
    else {
      this.#contributions.set(deviceId, after);
      this.#count(deviceId, after, 1, changed);
    }
    return [...changed];
  }

  countsOf(release: string): TargetCounts {
    const tally = this.#tallies.get(release);
    return tally === undefined ? { ...zeroes(), targets: 0 } : { ...tally.counts, targets: tally.targets };
  }

  updatersOf(release: string): UpdaterCounts {
    const { updaters: all = [], updaterTooOld = 0 } = this.#tallies.get(release) ?? {};
    const updaters = [...all].map(([version, devices]) => ({ version, devices }))
      .sort((a, b) => b.devices - a.devices || (a.version < b.version ? -1 : 1))
      .slice(0, UPDATER_VERSIONS_MAX);
    return { ...updaters.length > 0 && { updaters }, ...updaterTooOld > 0 && { updaterTooOld } };
  }

  /** Number of pending targets that are online and not on hold. */
  dueOf(release: string): number {
    return this.#tallies.get(release)?.due ?? 0;
  }

  /** Number of targets that are ineligible only until their updater answers, as just after a boot. */
  awaitingUpdaterOf(release: string): number {
    return this.#tallies.get(release)?.awaitingUpdater ?? 0;
  }

  /** Number of devices for which a release is tied with others. */
  tiesOf(release: string): number {
    return this.#tallies.get(release)?.ties ?? 0;
  }

  /** The total over the targets whose latest attempt was for this release. */
  downloadedBytesOf(release: string): number {
    return this.#tallies.get(release)?.downloadedBytes ?? 0;
  }

  latestErrorOf(release: string): LatestError | null {
    return this.#tallies.get(release)?.errors.latest ?? null;
  }

  #count(deviceId: string, contribution: Contribution, by: 1 | -1, changed: Set<string>): void {
    for (const name of contribution.tied) {
      this.#tally(name).ties += by;
      this.#settle(name, changed);
    }
    const { release, state, updater } = contribution;
    if (release === undefined || state === undefined) return;
    const tally = this.#tally(release);
    tally.targets += by;
    tally.downloadedBytes += by * contribution.downloadedBytes;
    tally.counts[state] += by;
    if (contribution.isDue) tally.due += by;
    if (contribution.awaitsUpdater) tally.awaitingUpdater += by;
    if (contribution.isUpdaterTooOld) tally.updaterTooOld += by;
    if (updater !== undefined) {
      tally.updaters.set(updater, (tally.updaters.get(updater) ?? 0) + by);
      if (tally.updaters.get(updater) === 0) tally.updaters.delete(updater);
    }
    tally.errors.set(deviceId, by < 0 ? undefined : contribution.error, contribution.at);
    this.#settle(release, changed);
  }

  #tally(release: string): Tally {
    let tally = this.#tallies.get(release);
    if (tally === undefined) {
      tally = {
        counts: zeroes(),
        targets: 0,
        due: 0,
        awaitingUpdater: 0,
        ties: 0,
        downloadedBytes: 0,
        errors: new LatestErrors(),
        updaters: new Map(),
        updaterTooOld: 0,
      };
      this.#tallies.set(release, tally);
    }
    return tally;
  }

  #settle(release: string, changed: Set<string>): void {
    changed.add(release);
    const tally = this.#tallies.get(release);
    if (tally !== undefined && tally.targets === 0 && tally.ties === 0) this.#tallies.delete(release);
  }
}

function zeroes(): Record<TargetState, number> {
  return Object.fromEntries(TARGET_STATES.map((state) => [state, 0])) as Record<TargetState, number>;
}

function contributionOf(status: DeviceStatus): Contribution {
  const state = targetState(status);
  const failing = state !== undefined && FAILING_STATES.has(state);
  const attempt = status.upgrade?.releaseName === status.desiredRelease ? status.upgrade : undefined;
  return {
    release: status.desiredRelease,
    state,
    isDue: state === "pending" && status.liveness === "Online" && status.desiredReason !== "OnHold",
    awaitsUpdater: state === "ineligible" && status.desiredReason === "UpdaterUnavailable",
    error: failing ? failureOf(status)?.error : undefined,
    at: failing ? failureOf(status)?.updatedAt ?? "" : "",
    tied: status.tiedReleases ?? NOTHING,
    updater: status.updaterVersion,
    isUpdaterTooOld: needsNewerUpdater(status),
    downloadedBytes: Math.min(attempt?.downloadedBytes ?? 0, DOWNLOAD_COUNTED_MAX_BYTES),
  };
}

function sameContribution(a: Contribution | undefined, b: Contribution | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return a.release === b.release && a.state === b.state && a.error === b.error && a.at === b.at &&
    a.updater === b.updater && a.isUpdaterTooOld === b.isUpdaterTooOld &&
    a.downloadedBytes === b.downloadedBytes && a.isDue === b.isDue && a.awaitsUpdater === b.awaitsUpdater &&
    a.tied.length === b.tied.length && a.tied.every((name, index) => name === b.tied[index]);
}
