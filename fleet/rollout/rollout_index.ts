/**
 * What rollouts ask about the fleet, indexed so that a step does not scan it.
 *
 * @module
 */
import type { Results } from "./brake.ts";
import { type Life, SurvivalIndex } from "./survival_index.ts";
import type { WaitingLine } from "./waves.ts";

/** A target of one rollout. */
export interface IndexEntry {
  readonly rollout: string;
  readonly cohort: string;
  /**
   * `queued` waits for a slot, and `underWay` needs the one it has; both are online. `ready` waits for the canaries, a
   * wave or the end of a hold, and so do `offline` and `unfit`.
   */
  readonly line: "queued" | "underWay" | WaitingLine | undefined;
  /** Whether it goes before the others that are `ready`. */
  readonly goesFirst?: boolean | undefined;
  /** The identity of the latest attempt that it has started, unless it had run that content well before. */
  readonly taken: string | undefined;
  /** Its latest attempt, if that has ended. */
  readonly ended: { readonly identity: string; readonly isToBlame: boolean; readonly atMs: number } | undefined;
  readonly life?: Life | undefined;
}

/**
 * Results come from the devices' own reports, not from their resources. Every operator receives reports in the same
 * order, so one that has seen a device finish has also counted every earlier failure.
 */
export class RolloutIndex {
  readonly survival = new SurvivalIndex();
  /** Named lists of devices, each with the time of its report. */
  readonly #lists = new Map<string, Map<string, number>>();
  /** Every cohort that has been seen. There are only a few. */
  readonly #cohorts = new Set<string>();
  #latestResultMs = 0;

  /** When the latest result of any rollout was reported. */
  get latestResultMs(): number {
    return this.#latestResultMs;
  }

  /** Adds a device, or removes it with the entry that added it. */
  set(id: string, { cohort, ended, goesFirst, life, line, rollout, taken }: IndexEntry, isPresent: boolean): void {
    const list = (name: string) => this.#list(name, id, isPresent ? ended?.atMs ?? 0 : null);
    const own = `${rollout} ${cohort}`;
    this.#cohorts.add(cohort);
    if (life !== undefined) this.survival.set(rollout, id, life, isPresent);
    if (line !== undefined) list(`${line === "queued" || line === "underWay" ? rollout : own} ${line}`);
    if (line === "ready" && goesFirst) list(`${own} first`);
    if (taken !== undefined) list(`${own} taken ${taken}`);
    if (taken !== undefined) list(`/taken ${taken}`);
    if (ended !== undefined) list(`${own} ended ${ended.identity}`);
    this.#latestResultMs = Math.max(this.#latestResultMs, ended?.atMs ?? 0);
    if (ended?.isToBlame) list(`${own} failed ${ended.identity}`);
  }

  /** The cohorts in which a device waits for the change or has taken it. */
  cohorts(rollout: string, identities: readonly string[]): string[] {
    const lists = ["ready", "offline", "unfit", ...identities.map((identity) => `taken ${identity}`)];
    return [...this.#cohorts].filter((cohort) => lists.some((name) => this.#lists.has(`${rollout} ${cohort} ${name}`)));
  }

  /** Longest waiting first. */
  inLine(rollout: string, line: "queued" | "underWay"): Iterable<string> {
    return this.#ids(`${rollout} ${line}`);
  }

  /** Longest waiting first. */
  waiting(rollout: string, cohort: string, line: "first" | WaitingLine): Iterable<string> {
    return this.#ids(`${rollout} ${cohort} ${line}`);
  }

  /** Without `among`, also the devices of other rollouts. */
  *taken(identities: readonly string[], among?: { rollout: string; cohort: string }): Generator<string> {
    const prefix = among === undefined ? "/" : `${among.rollout} ${among.cohort} `;
    for (const identity of identities) yield* this.#ids(`${prefix}taken ${identity}`);
  }

  /**
   * By cohort.
   *
   * @param untilMs Applies with `sinceMs`. A result that lies ahead is from before the broker's clock was set back
   */
  results(
    rollout: string,
    identities: readonly string[],
    sinceMs: number | undefined,
    untilMs = Infinity,
  ): Map<string, Results> {
    const count = (name: string): number => {
      let sum = 0;
      for (const identity of identities) {
        const list = this.#lists.get(`${rollout} ${name} ${identity}`);
        if (sinceMs === undefined) sum += list?.size ?? 0;
        else for (const atMs of list?.values() ?? []) if (atMs > sinceMs && atMs <= untilMs) sum++;
      }
      return sum;
    };
    return new Map(
      [...this.#cohorts].sort().map((
        name,
      ) => [name, { ended: count(`${name} ended`), failed: count(`${name} failed`) }]),
    );
  }

  #ids(name: string): Iterable<string> {
    return this.#lists.get(name)?.keys() ?? [];
  }

  #list(name: string, id: string, atMs: number | null): void {
    const list = this.#lists.get(name) ?? new Map<string, number>();
    if (atMs === null) list.delete(id);
    else list.set(id, atMs);
    if (list.size === 0) this.#lists.delete(name);
    else this.#lists.set(name, list);
  }
}
