/**
 * What the listener reports. It outlives the operators of a process, each of which ends with its connection.
 *
 * @module
 */
import { BUILD_VERSION } from "../../contracts/core/build_info.ts";
import type { Alarms } from "../../fleet/ports/alarms.ts";
import type { DeploymentCache } from "../cache/deployment_cache.ts";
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
  readonly deployments: DeploymentCache;
}

export class Monitor implements Monitored {
  /** Stands in for the operator while the store is being opened, so that NATS is not blamed for a Kubernetes outage. */
  bus: { readonly connected: boolean } | undefined;
  /** The alarms that this operator has raised. */
  readonly alarms: Alarms = {};
  /** When the first certificate of a NATS server ends, in ms since the epoch. */
  certificateExpiresAtMs: number | undefined;
  #state: (() => OperatorState) | undefined;

  follow(state: () => OperatorState): Disposable {
    this.#state = state;
    return { [Symbol.dispose]: () => this.#state = undefined };
  }

  notReady(): string | null {
    const state = this.#state?.();
    if (!(state ?? this.bus)?.connected) return "waiting for NATS";
    const { hold, standby } = this.alarms;
    if (hold !== undefined) return "waiting for 'fleetctl nats resume'";
    if (standby !== undefined) return `standing by: ${standby.reason}`;
    return state?.current ? null : "reading the fleet";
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
      ...this.#controlPlaneGauges(),
      state?.durations.render() ?? "",
      // Partial or outdated counts would spoil those of the other operators in every aggregation.
      ...state?.current ? fleetGauges(state) : [],
    ].join("");
  }

  #controlPlaneGauges(): string[] {
    const { alarms: { callout, disk, hold, joins, lost, replicas, standby }, certificateExpiresAtMs: atMs } = this;
    const servers = (isOffline: boolean) =>
      replicas?.servers.filter((each) => each.isOffline === isOffline).length ?? 0;
    return [
      gauge("operator_on_hold", "Whether this operator waits for the end of a restore.", hold !== undefined),
      gauge("operator_standing_by", "Whether this operator's store or settings are not the fleet's.", !!standby),
      gauge("lost_resources", "Resources that the store lacks, although nobody deleted them.", [
        [{ kind: "device" }, lost?.devices.count ?? 0],
        [{ kind: "deployment" }, lost?.deployments.count ?? 0],
      ]),
      gauge("waiting_devices", "Devices that wait for approval.", [
        [{ state: "new" }, joins?.waiting.count ?? 0],
        [{ state: "returning" }, joins?.returning.count ?? 0],
      ]),
      gauge("callout_down", "Whether the heartbeats of all auth callouts have stopped.", !!callout?.lastSeenAt),
      gauge("nats_disk_full", "Whether the NATS server fails to write to its disk.", disk !== undefined),
      gauge(
        "nats_certificate_expire_timestamp_seconds",
        "The earliest expiry of a certificate that a NATS server presents.",
        atMs && atMs / 1_000,
      ),
      gauge("nats_lagging_servers", "Servers whose copy of a bucket is offline or stays behind.", [
        [{ state: "offline" }, servers(true)],
        [{ state: "behind" }, servers(false)],
      ]),
    ];
  }
}
