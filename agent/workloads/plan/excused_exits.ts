/**
 * Decides whether a container's exit is excused, and so is no crash. Many programs exit while their server is away, and
 * rely on their restart policy. That is no fault of theirs if the agent or a boot took the server away.
 *
 * Any container can be a server, because `dependsOn` is optional. The exception is a job that the client has waited
 * for, since that job has ended before the client starts. This module has no side effects.
 *
 * A client also exits if its new server is broken, and the agent cannot tell the two cases apart. So an excused exit
 * does not count in the change's favour either: the operator starts the device's soak over from `excusedExitAt`.
 *
 * A container with the restart policy `no` is never excused, because nothing would start it again. If a change replaces
 * both a server and its client, the client must still pass the startup check after its last excused exit. The price is
 * that a broken client is rolled back only a minute after its server has started.
 *
 * @module
 */
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { isAwaitedJob } from "./plan_slots.ts";
import { dependenciesOf } from "./start_order.ts";

/** Which containers of a deployment are about to be stopped or created. */
export type Interruption =
  /** All containers start again unchanged. */
  | { readonly kind: "boot" }
  | {
    readonly kind: "containers";
    readonly names: readonly string[];
    /** Those of them that a resumed change has started before, and now leaves alone. */
    readonly alreadyStarted?: readonly string[];
  };

/** How far an interrupted container has come back. */
export type ServerState =
  | { readonly kind: "stopped" }
  /** It has started, and excuses its clients until `endsMs`, on the monotonic clock. */
  | { readonly kind: "started"; readonly endsMs: number };

/** The containers of one deployment that changes, rollbacks, restarts or a boot have interrupted. */
export interface PlannedDowntime {
  /** The interrupted containers, by name. */
  readonly servers: Map<string, ServerState>;
  /**
   * The containers that only their own dependencies excuse. After a change or a restart, those are the containers that
   * it has touched. After a boot, they are the containers that others depend on.
   */
  readonly excusedByDependenciesOnly: readonly string[];
}

/** Whether a server is still stopped at `atMs`, or may not serve yet. */
export function isAwayAt(state: ServerState, atMs: number): boolean {
  return state.kind === "stopped" || state.endsMs > atMs;
}

/**
 * Adds an interruption to a deployment's downtime.
 *
 * @param containers All containers of its workload
 */
export function afterInterruption(
  earlier: PlannedDowntime | undefined,
  interruption: Interruption,
  containers: readonly WorkloadContainer[],
  nowMs: number,
): PlannedDowntime {
  const servers = new Map([...earlier?.servers ?? []].filter(([, state]) => isAwayAt(state, nowMs)));
  if (interruption.kind === "boot") {
    for (const { name } of containers) servers.set(name, { kind: "stopped" });
    // The start of a dependant must not excuse the crashes of its server.
    const dependencies = containers.flatMap(({ dependsOn = [] }) => dependsOn).map(({ name }) => name);
    return { servers, excusedByDependenciesOnly: [...new Set(dependencies)] };
  }
  const { alreadyStarted = [], names } = interruption;
  for (const name of names) if (!alreadyStarted.includes(name)) servers.set(name, { kind: "stopped" });
  return { servers, excusedByDependenciesOnly: names };
}

/**
 * Whether the exits of the container `name` since `sinceMs` are excused.
 *
 * @param containers All containers of its workload
 */
export function isExcused(
  name: string,
  containers: readonly WorkloadContainer[],
  downtime: PlannedDowntime,
  sinceMs: number,
): boolean {
  const away = [...downtime.servers].filter(([server, state]) => server !== name && isAwayAt(state, sinceMs));
  if (away.length === 0 || containers.find((one) => one.name === name)?.restartPolicy === "no") return false;
  const dependencies = dependenciesOf(name, containers);
  const waiters = containers.filter((one) => one.name === name || dependencies.has(one.name));
  const servers = away.filter(([server]) => !isAwaitedJob(server, waiters));
  if (downtime.excusedByDependenciesOnly.includes(name)) return servers.some(([server]) => dependencies.has(server));
  // An application that waits for a crashing database never starts, and must not excuse that database for ever.
  return servers.some(([server, { kind }]) => kind === "started" || !dependenciesOf(server, containers).has(name));
}
