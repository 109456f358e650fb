/**
 * The rollout of a release or a deployment: the record that operators share, and its summary in the resource's status.
 *
 * The record is private to the operators, and a client reads `status.rollout` instead. A release's record is in
 * `release-rollout` under the release's name. Every other key of that bucket begins with `_`, which no name does. Those
 * keys share the bucket because a new bucket would need new permissions in every login that lists buckets.
 *
 * The record lists devices by id, so its size is what limits the canaries, `maxInFlight` and a wave. That is why the
 * last wave admits all devices, which needs no list.
 *
 * @module
 */
import { type Decoder, flag, integer, list, object, oneOf, optional } from "../core/codec.ts";
import { detail, deviceId, instant, reason, sha256Hex, shortText, uuid } from "../core/formats.ts";
import {
  DEPLOYMENT_CONTAINERS_MAX,
  IN_FLIGHT_MAX,
  ROLLOUT_CANARIES_MAX,
  ROLLOUT_IDENTITIES_MAX,
} from "../core/limits.ts";
import { described } from "../core/schema.ts";
import { containerName } from "../containers/container_formats.ts";
import { secretVersion } from "../containers/secrets.ts";
import { type ValueChange, valueChange } from "./value_change.ts";
import { COHORTS_MAX, CRASHES_MAX, FIRST_WAVE_SIZE, WAVE_SIZE_MAX } from "./wave_limits.ts";

/** Newest schema version of {@link rolloutRecord}. */
export const ROLLOUT_SCHEMA = 1;

/**
 * The reasons for which a rollout is held, so that no more devices start the change. If several canaries have a
 * problem, the first reason in this list wins.
 */
export const HOLD_REASONS = [
  "CanaryFailed",
  "CanaryRestarted",
  "CanaryIncapable",
  "CanaryWithdrawn",
  "CanarySilent",
  "CanaryDeferred",
  "NoCanaryOnline",
  "DevicesSilent",
  "DevicesRestarting",
  "BrakeApplied",
  "WaveFailed",
  "WaveStuck",
] as const;
/** One of {@link HOLD_REASONS}. */
export type HoldReason = (typeof HOLD_REASONS)[number];

const rolloutHold = object({
  id: described("Copy it to spec.acknowledgedHold to let the release proceed.", shortText),
  reason: described("The reason of the Held condition.", reason),
  device: described("The first device with this problem.", optional(deviceId)),
  message: described("What happened.", detail),
  urgentUntil: described("From when the hold can wait. Absent while its devices are harmed.", optional(instant)),
});
/** Why a release or deployment is held. */
export type RolloutHold = {
  readonly id: string;
  readonly reason: string;
  readonly device?: string;
  readonly message: string;
  readonly urgentUntil?: string;
};

const shared = {
  phase: described(
    "From Observing on, the version is stable; once Succeeded, for good. Earlier operators did not record it.",
    optional(oneOf(["Starting", "Canaries", "Waves", "Observing", "Succeeded"])),
  ),
  identity: described("Digest of version, revision and artifact digests. A new one starts a new rollout.", sha256Hex),
  rule: described(
    "AllAtOnce means that there are no canaries; waves still apply. Unguarded means that an operator without rollouts began it.",
    oneOf(["Undecided", "CanariesFirst", "AllAtOnce", "Unguarded"]),
  ),
  startedAt: described("When the operator first saw this identity.", instant),
  openedAt: described("Since when devices other than canaries may upgrade.", optional(instant)),
  canaries: described("How many canaries were chosen.", integer(0)),
  canariesPassed: described("Canaries that have run the version for the whole soak.", integer(0)),
  hold: described("Why no new upgrade starts, if the release is held.", optional(rolloutHold)),
  dying: described("Devices that fell silent or keep restarting since they applied the change.", optional(integer(0))),
  soaking: described("Devices of a first wave that have yet to pass the soak.", optional(integer(0))),
};

const waveStatus = object({
  cohort: described("An architecture, and for a release a build type.", shortText),
  number: described("Which wave these devices are in, from 1.", integer(1)),
  size: described("How many may have the change, earlier waves included. Absent once all may.", optional(integer(1))),
  started: described("How many devices of the wave have started the change.", optional(integer(0))),
  soaking: described("How many run it, and have yet to pass the soak.", optional(integer(0))),
  succeeded: described("How many have succeeded.", optional(integer(0))),
});
/** The wave that the devices of one architecture and build type are in. */
export type WaveStatus = {
  readonly cohort: string;
  readonly number: number;
  readonly size?: number;
  readonly started?: number;
  readonly soaking?: number;
  readonly succeeded?: number;
};

/** The things that a rollout can be waiting for while it stands still, in the order in which a status lists them. */
export const AWAITED_REASONS = [
  "CanariesAway",
  "CanariesOffInWindow",
  "FirstHealthCheck",
  "Soak",
  "NextWave",
  "Window",
  "OnHold",
  "Deferring",
  "OffAsUsual",
  "Offline",
] as const;
export type AwaitedReason = (typeof AWAITED_REASONS)[number];
/** How many workloads of earlier rollouts a deployment's record lists. */
export const EARLIER_CONTENTS_MAX = 32;
/** How many devices a rollout's status names for each thing that the rollout is waiting for. */
export const AWAITED_NAMES_MAX = 3;
/** Maximum length of a status's `waitingFor`. It leaves room for the reasons of a newer operator. */
const AWAITED_MAX = 16;

