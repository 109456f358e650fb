/**
 * Stops all of the agent's processes: SIGTERM first, then SIGKILL.
 *
 * @module
 */
import { onAbort, pause } from "../../../lib/async.ts";
import type { Clock } from "../../../lib/deadline.ts";
import {
  groupMembers,
  isAlive,
  markedProcesses,
  type ProcessIdentity,
  type ProcessInfo,
  sendSignal,
  signalGroup,
} from "../processes.ts";

/** How long to wait for a killed process, in ms: only one stuck in the kernel takes longer. */
export const KILL_GRACE_MS = 2_000;
/** Interval between checks of the rest of a process group, in ms. */
export const PROCESS_POLL_MS = 20;

/** Nothing was running, everything exited, some had to be killed, or some are still running. */
export type Termination = "none" | "ended" | "killed" | "left";

interface TerminationTarget {
  /** The process that leads the group, if it is known. */
  readonly leader?: ProcessIdentity | undefined;
  /** An environment variable that only the agent's processes have. */
  readonly mark: { readonly name: string; readonly value: string };
  /** The time between SIGTERM and SIGKILL. */
  readonly timeoutMs: number;
  /** Reports the leader's exit sooner than polling would. */
  readonly leaderExited?: Promise<unknown> | undefined;
  /** Stops waiting, and leaves any remaining processes running. */
  readonly signal: AbortSignal;
}

/** Polling slows down: most agents exit at once, but some drain for a minute. */
const POLL_MAX_MS = 10 * PROCESS_POLL_MS;

/** The group's live members; none if the leader's pid has been reused. */
function groupOf({ leader }: TerminationTarget): ProcessInfo[] {
  if (leader === undefined) return [];
  const members = groupMembers(leader.pid);
  // Linux never reuses the id of an existing group, so checking the leader is enough.
  return members.some(({ pid, startTicks }) => pid === leader.pid && startTicks !== leader.startTicks) ? [] : members;
}

function livingProcesses(target: TerminationTarget): ProcessInfo[] {
  const members = groupOf(target);
  const known = new Set(members.map(({ pid }) => pid));
  const { name, value } = target.mark;
  return [...members, ...markedProcesses(name, value).filter(({ pid }) => !known.has(pid))];
}

/** Waits until the processes are gone, the deadline passes, or the signal aborts. */
async function untilGone(
  processes: readonly ProcessInfo[],
  endMs: number,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  let pauseMs = PROCESS_POLL_MS;
  while (processes.some(isAlive) && clock.monotonicMs() < endMs && !signal.aborted) {
    await pause(clock, Math.min(pauseMs, Math.max(1, endMs - clock.monotonicMs())), signal);
    pauseMs = Math.min(2 * pauseMs, POLL_MAX_MS);
  }
}

/** Waits until nothing is left, new processes included. */
async function untilEmpty(target: TerminationTarget, endMs: number, clock: Clock): Promise<boolean> {
  for (;;) {
    const living = livingProcesses(target);
    if (living.length === 0) return true;
    if (clock.monotonicMs() >= endMs || target.signal.aborted) return false;
    await untilGone(living, endMs, clock, target.signal);
  }
}

export async function terminate(target: TerminationTarget, clock: Clock): Promise<Termination> {
  const { leader, timeoutMs, leaderExited, signal } = target;
  const endMs = clock.monotonicMs() + timeoutMs;
  // Signal the group before scanning /proc: the device's downtime starts here.
  if (leader !== undefined && isAlive(leader)) signalGroup(leader.pid, "SIGTERM");
  const living = livingProcesses(target);
  if (living.length === 0) return "none";
  for (const { pid, groupId } of living) if (groupId !== leader?.pid) sendSignal(pid, "SIGTERM");
  // A stopped process handles SIGTERM only once it continues.
  for (const { pid } of living) sendSignal(pid, "SIGCONT");
  const polling = new AbortController();
  const stopPolling = () => polling.abort();
  leaderExited?.then(stopPolling, stopPolling);
  using _ = onAbort(signal, stopPolling);
  await untilGone(living, endMs, clock, polling.signal);
  if (await untilEmpty(target, endMs, clock)) return "ended";
  if (signal.aborted) return "left";
  for (const { pid } of livingProcesses(target)) sendSignal(pid, "SIGKILL");
  return await untilEmpty(target, clock.monotonicMs() + KILL_GRACE_MS, clock) ? "killed" : "left";
}
