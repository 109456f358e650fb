/**
 * Provides health and metrics to fleet-operator's HTTP endpoint. The process creates a new operator object whenever its
 * NATS connection ends, but keeps the same monitor throughout.
 *
 * @module
 */
import { BUILD_VERSION } from "../../contracts/core/build_info.ts";
import type { Alarms } from "../../fleet/ports/alarms.ts";
import { withControlPlane } from "../../fleet/status/control_plane_findings.ts";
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
  /**
   * The NATS connection. The monitor reports its state while the operator is still opening the resource store.
   * Otherwise a Kubernetes outage at startup would be reported as "waiting for NATS".
   */
  bus: { readonly connected: boolean } | undefined;
  /** The alarms that this operator has raised. */
  readonly alarms: Alarms = {};
  /** The earliest expiry of a NATS server's certificate, in ms since the epoch. */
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
      gauge("operator_info", [[[BUILD_VERSION], 1]]),
      gauge("operator_ready", state?.current ?? false),
      gauge("operator_memory_bytes", Deno.memoryUsage().rss),
      gauge("nats_connected", (state ?? this.bus)?.connected ?? false),
      gauge("reconcile_waiting", queues.map(([queue, { size }]) => [[queue], size])),
      gauge("reconcile_failing", queues.map(([queue, { failing }]) => [[queue], failing])),
      ...this.#controlPlaneGauges(state?.nowMs ?? Date.now()),
      state?.durations.render() ?? "",
      // Export fleet-wide metrics only once the caches are up to date. Queries combine the metrics of all operator
      // processes, so wrong numbers from one process would spoil the result.
      ...state?.current ? fleetGauges(state) : [],
    ].join("");
  }

  #controlPlaneGauges(nowMs: number): string[] {
    const { alarms: { callout, disk, hold, joins, lost, replicas, standby }, certificateExpiresAtMs: atMs } = this;
    const servers = (isOffline: boolean) =>
      replicas?.servers.filter((each) => each.isOffline === isOffline).length ?? 0;
    const findings = new Set(withControlPlane([], this.alarms, nowMs).map(({ code }) => code));
    return [
      gauge("control_plane_finding", Array.from(findings, (code) => [[code], 1])),
      gauge("statuses_refused", this.alarms.statuses !== undefined),
      gauge("operator_on_hold", hold !== undefined),
      gauge("operator_standing_by", !!standby),
      gauge("lost_resources", [
        [["device"], lost?.devices.count ?? 0],
        [["deployment"], lost?.deployments.count ?? 0],
      ]),
      gauge("waiting_devices", [
        [["new"], joins?.waiting.count ?? 0],
        [["returning"], joins?.returning.count ?? 0],
      ]),
      gauge("callout_down", !!callout?.lastSeenAt),
      gauge("nats_disk_full", disk !== undefined),
      gauge("nats_certificate_expire_timestamp_seconds", atMs && atMs / 1_000),
      gauge("nats_certificate_rejected", this.alarms.handshake !== undefined),
      gauge("backup_old", this.alarms.backup !== undefined),
      gauge("nats_lagging_servers", [
        [["offline"], servers(true)],
        [["behind"], servers(false)],
      ]),
    ];
  }
}
