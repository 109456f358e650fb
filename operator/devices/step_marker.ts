/**
 * Records that the broker's clock has stepped (jumped) by writing a mark into the heartbeat bucket, and keeps the
 * newest mark in the cache. The mark tells other operators, later ones and `fleetctl` which heartbeats came before the
 * step.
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

/** The handlers of a bucket with one document per device. */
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

  /** Extends the handlers of the heartbeat bucket to cache the mark, which the same watch delivers. */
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
   * Marks a backward step that happened while no operator ran, if this heartbeat or the last mark is dated far in the
   * future. It does so only once, because in a cluster whose clocks disagree, every heartbeat may be dated in the
   * future.
   */
  checkHeartbeat(heartbeat: Position | null, toleranceMs: number): void {
    const { fleet, time } = this.#context;
    if (heartbeat === null || this.#hasMarked) return;
    const atMs = steppedAtMs(heartbeat, fleet.clockStep) ?? heartbeat.receivedAtMs;
    if (Math.max(atMs, fleet.clockStep?.receivedAtMs ?? 0) > time.nowMs() + toleranceMs) this.#mark();
  }

  /**
   * Enqueues the write of a mark. The cache gets a provisional mark at once, because the heartbeats from before the
   * step must not count while the write is pending.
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
    // An operator that only observes has written nothing, and gets revision 0.
    if (revision === 0) return null;
    // Cache this revision even if it is lower than the cached one: after a NATS restart, revisions start from 1 again.
    fleet.clockStep &&= { ...fleet.clockStep, revision };
    return null;
  }
}
