/**
 * Records that the broker's clock has jumped (stepped). It writes a mark into the heartbeat bucket, and caches the
 * newest mark. The mark shows which heartbeats came before the jump. `fleetctl` reads it, and so do other operator
 * processes, including those that start later.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { CLOCK_STEP_KEY, steppedAtMs } from "../../fleet/liveness/clock_step.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Position } from "../../lib/bus/position.ts";
import type { Handlers } from "../../lib/informer.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import { documentBytes } from "../runtime/documents.ts";

/** The callbacks for watching a NATS bucket that has one document per device. */
export interface DocumentHandlers extends Required<Pick<Handlers<BusEntry>, "onDelete" | "onPut">> {
  readonly cachedKeys: () => Set<string>;
}

export class StepMarker {
  readonly #context: OperatorContext;
  readonly #queue: Queue;
  #hasMarked = false;

  constructor(context: OperatorContext) {
    const { queue, time } = this.#context = context;
    this.#queue = queue("clock-step", () => this.#write());
    time.onStep(({ isSmall }) => {
      if (!isSmall) this.#mark();
    });
  }

  /**
   * Wraps the handlers that watch the heartbeat bucket. One special key in that bucket records the last jump of the
   * broker's clock. The wrapper caches that entry, and passes all others on to `heartbeats`.
   */
  handlersWith(heartbeats: DocumentHandlers): Handlers<BusEntry> {
    const { fleet } = this.#context;
    return {
      cachedKeys: () => heartbeats.cachedKeys().add(CLOCK_STEP_KEY),
      onPut(entry) {
        if (entry.key !== CLOCK_STEP_KEY) return heartbeats.onPut(entry);
        fleet.clockStep = { receivedAtMs: entry.receivedAtMs, revision: entry.revision };
      },
      onDelete(key, how) {
        if (key !== CLOCK_STEP_KEY) return heartbeats.onDelete(key, how);
        fleet.clockStep = null;
      },
    };
  }

  /**
   * Detects that the broker's clock jumped back while no operator process was running, and records the jump. The sign
   * is a timestamp far in the future, either on this heartbeat or on the record of the previous jump.
   *
   * Does nothing once this process has recorded a jump. If the NATS servers' clocks disagree, every heartbeat could
   * otherwise look like a new jump.
   */
  checkHeartbeat(heartbeat: Position | null, toleranceMs: number): void {
    const { fleet, time } = this.#context;
    if (heartbeat === null || this.#hasMarked) return;
    const atMs = steppedAtMs(heartbeat, fleet.clockStep) ?? heartbeat.receivedAtMs;
    if (Math.max(atMs, fleet.clockStep?.receivedAtMs ?? 0) > time.nowMs() + toleranceMs) this.#mark();
  }

  /**
   * Records that the broker's clock has jumped. The write to NATS is queued, but the cache is updated at once, so that
   * the operator immediately stops trusting the timestamps of earlier heartbeats.
   */
  #mark(): void {
    const { fleet, time } = this.#context;
    let newest = 0;
    for (const id of fleet.deviceIds) {
      newest = Math.max(newest, fleet.device(id)?.documents[BUCKETS.deviceHeartbeat]?.revision ?? 0);
    }
    fleet.clockStep = { revision: newest + 1, receivedAtMs: time.nowMs() };
    this.#hasMarked = true;
    this.#queue.add(CLOCK_STEP_KEY);
  }

  async #write(): Promise<null> {
    const { bucket, fleet } = this.#context;
    const revision = await (await bucket(BUCKETS.deviceHeartbeat)).put(CLOCK_STEP_KEY, documentBytes({}));
    // A read-only operator writes nothing, so `put` returns 0 and there is no revision to cache.
    if (revision === 0) return null;
    // Cache this revision even if it is lower than the cached one. A NATS restart can have replaced the heartbeat
    // bucket, and a new bucket counts from 1 again.
    fleet.clockStep &&= { ...fleet.clockStep, revision };
    return null;
  }
}
