/**
 * Finds processes in `/proc`, signals them, and stops all of the agent's: SIGTERM first, then SIGKILL. Deno opens
 * `/proc` only to programs with all permissions.
 *
 * Reading `/proc` through a child process would need fewer permissions. But each poll would take 7 to 12 ms while no
 * agent runs, and would have to fork even when memory or pids have run out. Asking only systemd would cover neither a
 * device on which the updater supervises the agent itself, nor a process that has survived SIGKILL.
 *
 * @module
 */
import { onAbort, pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";

/** How long to wait for a killed process, in ms: only one stuck in the kernel takes longer. */
export const KILL_GRACE_MS = 2_000;
/** Polling interval while waiting for the remaining processes of a group to exit, in ms. */
export const PROCESS_POLL_MS = 20;

interface ProcessInfo {
  readonly pid: number;
  readonly groupId: number;
  /** Start time in clock ticks since boot. */
  readonly startTicks: number;
  /** Whether the process has exited and is waiting to be reaped. */
  readonly ended: boolean;
}

/** Identifies a process within one boot, even if its pid is reused. */
export type ProcessIdentity = Pick<ProcessInfo, "pid" | "startTicks">;

const PID_REGEXP = /^[1-9][0-9]{0,9}$/;

/** Decodes `/proc/PID/stat` (proc(5)); null if it is malformed. */
export function decodeStat(pid: number, stat: string): ProcessInfo | null {
  // The command name is in parentheses and may contain anything, including parentheses.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const [state] = fields;
  const groupId = Number(fields[2]);
  const startTicks = Number(fields[19]);
  if (state === undefined || !Number.isSafeInteger(groupId) || !Number.isSafeInteger(startTicks)) return null;
  return { pid, groupId, startTicks, ended: state === "Z" || state === "X" };
}

export function processInfo(pid: number): ProcessInfo | null {
  try {
    return decodeStat(pid, Deno.readTextFileSync(`/proc/${pid}/stat`));
  } catch {
    return null;
  }
}

export function isAlive({ pid, startTicks }: ProcessIdentity): boolean {
  const info = processInfo(pid);
  return info !== null && !info.ended && info.startTicks === startTicks;
}

/** Identifies the process that has this pid now. The returned function tells whether that same process is alive. */
export function followProcess(pid: number): () => boolean {
  const identity = processInfo(pid);
  return () => identity !== null && isAlive(identity);
}

function processIds(): number[] {
  return [...Deno.readDirSync("/proc")].filter(({ name }) => PID_REGEXP.test(name)).map(({ name }) => Number(name));
}

/** The live processes in a process group. */
function groupMembers(groupId: number): ProcessInfo[] {
  return processIds().map(processInfo).filter((info): info is ProcessInfo =>
    info !== null && info.groupId === groupId && !info.ended
  );
}

/**
 * Finds the live processes whose environment has `name=value`, including children that inherited it. This is the
 * closest thing to a control group that needs no privileges.
 */
export function markedProcesses(name: string, value: string): ProcessInfo[] {
  const wanted = `\0${name}=${value}\0`;
  return processIds().map((pid) => {
    try {
      const environment = `\0${Deno.readTextFileSync(`/proc/${pid}/environ`)}`;
      return environment.includes(wanted) ? processInfo(pid) : null;
    } catch {
      // The process has exited, or belongs to another user.
      return null;
    }
  }).filter((info): info is ProcessInfo => info !== null && !info.ended);
}

/** The kernel's boot id, or undefined if it cannot be read. */
export function currentBootId(): string | undefined {
  try {
    return Deno.readTextFileSync("/proc/sys/kernel/random/boot_id").trim();
  } catch {
    return undefined;
  }
}

/** Signals a process or, with a negative id, a group. @returns whether the signal was sent */
export function sendSignal(id: number, signal: Deno.Signal): boolean {
  // 0 is our own group, -1 is every process and 1 is init: even a corrupt record must never signal them.
  if (!Number.isSafeInteger(id) || Math.abs(id) <= 1) return false;
  try {
    Deno.kill(id, signal);
    return true;
  } catch {
    return false;
  }
}

export function signalGroup(groupId: number, signal: Deno.Signal): boolean {
  return sendSignal(-groupId, signal);
}

/**
 * `none`: no process was running. `ended`: all exited without SIGKILL. `killed`: some needed SIGKILL. `left`: some are
 * still running.
 */
export type Termination = "none" | "ended" | "killed" | "left";

interface TerminationTarget {
  /** The process that leads the group, if it is known. */
  readonly leader?: ProcessIdentity | undefined;
  /** An environment variable that only the agent's processes have. */
  readonly mark: { readonly name: string; readonly value: string };
  /** The time between SIGTERM and SIGKILL. */
  readonly timeoutMs: number;
  /** Resolves when the process group's leader exits, which polling would notice only later. */
  readonly leaderExited?: Promise<unknown> | undefined;
  /** Aborting this signal ends the wait, and leaves any remaining processes running. */
  readonly signal: AbortSignal;
}

/**
 * Longest interval between checks for the agent's exit, in ms. The interval grows, because most agents exit at once but
 * some take a minute to finish their work.
 */
const POLL_MAX_MS = 10 * PROCESS_POLL_MS;

/** Returns the live members of the target's process group, or none if the leader's pid has been reused. */
function groupOf({ leader }: TerminationTarget): ProcessInfo[] {
  if (leader === undefined) return [];
  const members = groupMembers(leader.pid);
  // Linux does not reuse a pid while a process group has it as its id. So if another process now has the leader's pid,
  // the original group is gone, and these members belong to an unrelated one.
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

/**
 * Waits until none of the agent's processes is left, including any that start meanwhile. Returns false if the deadline
 * passes or the signal aborts first.
 */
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
  // Signal the group before scanning /proc, so that the scan does not delay the stop and lengthen the downtime.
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