const awaited = object({
  reason: described(`One of ${AWAITED_REASONS.join(", ")}.`, reason),
  devices: described("How many devices it applies to.", optional(integer(1))),
  names: described("The names of the first few.", optional(list(deviceId, AWAITED_NAMES_MAX))),
  until: described("When the soak or pause ends, the window opens, or a device is due back.", optional(instant)),
});
export type Awaited = NonNullable<RolloutStatus["waitingFor"]>[number];

/** Decodes `status.rollout` of a release or deployment. Its size does not depend on the fleet's. */
export const rolloutStatus: Decoder<RolloutStatus> = object({
  ...shared,
  waves: described("Absent if an operator without waves opened the rollout.", optional(list(waveStatus, COHORTS_MAX))),
  waitingFor: described("What it waits for, while no device is at work.", optional(list(awaited, AWAITED_MAX))),
});
/** The summary of a rollout in the status of a release or deployment. */
export type RolloutStatus = {
  readonly phase?: "Starting" | "Canaries" | "Waves" | "Observing" | "Succeeded";
  readonly identity: string;
  readonly rule: "Undecided" | "CanariesFirst" | "AllAtOnce" | "Unguarded";
  readonly startedAt: string;
  readonly openedAt?: string;
  readonly canaries: number;
  readonly canariesPassed: number;
  readonly hold?: RolloutHold;
  readonly dying?: number;
  readonly soaking?: number;
  readonly waves?: WaveStatus[];
  readonly waitingFor?: {
    readonly reason: string;
    readonly devices?: number;
    readonly names?: string[];
    readonly until?: string;
  }[];
};

const canary = object({
  id: deviceId,
  soak: optional(object({
    process: integer(0),
    since: instant,
    boot: optional(integer(Number.MIN_SAFE_INTEGER)),
    order: optional(shortText),
    pausedAt: optional(instant),
    reboots: optional(integer(1)),
    excusedExit: optional(integer(0)),
    awaited: optional(list(containerName, DEPLOYMENT_CONTAINERS_MAX)),
  })),
});
/** A device that gets a change first. */
export type Canary = {
  readonly id: string;
  /** The canary's soak: the process that was first seen running the version, and since when, by the broker's clock. */
  readonly soak?: {
    /**
     * Identifies the process that runs the version. A different process in the same `boot` means that it has restarted.
     */
    readonly process: number;
    readonly since: string;
    readonly boot?: number;
    /**
     * A value that changes with each deliberate restart, such as a retry or a reboot task. The soak then starts over.
     */
    readonly order?: string;
    /** When the device was last heard from, while it is silent. */
    readonly pausedAt?: string;
    /** How often a reboot has made the canary's soak start over. */
    readonly reboots?: number;
    /** Identifies the last excused exit of a container that the soak has seen. Another one makes it start over. */
    readonly excusedExit?: number;
    /**
     * The containers that were starting again when the soak's time was up, and have not been seen up since. An empty
     * list means that the wait is over.
     */
    readonly awaited?: string[];
  };
};

const cohort = object({
  name: shortText,
  wave: integer(1),
  size: optional(integer(1, WAVE_SIZE_MAX)),
  offered: list(deviceId, WAVE_SIZE_MAX),
  started: list(deviceId, WAVE_SIZE_MAX),
  succeeded: list(deviceId, WAVE_SIZE_MAX),
  soaks: list(canary, FIRST_WAVE_SIZE),
  passedAt: optional(instant),
  hasSoaked: optional(flag),
  excused: optional(integer(0)),
  leaving: optional(list(deviceId, WAVE_SIZE_MAX)),
  displaced: optional(integer(0)),
});
/**
 * The state of a rollout for the devices of one architecture and build type. Each device in the current wave is in one
 * of four lists.
 */
export type Cohort = {
  readonly name: string;
  readonly wave: number;
  /** How many devices the wave may have. Absent once every device may start; the lists are then empty. */
  readonly size?: number;
  /** Devices that may start the change. Until they do, other devices can still replace them in the wave. */
  readonly offered: string[];
  /** Devices that have started the change, and have not succeeded so far. */
  readonly started: string[];
  readonly succeeded: string[];
  /** The devices of the first wave whose soak has begun. */
  readonly soaks: Canary[];
  /** When the current wave passed, unless it is the first wave. The next wave starts one soak period later. */
  readonly passedAt?: string;
  /**
   * Whether the cohort's canaries have completed their soak. With at most ten targets, the other devices then need no
   * soak.
   */
  readonly hasSoaked?: boolean;
  /** How many failed or silent devices a person has accepted with `proceed`. */
  readonly excused?: number;
  /**
   * Devices that were removed from the wave. Other devices can replace them once their orders to start the change have
   * been withdrawn.
   */
  readonly leaving?: string[];
  /** How often devices have been removed from the wave. */
  readonly displaced?: number;
};

