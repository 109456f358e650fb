/**
 * Operators and scripted devices in the test's process, on any broker.
 *
 * @module
 */
import type { AgentReleaseSpec, AgentReleaseStatus } from "../../contracts/releases/agent_release.ts";
import { type AgentUpgradeAttempt, agentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import {
  BUCKET_SPECS,
  type BucketName,
  BUCKETS,
  deploymentStatusFilter,
  desiredStateFilter,
  generationKey,
} from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { FleetDeploymentSpec, FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { ResourceOf, ResourceStore } from "../../fleet/ports/resource_store.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import type { Bus, BusAdmin } from "../../lib/bus/port.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { createLogger } from "../../lib/log.ts";
import type { Operator, OperatorOptions } from "../../operator/operator.ts";
import { DyingBus } from "../fakes/dying_bus.ts";
import { deployment, release } from "../samples/operator_samples.ts";
import { type DeviceScript, ScriptedDevice } from "../scripted/scripted_device.ts";
import { ScriptedWorkloads, type WorkloadScript } from "../scripted/scripted_workloads.ts";
import { waitUntil } from "../wait_until.ts";
import { startControllers, TEST_BOUNDS } from "./start_operator.ts";

/** No device goes stale because the machine is busy. A test of silence sets its own bounds. */
const PATIENT_BOUNDS = { ...TEST_BOUNDS, staleAfterMs: 600_000, lostAfterMs: 1_200_000 };

/** Makes connections to one broker. */
export interface BrokerAccess {
  /** Copies of each bucket. Default 1. */
  readonly replicas?: number;
  connect(): Promise<Bus & BusAdmin>;
  /** Ends the broker, if the fleet owns it. */
  close?(): Promise<void>;
}

/** A fleet under test. Its end ends everything that it started. */
export class InProcessFleet implements AsyncDisposable {
  readonly bus: Bus & BusAdmin;
  readonly store: ResourceStore;
  readonly devices = new Map<string, ScriptedDevice>();
  readonly operators: Operator[] = [];
  /** What the operators logged. */
  readonly lines: string[] = [];
  readonly #broker: BrokerAccess;
  readonly #ending = new AbortController();
  readonly #running: Promise<void>[] = [];

  private constructor(broker: BrokerAccess, bus: Bus & BusAdmin, store: ResourceStore) {
    this.#broker = broker;
    this.bus = bus;
    this.store = store;
  }

  /** A broker with its buckets. The default store is the embedded one. */
  static async open(broker: BrokerAccess, store?: ResourceStore): Promise<InProcessFleet> {
    const bus = await broker.connect();
    await bus.ensureBuckets(BUCKET_SPECS, 1_000, broker.replicas ?? 1);
    return new InProcessFleet(broker, bus, store ?? new EmbeddedStore(await bus.bucket(BUCKETS.resources)));
  }

  /** A connection of its own; whoever asks for it closes it. */
  connect(): Promise<Bus & BusAdmin> {
    return this.#broker.connect();
  }

  /** Starts an operator on a connection of its own; the returned function stops it alone. */
  async operator(changes: Partial<OperatorOptions> = {}): Promise<() => Promise<void>> {
    const bus = await this.#broker.connect();
    const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
    const controllers = startControllers(bus, {
      buckets: { specs: BUCKET_SPECS, fleetSize: 1_000, replicas: this.#broker.replicas ?? 1 },
      store,
      bounds: PATIENT_BOUNDS,
      log: createLogger({ sink: (line) => this.lines.push(line), format: "json", level: "debug" }),
      ...changes,
    });
    this.operators.push(controllers.operator);
    const running = controllers.running.finally(() => bus.close());
    const stop = async () => void await Promise.all([controllers[Symbol.asyncDispose](), running]);
    // A failure is reported by close().
    this.#ending.signal.addEventListener("abort", () => void stop().catch(() => {}), { once: true });
    this.#running.push(running);
    return stop;
  }

  /** Starts an operator that dies at its n-th write. @returns its bus, which says when it is dead, and how to stop it */
  async doomedOperator(
    nth: number,
    isApplied: boolean,
    changes: Partial<OperatorOptions> = {},
  ): Promise<{ bus: DyingBus; stop: () => Promise<void> }> {
    const bus = new DyingBus(await this.#broker.connect(), nth, isApplied);
    const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
    this.#ending.signal.addEventListener("abort", () => void bus.close(), { once: true });
    const stop = await this.operator({ ...changes, bus, store });
    return {
      bus,
      stop: async () => {
        // What it still waits for ends with the connection.
        await bus.close();
        await stop();
      },
    };
  }

  /** Starts a device. */
  device(id: string, script: DeviceScript = {}): ScriptedDevice {
    const device = new ScriptedDevice(this.bus, id, script);
    this.run(device);
    return device;
  }

  /** Starts a device that a test has made. */
  run(device: ScriptedDevice): void {
    this.devices.set(device.id, device);
    this.#running.push(device.run(this.#ending.signal));
  }

  /** Puts a device into groups, once the operator has made its resource. */
  async groups(id: string, groups: string[], labels: Record<string, string> = {}): Promise<void> {
    await waitUntil(`device ${id} in groups`, async () => {
      const device = await this.store.get("Device", id);
      if (device === null) return false;
      const input = { name: id, labels, spec: { groups } };
      return (await this.store.replace("Device", input, device.metadata.resourceVersion)).ok;
    });
  }

  /** Creates or replaces a release of version 1.1.0 for the group `edge`. */
  async release(name: string, changes: Partial<AgentReleaseSpec> = {}): Promise<void> {
    const input = { name, labels: {}, spec: release({ name, soakSeconds: 0, ...changes }).spec };
    await waitUntil(`release ${name}`, async () => {
      const present = await this.store.get("AgentRelease", name);
      if (present === null) return (await this.store.create("AgentRelease", input)).ok;
      return (await this.store.replace("AgentRelease", input, present.metadata.resourceVersion)).ok;
    });
  }

  /** Starts the part of a device that runs deployments. */
  workloads(id: string, script: WorkloadScript = {}): ScriptedWorkloads {
    const workloads = new ScriptedWorkloads(this.bus, id, script);
    this.#running.push(workloads.run(this.#ending.signal));
    return workloads;
  }

  /** Creates or replaces a deployment for the group `edge`. */
  async deployment(name: string, changes: Partial<FleetDeploymentSpec> = {}): Promise<void> {
    const input = { name, labels: {}, spec: deployment({ name, ...changes }).spec };
    await waitUntil(`deployment ${name}`, async () => {
      const present = await this.store.get("FleetDeployment", name);
      if (present === null) return (await this.store.create("FleetDeployment", input)).ok;
      return (await this.store.replace("FleetDeployment", input, present.metadata.resourceVersion)).ok;
    });
  }

  /** Waits until a deployment has figures. */
  async untilDeployment(
    name: string,
    figures: Partial<FleetDeploymentStatus>,
    timeoutMs?: number,
  ): Promise<void> {
    await this.until("FleetDeployment", name, (resource) => hasFigures(resource.status, figures), timeoutMs);
  }

  /** What a device is assigned, as `name generation` in order of name, and the count of its generation; null without one. */
  async told(id: string): Promise<{ entries: string[]; count: number | null }> {
    const entries: string[] = [];
    let count: number | null = null;
    const bucket = await this.bus.bucket(BUCKETS.desiredState);
    for (const { key, value } of (await snapshotMap(bucket, desiredStateFilter(id))).values()) {
      const document = JSON.parse(new TextDecoder().decode(value));
      if (key === generationKey(id)) count = document.entries;
      else entries.push(`${document.name} ${document.generation}`);
    }
    return { entries: entries.sort(), count };
  }

  /**
   * Whether a device is assigned exactly this, by entries that its generation counts. A device needs no generation if it
   * has never had a deployment, or has yet to report on one.
   */
  async isTold(id: string, entries: readonly string[]): Promise<boolean> {
    const told = await this.told(id);
    if (told.entries.join() !== entries.join()) return false;
    if (told.count !== null || entries.length === 0) return (told.count ?? 0) === entries.length;
    const reports = await snapshotMap(await this.bus.bucket(BUCKETS.deploymentStatus), deploymentStatusFilter(id));
    return reports.size < entries.length;
  }

  /** Waits until {@link isTold} is true. */
  async untilTold(id: string, entries: readonly string[], timeoutMs?: number): Promise<void> {
    try {
      await waitUntil(
        `what ${id} is told`,
        async () => await patiently(() => this.isTold(id, entries)) ?? false,
        timeoutMs,
      );
    } catch (error) {
      const told = await patiently(() => this.told(id));
      throw new Error(`${id} is told ${JSON.stringify(told)}, not ${JSON.stringify(entries)}`, { cause: error });
    }
  }

  /** Waits until a device is assigned exactly this, has reported on it, and has a generation that counts it. */
  async untilCounted(id: string, entries: readonly string[]): Promise<void> {
    await waitUntil(
      `the generation of ${id}`,
      async () => (await patiently(() => this.told(id)))?.count === entries.length,
    );
    await this.untilTold(id, entries);
  }

  /** Waits until a resource is as a test wants it. */
  async until<K extends ResourceKind>(
    kind: K,
    name: string,
    condition: (resource: ResourceOf[K]) => boolean,
    timeoutMs?: number,
  ): Promise<ResourceOf[K]> {
    let last: unknown = null;
    try {
      return await waitUntil(`${kind} ${name}`, async () => {
        const resource = await patiently(() => this.store.get(kind, name));
        last = resource;
        return resource !== null && condition(resource) ? resource : null;
      }, timeoutMs) as ResourceOf[K];
    } catch (error) {
      throw new Error(`${kind} ${name} stays ${JSON.stringify(last)}`, { cause: error });
    }
  }

  /** Waits until a device stands where a test wants it. */
  untilDevice(id: string, condition: (status: NonNullable<Device["status"]>) => boolean): Promise<Device> {
    return this.until("Device", id, ({ status }) => status !== undefined && condition(status));
  }

  /** Waits until a release has figures. */
  async untilRelease(name: string, figures: Partial<AgentReleaseStatus>): Promise<void> {
    await this.until("AgentRelease", name, ({ status }) => hasFigures(status, figures));
  }

  /** The attempt that is in a device's intent key. */
  async intent(id: string): Promise<AgentUpgradeAttempt | null> {
    const entry = await (await this.bus.bucket(BUCKETS.upgradeIntent)).get(id);
    return entry === null ? null : decodeBytes(agentUpgradeAttempt, entry.value, 100_000);
  }

  /** Newest revision of a bucket: it moves with every write. */
  async revision(name: BucketName): Promise<number> {
    return await waitUntil(`a snapshot of ${name}`, () =>
      patiently(async () => {
        let last = 0;
        await (await this.bus.bucket(name)).snapshot(">", ({ revision }) => last = Math.max(last, revision));
        return last;
      }));
  }

  /** Waits until nothing has been written into the operator's buckets for a time. */
  async rest(quietMs = 500, timeoutMs = 20_000): Promise<void> {
    const buckets = [BUCKETS.resources, BUCKETS.upgradeIntent, BUCKETS.desiredState];
    const read = async () => (await Promise.all(buckets.map((name) => this.revision(name)))).join();
    let last = await read();
    let sinceMs = performance.now();
    const isQuiet = async () => {
      const next = await read();
      if (next !== last) [last, sinceMs] = [next, performance.now()];
      return performance.now() - sinceMs > quietMs;
    };
    // Each look reads three whole buckets, and a write between two looks still shows.
    await waitUntil("rest", isQuiet, timeoutMs, quietMs / 3);
  }

  /** Ends everything. */
  async close(): Promise<void> {
    this.#ending.abort();
    await Promise.all(this.#running);
    await this.bus.close();
    await this.#broker.close?.();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

function hasFigures<T extends object>(status: T | undefined, figures: Partial<T>): boolean {
  return status !== undefined &&
    Object.entries(figures).every(([figure, value]) => status[figure as keyof T] === value);
}

/** What is read, or null while the broker is away. */
async function patiently<T>(work: () => Promise<T>): Promise<T | null> {
  try {
    return await work();
  } catch (error) {
    if (isFleetError(error) && error.code.startsWith("E_BUS_")) return null;
    throw error;
  }
}
