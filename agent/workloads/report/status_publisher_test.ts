import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS, deploymentStatusKey } from "../../../contracts/buckets.ts";
import { decodeBytes } from "../../../contracts/core/codec.ts";
import { type DeploymentStatus, deploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { busError } from "../../../lib/bus/bus_error.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../../testing/fakes/memory_bus.ts";
import { DEVICE_ID, uuidOf } from "../../../testing/samples/agent_samples.ts";
import { Blockers } from "../../reporting/heartbeat.ts";
import { Rereads } from "../../reporting/rereads.ts";
import type { DeploymentView } from "./deployment_view.ts";
import { StatusPublisher } from "./status_publisher.ts";

const REREAD_MS = 600_000;
const A = uuidOf(1);
const READY: DeploymentView = {
  deploymentId: A,
  name: "web",
  generation: 3,
  phase: "ready",
  containers: [{ name: "app", state: "running" }],
};
const FAILED: DeploymentView = { ...READY, phase: "failed", reason: "StartFailed", error: "app: no" };

class World {
  readonly clock = new FakeClock();
  readonly broker = new MemoryBroker(() => this.clock.nowMs());
  readonly operator = this.broker.connect();
  readonly device = this.broker.connect();
  readonly blockers = new Blockers();
  hasBucket = true;
  isCrowded = false;
  readonly #ending = new AbortController();
  #running: Promise<void> = Promise.resolve();

  static async use(test: (world: World, statuses: StatusPublisher) => Promise<void>): Promise<void> {
    const world = new World();
    await world.operator.ensureBuckets(BUCKET_SPECS, 1, 1);
    try {
      await test(world, world.begin());
    } finally {
      world.#ending.abort();
      await world.#running;
    }
  }

  begin(bootId?: string): StatusPublisher {
    const statuses = new StatusPublisher({
      deviceId: DEVICE_ID,
      ...bootId !== undefined && { bootId },
      bus: this.device,
      bind: () => {
        if (!this.hasBucket) return Promise.reject(busError("E_BUS_NO_BUCKET", "Cannot bind bucket deployment-status"));
        if (this.isCrowded) return Promise.reject(busError("E_BUS_CONSUMER_LIMIT", "Cannot read deployment-status"));
        return this.device.bucket(BUCKETS.deploymentStatus);
      },
      blockers: this.blockers,
      rereads: new Rereads({ intervalMs: REREAD_MS, clock: this.clock }),
      random: () => 0.5,
      clock: this.clock,
      log: silentLogger,
      onProgress: () => {},
    });
    this.#running = statuses.run(this.#ending.signal);
    return statuses;
  }

  async status(deploymentId = A): Promise<DeploymentStatus | null> {
    const bucket = await this.operator.bucket(BUCKETS.deploymentStatus);
    const entry = await bucket.get(deploymentStatusKey(DEVICE_ID, deploymentId));
    return entry === null ? null : decodeBytes(deploymentStatus, entry.value, 32_768);
  }

  async put(deploymentId: string, document: unknown): Promise<void> {
    const bucket = await this.operator.bucket(BUCKETS.deploymentStatus);
    await bucket.put(deploymentStatusKey(DEVICE_ID, deploymentId), bytesOf(document));
  }

  async revision(): Promise<number> {
    const bucket = await this.operator.bucket(BUCKETS.deploymentStatus);
    return (await bucket.get(deploymentStatusKey(DEVICE_ID, A)))?.revision ?? 0;
  }
}

function boardTest(name: string, test: (world: World, statuses: StatusPublisher) => Promise<void>): void {
  Deno.test("a status from an earlier boot is published again, and keeps the start of its phase", () =>
    World.use(async (world) => {
      const since = "2020-01-01T00:00:00.000Z";
      await world.put(A, { schema: 1, deviceId: DEVICE_ID, ...READY, bootId: "boot-1", since, updatedAt: since });
      world.begin("boot-2").show([READY], true);
      await world.clock.advance(1_000);
      const status = await world.status();
      assertEquals([status?.bootId, status?.since], ["boot-2", since]);
    }));

  Deno.test(`StatusPublisher: ${name}`, () => World.use(test));
}

boardTest("writes each change once, and keeps the time at which the phase began", async (world, statuses) => {
  statuses.show([READY], true);
  await world.clock.advance(1_000);
  const first = await world.status();
  assertEquals([first?.phase, first?.deviceId, first?.deploymentId, first?.generation], ["ready", DEVICE_ID, A, 3]);
  assertEquals(first?.since, first?.updatedAt);
  const revision = await world.revision();
  statuses.show([{ ...READY }], true);
  statuses.invalidate();
  await world.clock.advance(60_000);
  assertEquals(await world.revision(), revision);
  statuses.show([FAILED], true);
  await world.clock.advance(60_000);
  const failed = await world.status();
  assertEquals([failed?.phase, failed?.reason, failed?.error], ["failed", "StartFailed", "app: no"]);
  assert(failed !== null && first !== null && failed.since > first.since);
  statuses.show([{ ...FAILED, error: "app: still no" }], true);
  await world.clock.advance(60_000);
  const still = await world.status();
  assertEquals([still?.error, still?.since], ["app: still no", failed.since]);
  assert(still !== null && still.updatedAt > failed.updatedAt);
});

boardTest(
  "a phase begins anew with another version or revision, but not when the first is added",
  async (world, statuses) => {
    const publish = async (named: Partial<DeploymentView>) => {
      statuses.show([{ ...READY, ...named }], true);
      await world.clock.advance(60_000);
      const status = await world.status();
      assertEquals([status?.version, status?.revision], [named.version, named.revision]);
      return status?.since;
    };
    const first = await publish({});
    assertEquals(await publish({ version: "a" }), first);
    const later = [await publish({ version: "b" }), await publish({ version: "b", revision: 2 })];
    assertEquals(new Set([first, ...later]).size, 3);
  },
);

boardTest("counts a deployment as under way until it is ready or has failed", async (_, statuses) => {
  const phases = ["pending", "progressing", "ready", "failed"] as const;
  const underWay = phases.filter((phase) => {
    statuses.show([{ ...READY, phase }], true);
    return statuses.isAnyUnderWay;
  });
  assertEquals(underWay, ["pending", "progressing"]);
});

boardTest("a restarted agent adopts the published statuses without rewriting them", async (world, statuses) => {
  statuses.show([READY], true);
  await world.clock.advance(1_000);
  const [before, revision] = [await world.status(), await world.revision()];
  world.begin().show([READY], true);
  await world.clock.advance(60_000);
  assertEquals([await world.status(), await world.revision()], [before, revision]);
});

boardTest(
  "deletes stale statuses, even an earlier process's, once the desired state is complete",
  async (world, statuses) => {
    await world.put(uuidOf(2), { ...READY, schema: 1 });
    statuses.show([READY], false);
    await world.clock.advance(1_000);
    const bucket = await world.operator.bucket(BUCKETS.deploymentStatus);
    assert(await bucket.get(deploymentStatusKey(DEVICE_ID, uuidOf(2))) !== null);
    statuses.show([READY], true);
    await world.clock.advance(1_000);
    assertEquals(await bucket.get(deploymentStatusKey(DEVICE_ID, uuidOf(2))), null);
    statuses.show([], true);
    await world.clock.advance(1_000);
    assertEquals(await world.status(), null);
    // It may come back.
    statuses.show([READY], true);
    await world.clock.advance(1_000);
    assertEquals((await world.status())?.phase, "ready");
  },
);

boardTest("overwrites a foreign status and restores a lost one", async (world, statuses) => {
  await world.put(A, { something: "else" });
  statuses.show([READY], true);
  await world.clock.advance(1_000);
  assertEquals((await world.status())?.phase, "ready");
  await (await world.operator.bucket(BUCKETS.deploymentStatus)).delete(deploymentStatusKey(DEVICE_ID, A));
  await world.clock.advance(5 * REREAD_MS);
  assertEquals((await world.status())?.phase, "ready");
});

boardTest("a missing bucket is reported and awaited, and blocks nothing", async (world, statuses) => {
  world.hasBucket = false;
  statuses.show([READY], true);
  await world.clock.advance(60_000);
  assertStringIncludes(world.blockers.text() ?? "", "deployment-status: Cannot bind bucket deployment-status");
  world.hasBucket = true;
  await world.clock.advance(60_000);
  assertEquals(world.blockers.text(), undefined);
  assertEquals((await world.status())?.phase, "ready");
});

boardTest("after a reconnect, restores a status at once and removes a leftover later", async (world, statuses) => {
  statuses.show([READY], true);
  await world.clock.advance(1_000);
  await world.put(uuidOf(2), await world.status());
  await world.put(A, {});
  statuses.invalidate();
  await world.clock.advance(REREAD_MS / 10);
  assertEquals([(await world.status())?.phase, (await world.status(uuidOf(2)))?.phase], ["ready", "ready"]);
  await world.clock.advance(REREAD_MS / 4);
  assertEquals(await world.status(uuidOf(2)), null);
});

boardTest("waits out the server's consumer limit without reporting it", async (world, statuses) => {
  world.isCrowded = true;
  statuses.show([READY], true);
  await world.clock.advance(60_000);
  assertEquals(world.blockers.text(), undefined);
  world.isCrowded = false;
  await world.clock.advance(60_000);
  assertEquals((await world.status())?.phase, "ready");
});

Deno.test("a status that would be too large omits the images of its last containers", () =>
  World.use(async (world, statuses) => {
    const image = `registry.example/${"a".repeat(400)}:1`;
    const containers = Array.from(
      { length: 64 },
      (_, index) => ({ name: `c${index}`, state: "running" as const, image, nextImage: image }),
    );
    statuses.show([{ ...READY, containers }], true);
    await world.clock.advance(1_000);
    const reported = (await world.status())?.containers ?? [];
    assertEquals([reported.length, reported[0], reported[63]], [64, containers[0], { name: "c63", state: "running" }]);
  }));

Deno.test("a server that has gone back loses the status of a removed deployment at once, also after a restart", async () => {
  for (const isWhole of [true, false]) {
    await World.use(async (world, statuses) => {
      statuses.show([READY], isWhole);
      await world.clock.advance(1_000);
      const [removed, status] = [uuidOf(2), await world.status()];
      await world.put(removed, { ...status, deploymentId: removed });
      await world.put(A, { ...status, generation: 2 });
      statuses.setServerBehind(true);
      await world.clock.advance(1_000);
      assertEquals([await world.status(removed), (await world.status())?.generation], [null, 3]);
    });
  }
});

Deno.test("StatusPublisher deletes the status of a superseded deployment, also if the list is incomplete", () =>
  World.use(async (world, statuses) => {
    const [other, successor] = [uuidOf(2), uuidOf(3)];
    statuses.show([READY, { ...READY, deploymentId: other, name: "other" }], true);
    await world.clock.advance(1_000);
    statuses.show([{ ...READY, deploymentId: successor }], false);
    await world.clock.advance(1_000);
    const found = await Promise.all([A, other, successor].map((id) => world.status(id)));
    assertEquals(found.map((status) => status?.name), [undefined, "other", "web"]);
  }));
