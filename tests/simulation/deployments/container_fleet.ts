/**
 * The simulated fleet with one deployment. Its devices read their desired state by the agent's own rule, and report like
 * the oldest agents: no restart counts, and no rollback. They fetch their secrets, and fail on the value `typo`.
 *
 * @module
 */
import { assert } from "@std/assert";
import {
  applySnapshot,
  type DesiredState,
  NO_DESIRED_STATE,
  readSnapshot,
} from "../../../agent/workloads/desired_state.ts";
import { type BucketName, BUCKETS, deploymentStatusKey, desiredEntryKey } from "../../../contracts/buckets.ts";
import { decodeBytes, type Decoder, object, optional } from "../../../contracts/core/codec.ts";
import { whyUnfit } from "../../../contracts/deployments/device_fitness.ts";
import {
  type DeploymentReason,
  type FleetDeployment,
  type FleetDeploymentSpec,
} from "../../../contracts/deployments/fleet_deployment.ts";
import {
  deliveredSecret,
  deviceSecretKey,
  type DeviceValues,
  deviceValues,
  valuesDigest,
} from "../../../contracts/containers/secrets.ts";
import { conditionOf } from "../../../fleet/resources/conditions.ts";
import { snapshotMap } from "../../../lib/bus/snapshot_map.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { MemoryBucket } from "../../../testing/fakes/memory_bucket.ts";
import { deployment } from "../../../testing/samples/operator_samples.ts";
import { SimulatedFleet } from "../releases/simulated_fleet.ts";

export const WEB = "web";
/** How long a container runs before it crashes, if its image is `crash`. */
const CRASH_AFTER_MS = 20_000;
/** The images that fail at once. */
const FAILURES: Readonly<Record<string, DeploymentReason>> = { missing: "ImageUnavailable", flaky: "RolledBack" };

const valuesOnly = object({ values: optional(deviceValues) });

export function image(name: string): Pick<FleetDeploymentSpec, "podmanV0"> {
  return { podmanV0: { containers: [{ name: "app", image: `registry.example/app:${name}` }] } };
}

interface Host {
  desiredState: DesiredState;
  /** What it has run, in order; `-` for a removal. */
  readonly ran: string[];
  startedAtMs: number;
  values?: DeviceValues | undefined;
  /** By version. */
  readonly secrets: Map<string, string>;
  reported?: { readonly key: string; readonly state: string; readonly document: unknown };
}

