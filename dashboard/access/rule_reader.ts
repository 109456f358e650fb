/**
 * Reads the facts on which an admission depends. A rule is read anew for each request, so a revocation acts at once.
 * A watch remembers only which keys have a rule, so that an outage shuts out just their holders.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { OPERATOR_HEARTBEAT_MS } from "../../contracts/core/limits.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { Buckets } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import { silentLogger } from "../../lib/log.ts";
import type { LiveFleet } from "../model/live_fleet.ts";
import type { Outage, RuleFacts, RuleLookup } from "./admission.ts";

/** The delays before the watch is tried again. A server with an earlier configuration logs each attempt. */
const WATCH_RETRY = { minMs: 500, maxMs: 60_000 };

export class RuleReader {
  /** The keys that have had a rule. Only a deletion removes one, because a server that goes back forgets rules. */
  readonly #keys = new Set<string>();
  /** Whether {@link #keys} has ever been complete. */
  #isListed = false;

  /** Follows which keys have a rule, until the signal aborts. */
  watch(bus: Buckets, signal: AbortSignal): Promise<void> {
    return new Informer(bucketSource("access rules", () => bus.bucket(BUCKETS.accessRules), ">"), {
      onPut: ({ key }) => this.#keys.add(key),
      onDelete: (key) => this.#keys.delete(key),
      onCurrent: () => this.#isListed = true,
    }, { retry: WATCH_RETRY, clock: systemClock, log: silentLogger }).run(signal);
  }

  /** @param live Undefined until the dashboard has reached NATS */
  async factsOf(key: string, live: LiveFleet | undefined): Promise<RuleFacts> {
    // During an outage, a read would fail only after a long wait.
    if (live === undefined || live.oldSinceMs !== undefined) {
      return { lookup: this.#remembered(key), outage: "disconnected" };
    }
    const [lookup, isRestoreHeld] = await Promise.all([this.#lookUp(key, live.fleet), live.fleet.isRestoreHeld()]);
    return { lookup, outage: isRestoreHeld ? "restore" : outageOf(live) };
  }

  async #lookUp(key: string, fleet: FleetAccess): Promise<RuleLookup> {
    try {
      const rule = await fleet.accessRules.get(key);
      return rule === null ? { kind: this.#keys.has(key) ? "lost" : "none" } : { kind: "found", rule };
    } catch (error) {
      if (!isFleetError(error)) throw error;
      if (error.code === "E_DECODE") return { kind: "unreadable" };
      if (error.code === "E_BUS_NO_BUCKET" && !this.#isListed && await predatesRules(fleet, error)) {
        this.#isListed = true;
      }
      return this.#remembered(key);
    }
  }

  #remembered(key: string): RuleLookup {
    return { kind: "failed", hadNone: this.#isListed && !this.#keys.has(key) };
  }
}

/**
 * Whether the bucket is out of reach because the control plane knows no access rules: NATS denies it, or an operator
 * works without it. Otherwise an unfinished restore may yet bring it back.
 */
async function predatesRules(fleet: FleetAccess, noBucket: Error): Promise<boolean> {
  if (isFleetError(noBucket.cause, "E_BUS_AUTH")) return true;
  const heardAtMs = await fleet.operatorHeartbeatTime().then(({ found }) => found, () => undefined);
  return heardAtMs !== undefined && fleet.nowMs() - heardAtMs < 2 * OPERATOR_HEARTBEAT_MS;
}

function outageOf({ isLoaded, isStoreUnused, view }: LiveFleet): Outage | undefined {
  if (!isLoaded) return "loading";
  if (isStoreUnused) return "wrongStore";
  // A snapshot brings revoked rules back. An offline witness does not count, because it cannot learn of the resume.
  const witnesses = Iterator.from(view.affectedBy("ServerWentBack").names());
  return witnesses.some((name) => view.devices.get(name)?.status?.liveness === "Online") ? "rewound" : undefined;
}
