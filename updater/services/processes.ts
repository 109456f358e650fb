/**
 * Finds processes in `/proc` and signals them. Deno opens `/proc` only to programs with all permissions.
 *
 * @module
 */

export interface ProcessInfo {
  readonly pid: number;
  readonly groupId: number;
  /** Start time in clock ticks since boot. */
  readonly startTicks: number;
  /** Whether it has exited and is waiting to be reaped. */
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

function processIds(): number[] {
  return [...Deno.readDirSync("/proc")].filter(({ name }) => PID_REGEXP.test(name)).map(({ name }) => Number(name));
}

/** The live processes in a process group. */
export function groupMembers(groupId: number): ProcessInfo[] {
  return processIds().map(processInfo).filter((info): info is ProcessInfo =>
    info !== null && info.groupId === groupId && !info.ended
  );
}

/**
 * The live processes that have a variable in their environment, including children that inherited it: the closest thing
 * to a control group that needs no privileges.
 */
export function markedProcesses(name: string, value: string): ProcessInfo[] {
  const wanted = `\0${name}=${value}\0`;
  return processIds().map((pid) => {
    try {
      const environment = `\0${Deno.readTextFileSync(`/proc/${pid}/environ`)}`;
      return environment.includes(wanted) ? processInfo(pid) : null;
    } catch {
      // It has exited, or belongs to another user.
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
