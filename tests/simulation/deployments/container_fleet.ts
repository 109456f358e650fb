/**
 * The simulated fleet with one deployment. Its devices run the agent's real container loop on a fake Podman.
 *
 * @module
 */
import { assert } from "@std/assert";
import { type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import type { FleetDeployment, FleetDeploymentSpec } from "../../../contracts/deployments/fleet_deployment.ts";
import { conditionOf } from "../../../fleet/resources/conditions.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { MemoryBucket } from "../../../testing/fakes/memory_bucket.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { type ModelDevice, SimulatedFleet } from "../releases/simulated_fleet.ts";
import { ContainerHost, TODAYS_SUPPORT } from "./container_host.ts";
import type { TaggedPodman } from "./tagged_podman.ts";

export const WEB = "web";
export const HEALTH_CHECK = { healthCheck: { command: ["true"] } };

/** A workload of one container. `tagged_podman.ts` lists the tags whose containers fail. */
export function image(name: string, more: Partial<WorkloadContainer> = {}): Pick<FleetDeploymentSpec, "podmanV0"> {
  return { podmanV0: { containers: [{ name: "app", image: `registry.example/app:${name}`, ...more }] } };
}

export class ContainerFleet extends SimulatedFleet {
  readonly #hosts = new Map<string, ContainerHost>();
  readonly #bus = this.broker.connect();

  /** Adds a device with today's agent. */
  override async add(id: string, changes: Partial<ModelDevice> = {}): Promise<ModelDevice> {
    const device = await super.add(id, { workloads: TODAYS_SUPPORT, ...changes });
    this.#hosts.set(id, new ContainerHost(device, this.#bus));
    return device;
  }

  host(id: string): ContainerHost {
    const host = this.#hosts.get(id);
    assert(host !== undefined, `no device ${id}`);
    return host;
  }

  /** Creates the deployment, or changes these fields of it. */
  async deploy(changes: Partial<FleetDeploymentSpec>): Promise<void> {
    const stored = await this.store.get("FleetDeployment", WEB);
    const written = stored === null
      ? await this.store.create("FleetDeployment", {
        name: WEB,
        labels: {},
        spec: deployment({ name: WEB, ...changes }).spec,
      })
      : await this.store.changeSpec("FleetDeployment", WEB, changes, stored.metadata.resourceVersion);
    if (!written.ok) await this.deploy(changes);
  }

  async deployment(): Promise<FleetDeployment> {
    const stored = await this.store.get("FleetDeployment", WEB);
    assert(stored !== null);
    return stored;
  }

  /** Runs until the deployment's present spec has this condition, such as `Ready AllReady`. */
  async untilCondition(wanted: string): Promise<void> {
    const [type = "", reason] = wanted.split(" ");
    for (let second = 0;; second++) {
      await this.run(1);
      const stored = await this.deployment();
      const found = conditionOf(stored, type);
      if (found?.reason === reason && found?.observedGeneration === stored.metadata.generation) return;
      assert(second < 120, `no ${wanted}: ${JSON.stringify(stored.status)}`);
    }
  }

  /** How many devices have each past, such as `{ "a": 2, "a b": 10 }`. */
  get pasts(): Record<string, number> {
    return tally(this.devices.map(({ id }) => this.pastOf(id)));
  }

  /** The containers that a device has started, in order. A rollback from `b` reads `a b a`, and a removal `a -`. */
  pastOf(id: string): string {
    return this.host(id).podman.past.join(" ");
  }

  /** How many devices have had each sequence of orders. */
  get orders(): Record<string, number> {
    return tally(this.devices.map(({ id }) => this.ordersOf(id)));
  }

  /** The images that a device was told to run, whether it could or not, such as `a missing`. */
  ordersOf(id: string): string {
    return this.host(id).orders.join(" ");
  }

  /** Makes every running container crash once. */
  crashContainers(): void {
    for (const { podman } of this.#hosts.values()) podman.crash();
  }

  /**
   * Restarts the containers together with their agents, so that no agent reports a crash. The restart shows only in the
   * wait for a {@link HEALTH_CHECK}.
   */
  async restartWithAgents(): Promise<void> {
    this.crashContainers();
    this.setHealth("starting");
    for (const device of this.devices) device.restart();
    await this.run(1);
    this.setHealth("healthy");
  }

  /** Sets the result of every health check from now on. */
  setHealth(health: TaggedPodman["health"]): void {
    for (const { podman } of this.#hosts.values()) {
      podman.health = health;
      podman.tick();
    }
  }

  /** Deletes every key of these buckets. Devices publish their reports again. */
  async lose(...buckets: BucketName[]): Promise<void> {
    for (const name of buckets) {
      const bucket = this.bucket(name);
      for (const [key, { revision }] of await snapshotMap(bucket, ">")) await bucket.delete(key, revision);
    }
  }

  bucket(name: BucketName): MemoryBucket {
    return new MemoryBucket(this.#bus, name);
  }

  override async run(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      const desired = this.#entriesByDevice(BUCKETS.desiredState);
      const reports = this.#entriesByDevice(BUCKETS.deploymentStatus);
      for (const [id, host] of this.#hosts) host.tick(desired.get(id) ?? [], reports.get(id) ?? []);
      await super.run(1);
      for (const { podman } of this.#hosts.values()) podman.tick();
    }
  }

  #entriesByDevice(bucket: BucketName) {
    const entries = this.broker.stream(bucket)?.matching(">") ?? [];
    return Map.groupBy(entries.filter(({ deleted }) => !deleted), ({ key }) => key.split(".")[0]);
  }
}

function tally(texts: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const text of texts) counts[text] = (counts[text] ?? 0) + 1;
  return counts;
}

/** Declares a test with a fleet of its own. */
export function containerTest(title: string, body: (world: ContainerFleet) => Promise<void>): void {
  Deno.test(title, async () => {
    await using world = new ContainerFleet();
    await body(world);
  });
}
