/**
 * Finds the buckets that NATS has frozen. After one failed write, nats-server 2.14 and newer store nothing more in that
 * bucket until their restart, even if the disk has room again.
 *
 * @module
 */
import { type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import type { ServerFacts } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import { ignoreOutage } from "./alarms.ts";

/** A bucket counts as frozen once a replica has known no leader for this long, in ms. An election takes less time. */
export const LEADERLESS_FROZEN_AFTER_MS = 60_000;

/** Asks the servers about every bucket, and remembers which replicas have had no leader at the earlier calls. */
export class FrozenBuckets {
  readonly #servers: Pick<ServerFacts, "writeState">;
  readonly #clock: Clock;
  #leaderlessSinceMs = new Map<BucketName, number>();

  constructor(servers: Pick<ServerFacts, "writeState">, clock: Clock) {
    this.#servers = servers;
    this.#clock = clock;
  }

  /** Says which buckets are frozen, in a sentence about the server. Undefined if there are none. */
  async describe(): Promise<string | undefined> {
    const causes = new Map<BucketName, string>();
    const leaderless: BucketName[] = [];
    let isAnyWorking = false;
    const buckets = Object.values(BUCKETS);
    // A bucket that is missing or does not answer must not hide another one that is frozen.
    const states = await Promise.all(buckets.map((bucket) => this.#servers.writeState(bucket).catch(ignoreOutage)));
    for (const [index, bucket] of buckets.entries()) {
      const state = states[index];
      if (state?.kind === "frozen") causes.set(bucket, state.cause);
      if (state?.kind === "leaderless") leaderless.push(bucket);
      if (state?.kind === "working") isAnyWorking = true;
    }
    // If no bucket works, servers are down or cut off from each other, which is no sign of a failed write.
    const stuck = this.#noteLeaderless(isAnyWorking ? leaderless : []);
    const [cause] = causes.values();
    if (cause !== undefined) {
      const frozen = listed([...causes.keys()]);
      return `It refuses all writes to ${frozen} until its restart, because one has failed: ${cause}`;
    }
    if (stuck.length === 0) return undefined;
    return `A server's copy of ${listed(stuck)} finds no leader, as after a failed write; ` +
      'look for "Critical write error" in the log of each server';
  }

  /** Records which buckets have a replica without a leader now, and returns those in which that has lasted. */
  #noteLeaderless(buckets: readonly BucketName[]): BucketName[] {
    const nowMs = this.#clock.monotonicMs();
    const before = this.#leaderlessSinceMs;
    this.#leaderlessSinceMs = new Map(buckets.map((bucket) => [bucket, before.get(bucket) ?? nowMs]));
    return buckets.filter((bucket) => nowMs - (before.get(bucket) ?? nowMs) >= LEADERLESS_FROZEN_AFTER_MS);
  }
}

function listed(buckets: readonly BucketName[]): string {
  return buckets.length === 1 ? `bucket ${buckets[0]}` : `${buckets.length} buckets, such as ${buckets[0]},`;
}
