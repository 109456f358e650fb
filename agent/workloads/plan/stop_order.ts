/**
 * Decides in which order containers stop: each after those that depend on it. Has no side effects.
 *
 * The order comes from the containers' labels, as at a shutdown. So it also holds for a deployment that has left the
 * device, and whose workload the agent has forgotten.
 *
 * @module
 */
import type { EngineContainer } from "../../podman/port.ts";
import { isDependantOf } from "../container_labels.ts";

type Labelled = Pick<EngineContainer, "id" | "labels">;

/**
 * Finds, for each container to stop, those among them that must have stopped first.
 *
 * @param listed The other containers. A dependency counts even if it passes through one that is not stopped, as from an
 * application through its finished migration job to the database
 */
export function stopOrder<T extends { readonly container: Labelled }>(
  targets: readonly T[],
  listed: readonly Labelled[],
): Map<T, T[]> {
  const all = [...targets.map(({ container }) => container), ...listed];
  const dependants = new Map(targets.map((one) => [one, dependantIdsOf(one.container, all)]));
  const needs = (client: T, server: T) => dependants.get(server)?.has(client.container.id);
  // The containers of two versions can depend on each other in a circle. Those stop together.
  return new Map(targets.map((one) => [one, targets.filter((other) => needs(other, one) && !needs(one, other))]));
}

function dependantIdsOf(server: Labelled, all: readonly Labelled[]): Set<string> {
  const found = new Set([server]);
  for (const next of found) for (const one of all) if (isDependantOf(next, one)) found.add(one);
  return new Set(found.values().map(({ id }) => id));
}
