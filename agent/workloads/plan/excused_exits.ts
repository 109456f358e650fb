/**
 * Decides whether a container's exit is excused, and so is no crash. Many programs exit while their server is away, and
 * rely on their restart policy. That is no fault of theirs if the agent or a boot took the server away.
 *
 * Any container can be a server, because `dependsOn` is optional. This module has no side effects.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";

/** The containers of one deployment that changes, rollbacks, restarts or a boot have interrupted. */
export interface Downtime {
  /**
   * Until when each interrupted container excuses its clients, by its name and on the monotonic clock. Infinity until
   * the container has started again.
   */
  readonly endsMs: Map<string, number>;
  /** The containers of the latest interruption. Only their own dependencies excuse them. */
  readonly touched: readonly string[];
}

/**
 * Whether the exits of the container `name` since `sinceMs` are excused.
 *
 * @param containers All containers of its workload
 */
export function isExcused(
  name: string,
  containers: readonly WorkloadContainer[],
  downtime: Downtime,
  sinceMs: number,
): boolean {
  const servers = [...downtime.endsMs].filter(([server, endsMs]) => server !== name && endsMs > sinceMs);
  if (servers.length === 0 || containers.find((one) => one.name === name)?.restartPolicy === "no") return false;
  const dependencies = dependenciesOf(name, containers);
  if (downtime.touched.includes(name)) return servers.some(([server]) => dependencies.has(server));
  // An application that waits for a crashing database never starts, and must not excuse that database for ever.
  return servers.some(([server, endsMs]) => endsMs < Infinity || !dependenciesOf(server, containers).has(name));
}

/** The names of the containers that `name` depends on, directly or through others. */
function dependenciesOf(name: string, containers: readonly WorkloadContainer[]): Set<string> {
  const found = new Set([name]);
  for (const next of found) {
    for (const dependency of containers.find((one) => one.name === next)?.dependsOn ?? []) found.add(dependency.name);
  }
  found.delete(name);
  return found;
}