const crash = object({ id: deviceId, at: instant, afterS: optional(integer(0)), lastAt: optional(instant) });

/**
 * Decodes a rollout's record in `release-rollout`. Operators change it by compare-and-set, and send a device a change
 * only if the record allows it.
 */
export const rolloutRecord: Decoder<RolloutRecord> = object({
  schema: integer(1, ROLLOUT_SCHEMA),
  releaseUid: uuid,
  ...shared,
  members: list(canary, ROLLOUT_CANARIES_MAX),
  inFlight: list(deviceId, IN_FLIGHT_MAX),
  cohorts: optional(list(cohort, COHORTS_MAX)),
  attempted: list(sha256Hex, ROLLOUT_IDENTITIES_MAX),
  proceededAt: optional(instant),
  doubtedAt: optional(instant),
  awaitsOverdue: optional(flag),
  content: optional(object({ name: shortText, since: optional(instant) })),
  earlier: optional(list(shortText, EARLIER_CONTENTS_MAX)),
  inheritedHold: optional(shortText),
  stableAt: optional(instant),
  crashes: optional(list(crash, CRASHES_MAX)),
  outageAt: optional(instant),
  round: optional(object({
    id: integer(1),
    since: integer(1),
    revision: integer(1),
    change: valueChange,
    versions: list(secretVersion, Infinity),
    earlier: list(secretVersion, Infinity),
  })),
});
/** The state of a rollout that operators share. */
export type RolloutRecord = {
  readonly schema: number;
  readonly phase?: "Starting" | "Canaries" | "Waves" | "Observing" | "Succeeded";
  readonly identity: string;
  readonly rule: "Undecided" | "CanariesFirst" | "AllAtOnce" | "Unguarded";
  readonly startedAt: string;
  readonly openedAt?: string;
  readonly canaries: number;
  readonly canariesPassed: number;
  readonly hold?: RolloutHold;
  readonly dying?: number;
  readonly soaking?: number;
  /** The UID of the release or deployment. */
  readonly releaseUid: string;
  /** The canaries that must pass. Empty once the rollout has opened to the other devices. */
  readonly members: Canary[];
  /** The devices that occupy one of the `maxInFlight` slots. */
  readonly inFlight: string[];
  /**
   * The waves of each architecture and build type. Absent if the rollout was opened by an earlier operator that had no
   * waves; it then stays open to all devices.
   */
  readonly cohorts?: Cohort[];
  /** Unused, and empty in a new record. An operator of 0.5.0 refuses a record without this field. */
  readonly attempted: string[];
  /**
   * When a person last acknowledged a hold of the rollout. Devices' attempts from before that time no longer count
   * against the rollout.
   */
  readonly proceededAt?: string;
  /**
   * Since when it has been unclear whether devices fell silent because of the change or of an outage. No device starts
   * the change while this field is set.
   */
  readonly doubtedAt?: string;
  /**
   * Set while so many devices are overdue with their first health check that their failure would apply the brake. No
   * further device starts the change meanwhile.
   */
  readonly awaitsOverdue?: boolean;
  /**
   * Names what is being rolled out, and says since when the devices' attempts count against it. A retry changes
   * neither.
   */
  readonly content?: { readonly name: string; readonly since?: string };
  /** The workloads of a deployment's earlier rollouts, newest first. A return to one of them is an undo. */
  readonly earlier?: string[];
  /** The id of a hold that this record has inherited from an earlier operator, which recorded no `phase`. */
  readonly inheritedHold?: string;
  /** When the rollout's observation period began. */
  readonly stableAt?: string;
  /**
   * The devices whose container crashes count against the change, until the observation ends. `afterS` is how many
   * seconds a device had run the change before it crashed, up to an hour. `lastAt` is when the device was last seen
   * crashing, to within five minutes.
   */
  readonly crashes?: { readonly id: string; readonly at: string; readonly afterS?: number; readonly lastAt?: string }[];
  /**
   * When devices were last seen crashing both with and without the change, to the minute. The field stays while they
   * may be recovering.
   */
  readonly outageAt?: string;
  /** The edit of secrets or labels that is being rolled out. Set only in the record of such a rollout. */
  readonly round?: {
    /**
     * When this rollout of secrets or labels (a round) began, in ms. The desired-state entries that are written for it
     * carry this number.
     */
    readonly id: number;
    /**
     * The `id` of the first rollout of secrets or labels after the last stable one. The values of that rollout and all
     * later ones are still unproven.
     */
    readonly since: number;
    /** The deployment's revision. A retry raises it, and so begins another rollout of the secrets and labels. */
    readonly revision: number;
    readonly change: ValueChange;
    /** The versions of the groups' secrets that are being rolled out. `earlier` has those that were stable before. */
    readonly versions: string[];
    readonly earlier: string[];
  };
};

/** Whether the rollout's version counts as stable: the rollout is in its final observation period, or has succeeded. */
export function isStable(record: Pick<RolloutRecord, "phase"> | undefined): boolean {
  return record?.phase === "Observing" || record?.phase === "Succeeded";
}
