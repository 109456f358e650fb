/**
 * Detects machines that share one device id, such as an SD card and its clones.
 *
 * Each agent process numbers its heartbeats in sequence. Two machines interleave their sequences, as in 7, 31, 8, 32:
 * heartbeat 31 *interrupts* the first sequence, and 8 *resumes* it. A machine that merely restarts begins a new
 * sequence, and never resumes the old one.
 *
 * Only one interrupted sequence is watched at a time, so a thousand clones take no more memory than two.
 *
 * @module
 */

/** How many times in a row heartbeats must alternate between machines before a device id counts as shared. */
export const SHARED_ID_ALTERNATIONS = 3;

/** A heartbeat's position in the sequence of one agent process. */
export interface Beat {
  /** A hash of the boot id. See {@link bootNumber}. */
  readonly boot: number;
  readonly sequence: number;
}

/** What is remembered of a device's heartbeats. */
export interface BeatHistory {
  readonly last: Beat;
  /**
   * The interrupted sequence that is being watched. For example, heartbeat number 31 interrupts a sequence that had
   * reached 7. Null if the two newest heartbeats are consecutive.
   */
  readonly watch: InterruptedSequence | null;
}

/** Tracks an interrupted sequence of heartbeats, to see whether it resumes. */
interface InterruptedSequence {
  readonly interrupted: Beat;
  /** How many heartbeats have arrived while waiting for the interrupted sequence to resume. */
  readonly waited: number;
  /**
   * How many heartbeats to wait for the interrupted sequence to resume. If it does not, its machine counts as gone, and
   * the next wait is twice as long. The more machines share the id, the more heartbeats arrive between two from the
   * same machine.
   */
  readonly patience: number;
  /**
   * How many times in a row an interrupted sequence has resumed, which suggests two machines. For example, among
   * heartbeats numbered 7, 31 and 8, heartbeat 8 resumes the first sequence.
   */
  readonly alternations: number;
}

/** Returns a device's heartbeat history with `beat` added. `history` is undefined for the first heartbeat. */
export function nextBeatHistory(history: BeatHistory | undefined, beat: Beat): BeatHistory {
  if (history === undefined || continues(history.last, beat)) return { last: beat, watch: null };
  return { last: beat, watch: nextInterruptedSequence(history, beat) };
}

function nextInterruptedSequence({ last, watch }: BeatHistory, beat: Beat): InterruptedSequence {
  const anew = { interrupted: last, waited: 1 };
  if (watch === null) return { ...anew, patience: 2, alternations: 0 };
  const { alternations, interrupted, patience, waited } = watch;
  // One machine never reuses an earlier boot id, so boot ids A, B, A prove a second machine. `continues` alone can miss
  // that machine: it needs consecutive sequence numbers, and heartbeats can get lost.
  const isBootBack = beat.boot === interrupted.boot && beat.boot !== last.boot;
  if (isBootBack || continues(interrupted, beat)) return { ...anew, patience, alternations: alternations + 1 };
  if (waited < patience) return { ...watch, waited: waited + 1 };
  return { ...anew, patience: 2 * patience, alternations: 0 };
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

/** Whether the newest heartbeats come from several machines. */
export function isShared(history: BeatHistory | undefined): boolean {
  return (history?.watch?.alternations ?? 0) >= SHARED_ID_ALTERNATIONS;
}

/**
 * Returns the time when several machines were first seen using this device id. The time is kept even if the sharing
 * stops, until a person clears it by confirming the device (`confirmedAt`).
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