export class ContainerFleet extends SimulatedFleet {
  /** What the devices report, whatever they run. */
  failure: DeploymentReason | undefined;
  /** Whether devices fail without a delivered secret. By default they have made their own. */
  needsSecrets = false;
  /** Devices that begin to change to the image `cut`, and are never heard from again. */
  readonly fragile = new Set<string>();
  readonly #hosts = new Map<string, Host>();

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
    const pasts = Map.groupBy(this.devices, ({ id }) => this.pastOf(id));
    return Object.fromEntries(pasts.entries().map(([past, devices]) => [past, devices.length]));
  }

  pastOf(id: string): string {
    return this.#hosts.get(id)?.ran.join(" ") ?? "";
  }

  /** Lets a device report its state anew, as when it has started its containers again. */
  restartContainers(id: string): void {
    delete this.#hosts.get(id)?.reported;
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

  readonly #bus = this.broker.connect();

  override async run(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      const entries = await snapshotMap(this.bucket(BUCKETS.desiredState), ">");
      const byDevice = Map.groupBy(entries.values(), ({ key }) => key.split(".")[0]);
      for (const { id, isOnline } of this.devices) {
        if (isOnline) this.#tick(id, readSnapshot(id, byDevice.get(id) ?? []));
      }
      await super.run(1);
    }
  }

  #read<T>(bucket: BucketName, key: string, decoder: Decoder<T>): T | undefined {
    const entry = this.broker.stream(bucket)?.newest(key);
    return entry === undefined || entry.deleted ? undefined : decodeBytes(decoder, entry.value, Infinity);
  }

  /** The values of its secrets, and then of its labels. */
  #valuesOf(id: string, { secrets, values }: Host): string[] {
    const fetched = Object.values(values?.secrets ?? {}).map((version) => {
      const found = this.#read(BUCKETS.deviceSecrets, deviceSecretKey(id, version), deliveredSecret);
      if (found !== undefined) secrets.set(version, atob(found.base64));
      return secrets.get(version) ?? "undelivered";
    });
    return [...fetched, ...Object.values(values?.labels ?? {})];
  }

  #tick(id: string, snapshot: ReturnType<typeof readSnapshot>): void {
    const nowMs = this.clock.nowMs();
    const host: Host = this.#hosts.get(id) ??
      { desiredState: NO_DESIRED_STATE, ran: [], startedAtMs: 0, secrets: new Map() };
    this.#hosts.set(id, host);
    host.desiredState = applySnapshot(host.desiredState, snapshot).desiredState;
    const entry = [...host.desiredState.entries.values()].at(-1);
    const workload = entry?.workload.kind === "containers" ? entry.workload : undefined;
    const stored = entry && this.#read(BUCKETS.desiredState, desiredEntryKey(id, entry.deploymentId), valuesOnly);
    if (stored !== undefined) host.values = stored.values;
    const tag = [workload?.containers[0]?.image.split(":")[1] ?? "-", ...workload ? this.#valuesOf(id, host) : []].join(
      "+",
    );
    if (tag !== (host.ran.at(-1) ?? "-")) {
      host.ran.push(tag);
      host.startedAtMs = nowMs;
    }
    const reports = this.broker.stream(BUCKETS.deploymentStatus);
    const key = entry && deploymentStatusKey(id, entry.deploymentId);
    if (host.reported !== undefined && host.reported.key !== key) {
      reports?.write(host.reported.key, new Uint8Array(), null, true);
      delete host.reported;
    }
    if (entry === undefined || key === undefined) return;
    const hasCrashed = tag.includes("typo") || (tag === "crash" && nowMs - host.startedAtMs >= CRASH_AFTER_MS);
    const support = this.devices.find((device) => device.id === id)?.workloads;
    const unfit = whyUnfit(support, { containers: [...workload?.containers ?? []] });
    const lacksSecret = this.needsSecrets && host.values?.secrets === undefined;
    const reason = unfit?.reason ?? FAILURES[tag.split("+")[0] ?? ""] ?? (lacksSecret ? "SecretMissing" : undefined) ??
      (hasCrashed ? "ContainerRestarts" : this.failure);
    const isCutOff = tag === "cut" && this.fragile.has(id);
    if (isCutOff) Object.assign(this.devices.find((device) => device.id === id) ?? {}, { isOnline: false });
    const { deploymentId, generation, name } = entry;
    const state = `${generation} ${tag} ${reason}`;
    if (host.reported?.state !== state) {
      const at = new Date(nowMs).toISOString();
      const result = reason === undefined
        ? { phase: isCutOff ? "pending" : "ready" }
        : { phase: "failed", reason, error: `app: ${reason}` };
      const document = {
        schema: 1,
        deviceId: id,
        deploymentId,
        name,
        generation,
        values: valuesDigest(host.values),
        ...result,
        containers: [],
        since: at,
        updatedAt: at,
      };
      host.reported = { key, state, document };
    }
    const bytes = bytesOf(host.reported.document);
    if (reports?.newest(key)?.value.join() !== bytes.join()) reports?.write(key, bytes, null, false);
  }
}

/** Declares a test with a fleet of its own. */
export function containerTest(title: string, body: (world: ContainerFleet) => Promise<void>): void {
  Deno.test(title, async () => {
    await using world = new ContainerFleet();
    await body(world);
  });
}
