/**
 * Gives unused memory back to the system. A program at rest allocates too little for V8 to start a full collection, so it
 * would keep the garbage of its start, and a heap as large as its busiest moment needed.
 *
 * Shrinking the heap saves 4 MiB in the agent and 2 MiB in the updater, whereas a plain `gc()` saves nothing.
 *
 * @module
 */
import { pause } from "./async.ts";
import type { Clock } from "./deadline.ts";

/**
 * The environment variable that makes Deno collect its garbage and trim its allocator at each SIGUSR2. It must be set
 * when Deno starts.
 */
export const MEMORY_TRIM_ENVIRONMENT = { DENO_USR2_MEMORY_TRIM: "1" } as const;

/**
 * Time from a program's start to its first memory trim, in ms. A trim pauses the program, and this delay keeps that
 * pause out of startup and out of an agent upgrade.
 */
export const FIRST_TRIM_MS = 45_000;
/** Time between trims, in ms. An agent at rest grows by about 2 MiB an hour, and a trim takes tens of milliseconds. */
export const TRIM_INTERVAL_MS = 30 * 60_000;

/** V8 provides `gc` to a program that is started with `--expose-gc`. */
const v8 = globalThis as { gc?: (options: Record<string, string>) => void };

function ignore(): void {}

/** Signals the runtime to trim its memory, which it does a moment later. Returns false if it cannot be signalled. */
function askRuntimeToTrim(): boolean {
  if (Deno.env.get("DENO_USR2_MEMORY_TRIM") !== "1") return false;
  // Without a listener, SIGUSR2 would kill a runtime that ignores `DENO_USR2_MEMORY_TRIM`. Adding the same listener
  // again changes nothing.
  Deno.addSignalListener("SIGUSR2", ignore);
  try {
    Deno.kill(Deno.pid, "SIGUSR2");
    return true;
  } catch (error) {
    // Older runtimes let a process signal itself only if it may start any program.
    if (error instanceof Deno.errors.NotCapable) return false;
    throw error;
  }
}

/** Collects garbage and shrinks the heap. With {@link MEMORY_TRIM_ENVIRONMENT}, it also trims the allocator. */
export function trimMemory(): void {
  if (askRuntimeToTrim()) return;
  // A plain `gc()` frees objects, but the heap keeps its pages.
  v8.gc?.({ type: "major", execution: "sync", flavor: "last-resort" });
}

/** Frees recently allocated objects and their buffers. It is quick enough to call while data is streaming. */
export function collectYoungGarbage(): void {
  v8.gc?.({ type: "minor", execution: "sync" });
}

/** Trims soon after the start and then at intervals, until the signal aborts. */
export async function keepMemoryTrimmed(clock: Clock, signal: AbortSignal, trim = trimMemory): Promise<void> {
  await pause(clock, FIRST_TRIM_MS, signal);
  while (!signal.aborted) {
    trim();
    await pause(clock, TRIM_INTERVAL_MS, signal);
  }
}
