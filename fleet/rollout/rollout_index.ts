/**
 * What rollouts ask about the fleet, indexed so that a step does not scan it.
 *
 * @module
 */
import type { Results } from "./rollout.ts";

/** A target of one rollout. */
export interface IndexEntry {
  readonly rollout: string;
  /** Whether it waits for a slot or needs the one it has. Undefined if it is not online. */
  readonly line: "queued" | "underWay" | undefined;
  /** Its latest attempt, if that has ended. */
  readonly ended: { readonly identity: string; readonly isToBlame: boolean; readonly atMs: number } | undefined;
}

/**
 * Results come from the devices' own reports, not from their resources. Every operator receives reports in the same
 * order, so one that has seen a device finish has also counted every earlier failure.
 */
export class RolloutIndex {
  /** Named lists of devices, each with the time of its report. */
  readonly #lists = new Map<string, Map<string, number>>();

  /** Adds a device, or removes it with the entry that added it. */
  set(id: string, { ended, line, rollout }: IndexEntry, isPresent: boolean): void {
    const list = (name: string) => this.#list(`${rollout} ${name}`, id, isPresent ? ended?.atMs ?? 0 : null);
    if (line !== undefined) list(line);
    if (ended !== undefined) list(`ended ${ended.identity}`);
    if (ended?.isToBlame) list(`failed ${ended.identity}`);
  }

  /** Longest waiting first. */
  inLine(rollout: string, line: "queued" | "underWay"): Iterable<string> {
    return this.#lists.get(`${rollout} ${line}`)?.keys() ?? [];
  }

  results(rollout: string, identities: readonly string[], sinceMs: number | undefined): Results {
    const count = (name: string): number => {
      let sum = 0;
      for (const identity of identities) {
        const list = this.#lists.get(`${rollout} ${name} ${identity}`);
        if (sinceMs === undefined) sum += list?.size ?? 0;
        else for (const atMs of list?.values() ?? []) if (atMs > sinceMs) sum++;
      }
      return sum;
    };
    return { ended: count("ended"), failed: count("failed") };
  }

  #list(name: string, id: string, atMs: number | null): void {
    const list = this.#lists.get(name) ?? new Map<string, number>();
    if (atMs === null) list.delete(id);
    else list.set(id, atMs);
    if (list.size === 0) this.#lists.delete(name);
    else this.#lists.set(name, list);
  }
}
