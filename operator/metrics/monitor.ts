/**
 * What the listener reports. It outlives the operators of a process, each of which ends with its connection.
 *
 * @module
 */
import { BUILD_VERSION } from "../../contracts/build_info.ts";
import type { WorkQueue } from "../runtime/work_queue.ts";
import type { Durations } from "./durations.ts";
import { gauge } from "./exposition.ts";
import { fleetGauges, type FleetState } from "./fleet_gauges.ts";
import type { Monitored } from "./listener.ts";

export interface OperatorState extends FleetState {
  /** Whether NATS is reachable and has its buckets. */
  readonly connected: boolean;
  /** Whether every cache has caught up with its source. */
  readonly current: boolean;
  readonly queues: ReadonlyMap<string, Pick<WorkQueue, "failing" | "size">>;
  readonly durations: Durations;
}

export class Monitor implements Monitored {
  /** Stands in for the operator while the store is being opened, so that NATS is not blamed for a Kubernetes outage. */
  bus: { readonly connected: boolean } | undefined;
  /** Whether a restore keeps the operator in observe mode. */
  isOnHold = false;
  /** Why the operator is idle, if another store is active. */
  standby: string | undefined;
  #state: (() => OperatorState) | undefined;

  follow(state: () => OperatorState): Disposable {
    this.#state = state;
    return { [Symbol.dispose]: () => this.#state = undefined };
  }

  notReady(): string | null {
    const state = this.#state?.();
    if (!(state ?? this.bus)?.connected) return "waiting for NATS";
    if (this.isOnHold) return "waiting for 'fleetctl nats resume'";
    return state?.current ? null : this.standby ?? "reading the fleet";
  }

  scrape(): string {
    const state = this.#state?.();
    const queues = [...state?.queues ?? []];
    return [
      gauge("operator_info", "The operator's version; always 1.", [[{ version: BUILD_VERSION }, 1]]),
      gauge("operator_ready", "Whether this operator has read the fleet and is following it.", state?.current ?? false),
      gauge("operator_memory_bytes", "This operator's resident memory.", Deno.memoryUsage().rss),
      gauge("nats_connected", "Whether this operator can use NATS.", (state ?? this.bus)?.connected ?? false),
      gauge(
        "reconcile_waiting",
        "Keys that are queued or being reconciled.",
        queues.map(([queue, { size }]) => [{ queue }, size]),
      ),
      gauge(
        "reconcile_failing",
        "Keys whose last reconciliation failed.",
        queues.map(([queue, { failing }]) => [{ queue }, failing]),
      ),
      state?.durations.render() ?? "",
      // Partial or outdated counts would spoil those of the other operators in every aggregation.
      ...state?.current ? fleetGauges(state) : [],
    ].join("");
  }
}
