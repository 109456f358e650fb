/**
 * What another process does over a stretch of time, as Linux counts it.
 *
 * @module
 */
import { pause } from "../../../lib/async.ts";
import { systemClock } from "../../../lib/deadline.ts";

/** The runtime's pool keeps an idle thread for 10 s, so none can come and go between two looks. */
const LOOK_MS = 1_000;

interface Activity {
  /** How often any thread came out of a wait. Being preempted does not count. */
  readonly wakeups: number;
  readonly cpuS: number;
  readonly writtenBytes: number;
}

type ThreadCounts = Pick<Activity, "cpuS" | "wakeups">;

function field(file: string, name: string): number {
  return Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(Deno.readTextFileSync(file))?.[1]);
}

function readThreads(pid: number): Map<string, ThreadCounts> {
  const threads = new Map<string, ThreadCounts>();
  for (const { name } of Deno.readDirSync(`/proc/${pid}/task`)) {
    const folder = `/proc/${pid}/task/${name}`;
    try {
      const cpuS = Number.parseInt(Deno.readTextFileSync(`${folder}/schedstat`)) / 1e9;
      threads.set(name, { cpuS, wakeups: field(`${folder}/status`, "voluntary_ctxt_switches") });
    } catch {
      // It has just ended.
    }
  }
  return threads;
}

/** Counts until the signal aborts. The kernel forgets the counts of a thread that ends, so this keeps looking. */
export async function watchActivity(pid: number, signal: AbortSignal): Promise<Activity> {
  const written = () => field(`/proc/${pid}/io`, "write_bytes");
  const writtenBefore = written();
  let [wakeups, cpuS] = [0, 0];
  for (let before = readThreads(pid); !signal.aborted;) {
    await pause(systemClock, LOOK_MS, signal);
    const now = readThreads(pid);
    for (const [id, counts] of now) {
      wakeups += counts.wakeups - (before.get(id)?.wakeups ?? 0);
      cpuS += counts.cpuS - (before.get(id)?.cpuS ?? 0);
    }
    // A thread wakes once more to end.
    wakeups += [...before.keys()].filter((id) => !now.has(id)).length;
    before = now;
  }
  return { wakeups, cpuS, writtenBytes: written() - writtenBefore };
}
