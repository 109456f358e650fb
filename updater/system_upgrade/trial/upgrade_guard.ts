/**
 * The port for the guard of system upgrades, and the parser of its files. The guard is a shell script that keeps the
 * system before an upgrade, checks the next boot, and returns to the kept system without any updater.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { TRIAL_OBSTACLES, TRIAL_TEXT_MAX_CHARS } from "../../../contracts/devices/upgrade_trial.ts";
import { printable } from "../../../lib/printable.ts";
import { type HoldDelay, holdDelayOf, recordFields } from "../guard_record.ts";
import type { Obstacle } from "../trial_port.ts";
import type { PackageVersion } from "../upgrade_plan.ts";

/**
 * What the guard says about the packages.
 *
 * - `accepted`: No system is kept, and nothing was undone.
 * - `installed`: A system is kept, and the trial begins at the next boot.
 * - `pending`: The guard is checking the new system, undoing it, or checking the old one for comparison.
 * - `undecided`: The packages were undone. Only the updater rejects versions, because that takes two tasks.
 */
const VERDICTS = ["accepted", "installed", "pending", "undecided"] as const;

export interface UpgradeRecord {
  readonly verdict: (typeof VERDICTS)[number];
  /** The attempt id of the last task that asked the guard to keep the system. */
  readonly task: string;
  /** The check that has failed. */
  readonly cause: string;
  /** Whether a check failed, and the old system then passed. */
  readonly isSuspect: boolean;
  /** Whether the trial lasts six times as long as usual. */
  readonly isLong: boolean;
  /** Set after a rollback whose old system has not passed its first boot, with the length of a usual trial. */
  readonly late?: { readonly usualSeconds: number };
  /** The boot in which the guard has last written the record. */
  readonly bootId?: string;
  readonly holdDelay?: HoldDelay;
  /** Why the guard could not keep the system, or could not return to it. */
  readonly obstacle?: Obstacle;
  /** The versions that were undone. Empty for any verdict but `undecided`. */
  readonly brought: readonly PackageVersion[];
}

/** When the agent has become ready in this boot. */
export interface AgentStart {
  readonly bootId: string;
  /** Counted from the start of systemd. */
  readonly readySeconds: number;
}

/** Whether the trial is turned on. With `default` it is on, although root has not asked for it. */
export type TrialSetting = "off" | "default" | "requested";

/** The guard of system upgrades. A call rejects only if its signal aborts, and can be repeated. */
export interface UpgradeGuard {
  readSetting(): Promise<TrialSetting>;
  /**
   * Whether the device is a Raspberry Pi. If dpkg changes its boot partition, the next {@link keep}, {@link finish} or
   * boot forgets the kept system, with the obstacle `BootPartitionChanged`.
   *
   * @throws {FleetError} `E_FS_*` if `/boot` cannot be read
   */
  isRaspberryPi(): Promise<boolean>;
  /** Reads the guard's record. Null if the guard has never run. */
  read(): Promise<UpgradeRecord | null>;
  /** Finds an obstacle that comes from how the device is built. Undefined if there is none, or the guard has failed. */
  findLastingObstacle(signal: AbortSignal): Promise<Obstacle | undefined>;
  /** Undefined until the agent has become ready in this boot, and if systemd cannot tell. */
  readAgentStart(signal: AbortSignal): Promise<AgentStart | undefined>;
  /**
   * Keeps the system, and overwrites the last verdict. A system that is kept already stays. The record then names this
   * task, and either says `installed` or has an obstacle.
   *
   * @returns what went wrong, if the guard itself has failed
   */
  keep(attemptId: string, signal: AbortSignal, isLong?: boolean): Promise<string | undefined>;
  /** Notes what has changed since {@link keep}. Forgets the kept system if no package but the settings has changed. */
  finish(signal: AbortSignal): Promise<void>;
  /** Forgets the kept system. */
  drop(signal: AbortSignal): Promise<void>;
}

export function isKept(record: UpgradeRecord | null): boolean {
  return record?.verdict === "installed" || record?.verdict === "pending";
}

/** Makes a text fit the trial's report. */
export function trialText(text: string): string {
  return bounded(printable(text.trim()), TRIAL_TEXT_MAX_CHARS) || "the guard names no cause";
}

/** Parses the guard's record. An unknown verdict counts as undecided, so that it cannot pass a canary. */
export function parseUpgradeRecord(text: string): UpgradeRecord {
  const fields = recordFields(text);
  const cause = trialText(fields.get("cause") ?? "");
  const obstacle = fields.get("obstacle");
  const reason = TRIAL_OBSTACLES.find((known) => known === obstacle) ?? "GuardFailed";
  const usualSeconds = /^\d{1,9}$/.exec(fields.get("usual_seconds") ?? "")?.[0];
  return defined({
    verdict: VERDICTS.find((verdict) => verdict === fields.get("verdict")) ?? "undecided",
    task: /^[\w-]{1,64}$/.exec(fields.get("task") ?? "")?.[0] ?? "unknown",
    cause,
    isSuspect: fields.get("is_suspect") === "yes",
    isLong: fields.get("is_long") === "yes",
    late: fields.get("is_late") === "yes" && usualSeconds ? { usualSeconds: Number(usualSeconds) } : undefined,
    bootId: fields.get("boot"),
    holdDelay: holdDelayOf(fields, cause),
    obstacle: obstacle ? { reason, detail: cause } : undefined,
    brought: [],
  });
}

/** A line `NAME ARCHITECTURE VERSION`. It admits no character that apt would read as a pattern in a pin. */
const BROUGHT_LINE = /^([a-z0-9][a-z0-9+.-]{0,127}) \S+ ([A-Za-z0-9.+~:-]{1,128})$/gm;

/** Parses the guard's list of versions. A version that is installed for several architectures counts once. */
export function parseBrought(text: string): PackageVersion[] {
  const versions = new Map<string, PackageVersion>();
  for (const [, name = "", version = ""] of text.matchAll(BROUGHT_LINE)) {
    versions.set(`${name} ${version}`, { name, version });
  }
  return [...versions.values()];
}
