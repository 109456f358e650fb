/**
 * What the plans of devices have found about each deployment's secrets and labels.
 *
 * @module
 */
import { SECRET_PROBLEMS_MAX, type SecretProblem, type ValueChange } from "../../contracts/value_change.ts";
import type { Turn } from "../../fleet/deployments/turn.ts";
import { addCount } from "../../fleet/rollout/timeline.ts";

export class ValueIndex {
  /** By the deployment's name and the round that the plan saw, then by device. */
  readonly #unstaged = new Map<string, Map<string, ValueChange>>();
  /** Numbers of devices, by the deployment's name and then by problem. */
  readonly #problems = new Map<string, Map<string, number>>();

  /** Adds a device, or removes it with the turn that added it. */
  set(id: string, { latest, name }: Turn, isPresent: boolean): void {
    if (latest === undefined) return;
    const { problems, round, unstaged } = latest;
    if (unstaged !== undefined) {
      edit(
        this.#unstaged,
        `${name} ${round?.id}`,
        (changes) => isPresent ? changes.set(id, unstaged) : changes.delete(id),
      );
    }
    for (const problem of problems) {
      edit(this.#problems, name, (counts) => addCount(counts, problem, isPresent ? 1 : -1));
    }
  }

  /** A device that needs the round after this one. */
  unstaged(name: string, roundId: number | undefined): [deviceId: string, ValueChange] | undefined {
    return this.#unstaged.get(`${name} ${roundId}`)?.entries().next().value;
  }

  /** Undefined if there are none. */
  problemsOf(name: string): SecretProblem[] | undefined {
    const counts = this.#problems.get(name);
    return counts && [...counts.keys()].sort().slice(0, SECRET_PROBLEMS_MAX).map((problem) => {
      const [reason = "", secret = ""] = problem.split(" ");
      return { reason, secret, devices: counts.get(problem) ?? 0 };
    });
  }
}

function edit<T>(maps: Map<string, Map<string, T>>, key: string, change: (map: Map<string, T>) => unknown): void {
  const map = maps.get(key) ?? new Map<string, T>();
  change(map);
  if (map.size === 0) maps.delete(key);
  else maps.set(key, map);
}
