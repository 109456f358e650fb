/**
 * Finds two machines that answer as one device, such as a card and its copy. Their heartbeats alternate: each continues the count
 * of the last but one and not of the last. A machine that restarts its agent, or itself, begins a new count and stays with it.
 *
 * @module
 */
import { SHARED_ID_ALTERNATIONS } from "../../contracts/limits.ts";

/** Where a heartbeat stands in the count of one life of an agent. */
export interface Beat {
  /** A number for the boot of the machine. */
  readonly boot: number;
  readonly sequence: number;
}

/** The newest heartbeats of a device, as far as they are needed here. */
export interface BeatHistory {
  readonly last: Beat;
  /** Null where the last one continues it: then there is nothing to ask of it. */
  readonly lastButOne: Beat | null;
  /** How many heartbeats in a row have continued the last but one. */
  readonly alternations: number;
}

/**
 * The history with a new heartbeat.
 *
 * @param history The history; undefined before the first heartbeat
 * @param beat The heartbeat
 */
export function nextBeatHistory(history: BeatHistory | undefined, beat: Beat): BeatHistory {
  if (history === undefined) return { last: beat, lastButOne: null, alternations: 0 };
  const { last, lastButOne, alternations } = history;
  if (continues(last, beat)) return { last: beat, lastButOne: null, alternations: 0 };
  const alternates = lastButOne !== null && continues(lastButOne, beat);
  return { last: beat, lastButOne: last, alternations: alternates ? alternations + 1 : 0 };
}

function continues(before: Beat, after: Beat): boolean {
  return before.boot === after.boot && after.sequence === before.sequence + 1;
}

/** A number for a boot id, which takes less room than its text for each device of a fleet. */
export function bootNumber(bootId: string): number {
  let hash = 0;
  for (let index = 0; index < bootId.length; index++) hash = (Math.imul(hash, 31) + bootId.charCodeAt(index)) | 0;
  return hash;
}

/** Whether the newest heartbeats come from two machines. */
export function isShared(history: BeatHistory | undefined): boolean {
  return history !== undefined && history.alternations >= SHARED_ID_ALTERNATIONS;
}

/**
 * Since when two machines have had the id of a device, until a person says which one it is.
 *
 * @param previous What was written last
 * @param confirmedAt When a person last said so
 * @param sharedNow Whether the newest heartbeats come from two machines
 * @param nowMs The present, in ms since the epoch
 */
export function nextSharedIdSince(
  previous: string | undefined,
  confirmedAt: string | undefined,
  sharedNow: boolean,
  nowMs: number,
): string | undefined {
  if (previous !== undefined && (confirmedAt === undefined || previous > confirmedAt)) return previous;
  return sharedNow ? new Date(nowMs).toISOString() : undefined;
}
