/**
 * Looks up paths that may be on a hung share, within a time limit.
 *
 * A system call on such a share cannot be cancelled, and holds one of the runtime's threads. So while a lookup hangs,
 * further lookups of its path fail at once.
 *
 * @module
 */
import { type Clock, systemClock, withDeadline } from "../../../lib/deadline.ts";

/** Limits the time of `lookUp`. The returned function throws `E_ENGINE_TIMEOUT` for a path that does not answer. */
export function boundedLookup<T>(
  lookUp: (path: string) => Promise<T>,
  timeoutMs: number,
  clock: Clock = systemClock,
): (path: string) => Promise<T> {
  const pending = new Map<string, Promise<T>>();
  return (path) => {
    const work = () => lookUp(path).finally(() => pending.delete(path));
    const options = { clock, code: "E_ENGINE_TIMEOUT" } as const;
    const result = pending.get(path) ?? withDeadline(timeoutMs, `reach ${path}`, work, options);
    pending.set(path, result);
    return result;
  };
}

/** Resolves the symlinks in a path. A path that is missing or closed to the agent is returned as it is. */
export function resolveSymlinks(path: string): Promise<string> {
  return Deno.realPath(path).catch(() => path);
}
