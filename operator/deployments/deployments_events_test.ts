import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { DESIRED_ENTRIES_MAX } from "../../contracts/core/limits.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { surveyOf } from "../../fleet/deployments/figures.ts";
import { workloadStanding } from "../../fleet/deployments/standing.ts";
import { FakeOperatorContext } from "../../testing/fakes/fake_operator_context.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { DeploymentCache } from "../cache/deployment_cache.ts";
import { Deployments } from "./deployments.ts";

const UID = "5d0c2b0e-6c2e-4a39-8f51-0d3a4b6f7a21";
const OTHER_UID = "5d0c2b0e-6c2e-4a39-8f51-0d3a4b6f7a22";
const { podmanV0 } = deployment({ name: "web" }).spec;

/** The deployment controller, fed by hand. */
class World extends FakeOperatorContext {
  readonly fleet = this.context.fleet;
  readonly cache = new DeploymentCache();
  readonly deployments = new Deployments(
    { ...this.context, heartbeatIntervalMs: 1_000, hasSeenAll: () => true },
    this.cache,
  );
  #revision = 0;

  /** Without the history's queues. */
  override enqueued(): string[] {
    return super.enqueued().filter((line) => !line.startsWith("deployment-"));
  }

  device(name: string, groups: string[]): void {
    const { metadata } = deployment({ name });
    const device: Device = { apiVersion: API_VERSION, kind: "Device", metadata, spec: { groups } };
    this.fleet.putDevice(device);
    this.fleet.putGroups(name, groups);
  }

  put(changes: { generation?: number; resourceVersion?: string; uid?: string } = {}): void {
    const resource = deployment({ name: "web" });
    this.storeEvent("FleetDeployment", {
      kind: "put",
      resource: { ...resource, metadata: { ...resource.metadata, ...changes } },
    });
  }

  desired(key: string, document: unknown, revision = ++this.#revision): void {
    const value = new TextEncoder().encode(document === null ? "" : JSON.stringify(document));
    const entry = { key, value, revision, receivedAtMs: revision, deleted: document === null };
    this.bucketEvent(BUCKETS.desiredState, { kind: "entry", entry });
  }

  report(id: string, uid: string, changes: Record<string, unknown> | null = {}, revision = ++this.#revision): void {
    const at = "2026-06-01T00:00:00.000Z";
    const document = {
      schema: 1,
      deviceId: id,
      deploymentId: uid,
      generation: 1,
      phase: "ready",
      containers: [],
      since: at,
      updatedAt: at,
      ...changes,
    };
    const value = new TextEncoder().encode(changes === null ? "" : JSON.stringify(document));
    const entry = { key: `${id}.${uid}`, value, revision, receivedAtMs: revision, deleted: changes === null };
    this.bucketEvent(BUCKETS.deploymentStatus, { kind: "entry", entry });
  }

  /** What the cached entries and reports add up to. */
  counts() {
    const standingOf = (id: string) => {
      const entry = this.cache.desiredState(id).entries.get(UID)?.content;
      return workloadStanding(deployment({ name: "web" }), entry, this.cache.reports(id).get(UID));
    };
    return surveyOf(new Map(this.cache.devicesWithDeployment("web", UID).map((id) => [id, standingOf(id)]))).counts;
  }

  entry(id: string, uid = UID, generation = 1): void {
    this.desired(`${id}.${uid}`, { schema: 1, deploymentId: uid, name: "web", generation, podmanV0 });
  }
}

Deno.test("a deployment enqueues the devices in its groups and those that have it", () => {
  const world = new World();
  for (const [id, group] of [["d1", "edge"], ["d2", "core"], ["d3", "core"]] as const) world.device(id, [group]);
  world.entry("d3");
  assertEquals(world.enqueued(), ["desired-state d3 later"]);
  world.put();
  assertEquals(world.enqueued(), ["deployment web", "desired-state d1", "desired-state d3"]);
  world.put();
  assertEquals(world.enqueued(), []);
  world.put({ resourceVersion: "2" });
  assertEquals(world.enqueued(), ["deployment web later"]);
});

Deno.test("an observed deletion enqueues the deployment's devices, and an unobserved one does not", () => {
  const world = new World();
  world.put();
  world.entry("d1");
  world.enqueued();
  world.storeEvent("FleetDeployment", { kind: "restarted" });
  world.storeEvent("FleetDeployment", { kind: "current" });
  assertEquals([world.enqueued(), world.cache.isDeleted("web"), world.cache.named("web")], [[], false, undefined]);
  world.put();
  world.enqueued();
  world.storeEvent("FleetDeployment", { kind: "malformed", name: "web", problem: "spec: is missing" });
  assertEquals([world.enqueued(), world.cache.isDeleted("web")], [[], false]);
  world.put();
  world.enqueued();
  world.storeEvent("FleetDeployment", { kind: "delete", name: "web" });
  assertEquals([world.enqueued(), world.cache.isDeleted("web")], [["desired-state d1", "deployment web"], true]);
  // Deleted while nobody watched: its marker comes at the next start, before anything is known of it.
  const next = new World();
  next.entry("d1");
  next.storeEvent("FleetDeployment", { kind: "delete", name: "web" });
  assertEquals(next.enqueued(), ["desired-state d1 later", "desired-state d1", "deployment web"]);
  next.put();
  assertEquals(next.cache.isDeleted("web"), false);
});

