/**
 * The containers of one simulated device: the agent's real container loop and status publisher, on a fake Podman.
 *
 * @module
 */
import { Blockers } from "../../../agent/reporting/heartbeat.ts";
import { Rereads } from "../../../agent/reporting/rereads.ts";
import { plainState } from "../../../agent/workloads/desired/plain_workload.ts";
import { applySnapshot, NO_DESIRED_STATE, readSnapshot } from "../../../agent/workloads/desired_state.ts";
import type { WorkloadLoop } from "../../../agent/workloads/loop/workload_loop.ts";
import { StatusPublisher } from "../../../agent/workloads/report/status_publisher.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { deviceSecretKey } from "../../../contracts/containers/secrets.ts";
import { DESIRED_ENTRY_SCHEMA_NEWEST } from "../../../contracts/deployments/entry_schema.ts";
import type { WorkloadSupport } from "../../../contracts/devices/device.ts";
import type { Bus, BusEntry } from "../../../lib/bus/port.ts";
import { silentLogger } from "../../../lib/log.ts";
import { KeptInMemory, startLoop } from "../fleet/start_loop.ts";
import { TickClock } from "../fleet/tick_clock.ts";
import type { ModelDevice } from "../releases/simulated_fleet.ts";
import { TaggedPodman, tagOf } from "./tagged_podman.ts";

export const TODAYS_SUPPORT: WorkloadSupport = { enabled: true, schema: DESIRED_ENTRY_SCHEMA_NEWEST };

// These devices send a heartbeat every 2 s instead of every 30 s, so the agent's intervals are shortened too.
const RESYNC_MS = 4_000;
const PROVEN_MS = 1_000;
const REREAD_MS = 120_000;

/** One run of the agent. It ends when its clock no longer ticks. */
interface AgentProcess {
  readonly startedAtMs: number;
  readonly bootId: string;
  readonly clock: TickClock;
  readonly loop: WorkloadLoop;
  readonly statuses: StatusPublisher;
  /** What the broker held for the device when the process last looked. */
  inbox?: readonly BusEntry[];
  reports?: readonly BusEntry[];
}

export class ContainerHost {
  readonly podman: TaggedPodman;
  /** The tags that the device was told to run, in order; `-` for a removal. */
  readonly orders: string[] = [];
  /** Whether starting the image `cut` takes the device offline. */
  isFragile = false;
  readonly #device: ModelDevice;
  readonly #bus: Bus;
  readonly #kept = new KeptInMemory();
  #process: AgentProcess | undefined;
  #desiredState = NO_DESIRED_STATE;
  #plain = NO_DESIRED_STATE;

  constructor(device: ModelDevice, bus: Bus) {
    this.#device = device;
    this.#bus = bus;
    this.podman = new TaggedPodman(device.world.clock, (tag) => {
      if (tag === "cut" && this.isFragile) device.isOnline = false;
    });
  }

  /** Lets the agent act, given the device's desired state and reports in the broker. */
  tick(inbox: readonly BusEntry[], reports: readonly BusEntry[]): void {
    const agent = this.#ensureProcess();
    agent.clock.tick();
    if (!this.#device.isOnline) {
      delete agent.reports;
      return;
    }
    if (!areSame(agent.inbox, inbox)) {
      this.#follow(inbox);
      agent.loop.wake();
    }
    // The publisher restores lost reports, and sends those that it has put off while the device was offline.
    const lacksReport = reports.length < this.#desiredState.entries.size;
    if (lacksReport || !areSame(agent.reports, reports)) agent.statuses.invalidate();
    agent.inbox = inbox;
    agent.reports = reports;
  }

  #follow(inbox: readonly BusEntry[]): void {
    const { id, workloads } = this.#device;
    this.#desiredState = applySnapshot(this.#desiredState, readSnapshot(id, inbox)).desiredState;
    this.#plain = plainState(this.#desiredState, id, workloads);

    const workload = [...this.#desiredState.entries.values()].at(-1)?.workload;
    const tag = workload?.kind === "containers" ? tagOf(workload.containers[0]?.image ?? "") : "-";
    if (tag !== (this.orders.at(-1) ?? "-")) this.orders.push(tag);
  }

  /** Returns the agent's process, which is a new one if the device has restarted its agent or rebooted. */
  #ensureProcess(): AgentProcess {
    const { bootId, startedAtMs } = this.#device;
    if (this.#process?.bootId !== bootId) {
      this.podman.powerCut();
      this.podman.boot();
    }
    if (this.#process?.startedAtMs !== startedAtMs) this.#process = this.#startProcess();
    return this.#process;
  }

  #startProcess(): AgentProcess {
    const { bootId, id, startedAtMs, world } = this.#device;
    const clock = new TickClock(() => world.clock.nowMs(), () => world.clock.monotonicMs());
    const statuses = this.#startPublisher(clock);
    const loop = startLoop({
      deviceId: id,
      bootId,
      engine: this.podman,
      desiredState: () => this.#plain,
      readDelivered: async (version) => {
        const secrets = await this.#bus.bucket(BUCKETS.deviceSecrets);
        return (await secrets.get(deviceSecretKey(id, version)))?.value ?? null;
      },
      statuses,
      clock,
      kept: this.#kept,
      resyncMs: RESYNC_MS,
      provenMs: PROVEN_MS,
    });
    return { startedAtMs, bootId, clock, loop, statuses };
  }

  #startPublisher(clock: TickClock): StatusPublisher {
    const device = this.#device;
    const publisher = new StatusPublisher({
      deviceId: device.id,
      bootId: device.bootId,
      bus: {
        get connected() {
          return device.isOnline;
        },
      },
      bind: () => this.#bus.bucket(BUCKETS.deploymentStatus),
      blockers: new Blockers(),
      rereads: new Rereads({ intervalMs: REREAD_MS, clock }),
      random: () => 0,
      clock,
      log: silentLogger,
      onProgress: () => {},
    });
    publisher.run(new AbortController().signal);
    return publisher;
  }
}

function areSame(before: readonly BusEntry[] | undefined, now: readonly BusEntry[]): boolean {
  return before?.length === now.length && now.every((entry, index) => entry === before[index]);
}
