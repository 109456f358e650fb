/**
 * The devices that share a problem. A report shows the first few by name, and gets them without sorting the rest.
 *
 * @module
 */
import type { DeviceProblem } from "../devices/health.ts";
import { Timeline } from "../rollout/timeline.ts";
import { NAMED_DEVICES_MAX } from "../tasks/run_state.ts";

export class AffectedDevices {
  readonly #problems = new Map<string, DeviceProblem>();
  readonly #starts = new Timeline();
  /** Undefined when they have to be searched for. */
  #first: string[] | undefined;

  /** @param by -1 takes back a call with the same arguments */
  count(name: string, problem: DeviceProblem, by: 1 | -1): void {
    if (problem.since !== undefined) this.#starts.add(Date.parse(problem.since), by);
    if (by > 0) {
      this.#problems.set(name, problem);
      this.#first &&= withName(this.#first, name);
    } else {
      this.#problems.delete(name);
      if (this.#first?.includes(name)) this.#first = undefined;
    }
  }

  get size(): number {
    return this.#problems.size;
  }

  get sinceMs(): number | undefined {
    return this.#starts.firstMs;
  }

  /** Sorted by name. */
  get first(): (DeviceProblem & { readonly name: string })[] {
    this.#first ??= this.#problems.keys().reduce<string[]>(withName, []);
    return this.#first.flatMap((name) => {
      const problem = this.#problems.get(name);
      return problem === undefined ? [] : { ...problem, name };
    });
  }

  has(name: string): boolean {
    return this.#problems.has(name);
  }

  /** In no particular order. */
  names(): Iterable<string> {
    return this.#problems.keys();
  }
}

function withName(first: string[], name: string): string[] {
  const last = first[NAMED_DEVICES_MAX - 1];
  return last !== undefined && name > last ? first : [...first, name].sort().slice(0, NAMED_DEVICES_MAX);
}