Deno.test("a deletion enqueues a device that reports on the deployment, although a restore has lost its entry", () => {
  const world = new World();
  world.put();
  world.report("d1", UID);
  world.enqueued();
  world.storeEvent("FleetDeployment", { kind: "delete", name: "web" });
  assertEquals(world.enqueued(), ["desired-state d1", "deployment web"]);
});

Deno.test("a restarted watch drops missing deployments without treating them as deleted", () => {
  const world = new World();
  world.put();
  world.entry("d1");
  world.enqueued();
  world.storeEvent("FleetDeployment", { kind: "restarted" });
  world.storeEvent("FleetDeployment", { kind: "current" });
  assertEquals([world.cache.named("web"), world.cache.isDeleted("web"), world.enqueued()], [undefined, false, []]);
  world.put();
  world.storeEvent("FleetDeployment", { kind: "restarted" });
  world.put();
  world.storeEvent("FleetDeployment", { kind: "current" });
  assertEquals(world.cache.named("web")?.uid, UID);
});

Deno.test("the operator ignores its own writes when the watch echoes them", () => {
  const world = new World();
  world.put();
  world.enqueued();
  world.cache.putEntry("d1", UID, { revision: 5, name: "web", receivedAtMs: 5 });
  world.desired(`d1.${UID}`, { schema: 1, deploymentId: UID, name: "web", generation: 1 }, 5);
  assertEquals(world.enqueued(), []);
  world.desired(`d1.${UID}`, null, 6);
  assertEquals(world.enqueued(), ["deployment web", "desired-state d1 later"]);
  world.desired(`d1.${UID}`, null, 6);
  assertEquals(world.enqueued(), []);
});

Deno.test("a bucket that comes back without documents enqueues every device", () => {
  const world = new World();
  world.put();
  for (const id of ["d1", "d2"]) {
    world.entry(id);
    world.desired(`${id}._generation`, { schema: 1, generation: 9, entries: 1, updatedAt: "2026-06-01T00:00:00.000Z" });
    world.report(id, UID);
  }
  assertEquals(world.counts(), {
    targets: 2,
    ready: 2,
    failed: 0,
    pending: 0,
    waiting: 0,
    due: 0,
  });
  world.enqueued();
  world.bucketEvent(BUCKETS.desiredState, { kind: "restarted" });
  world.entry("d2");
  world.enqueued();
  world.bucketEvent(BUCKETS.desiredState, { kind: "current" });
  assertEquals(world.enqueued().filter((line) => line.startsWith("desired-state ")), [
    "desired-state d1",
    "desired-state d1",
    "desired-state d2",
  ]);
  assertEquals([world.cache.desiredState("d1").entries.size, world.cache.desiredState("d1").generation], [0, null]);
  assertEquals([world.cache.desiredState("d2").entries.size, world.cache.desiredState("d2").generation], [1, null]);
  world.bucketEvent(BUCKETS.deploymentStatus, { kind: "restarted" });
  world.report("d2", UID, {}, 99);
  world.bucketEvent(BUCKETS.deploymentStatus, { kind: "current" });
  assertEquals([world.cache.reports("d1").size, world.cache.reports("d2").size], [0, 1]);
});

Deno.test("a report enqueues its deployment once, and that of an unknown deployment nothing", () => {
  const world = new World();
  world.put();
  world.entry("d1");
  world.enqueued();
  world.report("d1", UID, {}, 50);
  // Without a generation, what it reports of decides whether it gets one.
  assertEquals(world.enqueued(), ["deployment web", "desired-state d1 later"]);
  world.cache.putGeneration("d1", { revision: 1, value: { generation: 1, entries: 1 } });
  world.report("d1", UID, {}, 50);
  world.report("d1", OTHER_UID);
  assertEquals(world.enqueued(), []);
  world.report("d1", UID, { phase: "failed", error: "app: no" });
  assertEquals(world.enqueued(), ["deployment web"]);
  world.report("d1", UID, null);
  assertEquals([world.enqueued(), world.counts()], [
    ["deployment web"],
    { targets: 1, ready: 0, failed: 0, pending: 1, waiting: 0, due: 0 },
  ]);
});

for (const count of [DESIRED_ENTRIES_MAX - 1, DESIRED_ENTRIES_MAX, DESIRED_ENTRIES_MAX + 1]) {
  Deno.test(`of ${count} reports without an entry, at most ${DESIRED_ENTRIES_MAX} per device are kept`, () => {
    const world = new World();
    const uid = (index: number) => `5d0c2b0e-6c2e-4a39-8f51-${String(index).padStart(12, "0")}`;
    for (let index = 0; index < count; index++) world.report("d1", uid(index));
    assertEquals(world.cache.reports("d1").size, Math.min(count, DESIRED_ENTRIES_MAX));
    assertEquals(world.context.malformed.count, Math.max(0, count - DESIRED_ENTRIES_MAX));
    // One that the device was assigned is taken all the same.
    world.entry("d1");
    world.report("d1", UID);
    assertEquals(world.cache.reports("d1").has(UID), true);
  });
}

Deno.test("invalid keys are reported, and those of a device count", () => {
  const world = new World();
  world.desired("Not A Device.x", {});
  world.desired("d1", {});
  world.report("d1", "no-uuid");
  assertEquals([world.context.malformed.count, [...world.cache.deviceIds]], [3, []]);
  world.desired("d1.notes", { by: "hand" });
  assertEquals([...world.cache.desiredState("d1").entries.keys()], ["notes"]);
  assertEquals(world.context.malformed.count, 4);
});
