/**
 * What the operator remembers of each device's plan, and what the index of rollouts makes of it.
 *
 * @module
 */
import type { EntryContent, ValueRound } from "../../contracts/deployment_rollout.ts";
import type { ValueChange } from "../../contracts/value_change.ts";
import type { Entrant } from "../rollout/gate.ts";
import type { IndexEntry } from "../rollout/rollout_index.ts";
import type { Silence } from "../rollout/survival_index.ts";
import { entryState, type ReportedState } from "./deployment_counts.ts";
import { hasAnswered, lifeOf, roundAttempt, type WorkloadView } from "./rollout.ts";

/** What the last plan of a device found about one deployment that is placed on it. */
export interface Turn extends Entrant, Silence {
  readonly name: string;
  /** See `attemptOf`. */
  readonly attempt: string;
  readonly isOnline: boolean;
  readonly isOnHold: boolean;
  /** Whether it waits for nothing but a slot. */
  readonly isQueued: boolean;
  /** See `goesFirst`. */
  readonly goesFirst?: boolean;
  /** Absent if the device has nothing to do with secrets or labels, and the deployment has had no round. */
  readonly latest?: LatestValues | undefined;
}

export interface LatestValues {
  /** Their digest. */
  readonly values: string | undefined;
  readonly round: ValueRound | undefined;
  /** What the devices of the rollout run, if only values change. */
  readonly content: string | undefined;
  /** What the device needs another round for. */
  readonly unstaged: ValueChange | undefined;
  /** See `secretProblemsOf`. */
  readonly problems: readonly string[];
}

/** Where a device's entry stands in the rollout that its turn was planned for. */
export function partIn({ attempt, latest }: Turn, entry: EntryContent | undefined): "waits" | "has" | "bystander" {
  if (entry?.attempt !== attempt || entry.values !== (latest ?? entry).values) return "waits";
  return latest?.content !== undefined && (entry.round ?? 0) < (latest.round?.since ?? 0) ? "bystander" : "has";
}

/** Failures that say more about the device, the network or the registry than about the workload. */
const BLAMELESS: ReadonlySet<string | undefined> = new Set([
  "ImageUnavailable",
  "NameTaken",
  "SecretMissing",
  "UnknownWorkload",
  "EntryUnreadable",
  "TooManyContainers",
  "PodmanDisabled",
  "NotGranted",
  "PackageMissing",
  "HardwareMissing",
  "LabelMissing",
]);

export function isToBlame({ phase, reason }: Pick<ReportedState, "phase" | "reason">): boolean {
  return phase === "failed" && !BLAMELESS.has(reason);
}

export function deploymentIndexEntry(
  turn: Turn,
  { entry, report }: Pick<WorkloadView, "entry" | "report">,
): IndexEntry {
  const { cohort, hasRunBefore, isOnHold, isOnline, isQueued, isUnfit, latest, name } = turn;
  const needsPlace = !hasRunBefore && !isUnfit;
  const attempt = latest?.round === undefined ? turn.attempt : roundAttempt(turn.attempt, latest.round);
  const part = partIn(turn, entry);
  const isIn = entry !== undefined && part === "has";
  const hasEnded = isIn && entryState(entry.generation, report, entry.values) !== "pending";
  const hasGoneWithWorkload = !isOnline && latest?.content === undefined && report?.generation === entry?.generation;
  const hasStarted = isIn && (hasAnswered(entry, report) || hasGoneWithWorkload);
  // A device that needs no place stays out of the line for one, which each step would have to search past it.
  const placeLine = isOnline ? (isUnfit ? "unfit" : "ready") : needsPlace ? "offline" : undefined;
  const waits = isOnline && isQueued ? "queued" : hasRunBefore ? undefined : placeLine;
  return {
    rollout: name,
    cohort,
    line: isOnHold || hasEnded || part === "bystander"
      ? undefined
      : !hasStarted
      ? waits
      : isOnline
      ? "underWay"
      : undefined,
    goesFirst: turn.goesFirst,
    life: lifeOf(turn, { entry, report }, isIn ? latest?.content : undefined),
    taken: hasStarted && needsPlace ? attempt : undefined,
    ended: hasEnded && report
      ? { identity: attempt, isToBlame: isToBlame(report), atMs: report.receivedAtMs }
      : undefined,
  };
}
