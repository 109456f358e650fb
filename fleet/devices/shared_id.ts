/**
 * Detects two machines with one device id, such as an SD card and its clone. Their heartbeats alternate: each continues
 * the sequence of the one before last. A machine that merely restarts begins a new sequence and keeps to it.
 *
 * @module
 */

/** Heartbeats in a row that alternate between two machines before a device's id is called shared. */
export const SHARED_ID_ALTERNATIONS = 3;

/** A heartbeat's position in the sequence of one agent process. */
export interface Beat {
  /** See {@link bootNumber}. */
  readonly boot: number;
  readonly sequence: number;
}

/** A device's last two heartbeats. */
export interface BeatHistory {
  readonly last: Beat;
  /** Null if `last` continues it. */
  readonly lastButOne: Beat | null;
  /** How many heartbeats in a row have continued the last but one. */
  readonly alternations: number;
}

/** Adds a heartbeat. `history` is undefined before the first. */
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

/** Hashes a boot id, to save memory per device. */
export function bootNumber(bootId: string): number {
  let hash = 0;
  for (let index = 0; index < bootId.length; index++) hash = (Math.imul(hash, 31) + bootId.charCodeAt(index)) | 0;
  return hash;
}

/** Whether the newest heartbeats come from two machines. */
export function isShared(history: BeatHistory | undefined): boolean {
  return history !== undefined && history.alternations >= SHARED_ID_ALTERNATIONS;
}

/** When the id was first seen to be shared. It stays set until a person confirms the device (`confirmedAt`). */
export function nextSharedIdSince(
  previous: string | undefined,
  confirmedAt: string | undefined,
  sharedNow: boolean,
  nowMs: number,
): string | undefined {
  if (previous !== undefined && (confirmedAt === undefined || previous > confirmedAt)) return previous;
  return sharedNow ? new Date(nowMs).toISOString() : undefined;
}
