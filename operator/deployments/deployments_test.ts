import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS, desiredEntryKey } from "../../contracts/buckets.ts";
import type { FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { workloadEntry } from "../../fleet/deployments/entries.ts";
import { EMBEDDED_STORE, type ResourceStore } from "../../fleet/ports/resource_store.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { FakeOperatorContext } from "../../testing/fakes/fake_operator_context.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { DeploymentCache } from "../cache/deployment_cache.ts";
import { Deployments } from "./deployments.ts";

const WEB = deployment({ name: "web" });

/** A reconciler whose writes are listed as reason of `Ready` and number of targets. */
function world() {
  const [clock, cache, written] = [new FakeClock(), new DeploymentCache(), [] as string[]];
  let version = 1;
  const devices = { areAllSeen: true };
  const replaceStatus = (_kind: string, name: string, status: FleetDeploymentStatus) => {
    written.push(`${status.conditions?.[1]?.reason} ${status.targets}`);
    const resource = deployment({ name });
    const metadata = { ...resource.metadata, resourceVersion: `w${++version}` };
    return Promise.resolve({ ok: true, resource: { ...resource, metadata, status } });
  };
  const broker = new MemoryBroker();
  for (const spec of BUCKET_SPECS) broker.createBucket(spec, 10);
  const get = (_kind: string, name: string) => Promise.resolve(cache.named(name)?.resource ?? null);
  const operator = new FakeOperatorContext({
    clock,
    bucket: (name) => broker.connect().bucket(name),
    store: { id: EMBEDDED_STORE, get, replaceStatus } as unknown as ResourceStore,
  });
  const reconciler = new Deployments(
    { ...operator.context, heartbeatIntervalMs: 1_000, hasSeenAll: () => devices.areAllSeen },
    cache,
  );
  const assign = (id: string) => {
    const uid = cache.named("web")?.uid ?? "";
    const value = bytesOf(workloadEntry(WEB, WEB.spec, 1));
    const entry = { key: desiredEntryKey(id, uid), value, revision: 1, receivedAtMs: 0, deleted: false };
    operator.bucketEvent(BUCKETS.desiredState, { kind: "entry", entry });
  };
  return { clock, cache, devices, written, reconciler, assign };
}

Deno.test("several changes within the interval are coalesced into one write", async () => {
  const { clock, reconciler, assign, cache, written } = world();
  cache.putDeployment(WEB);
  assertEquals(await reconciler.reconcile("web"), null);
  assign("d1");
  await clock.advance(100);
  assertEquals(await reconciler.reconcile("web"), 900);
  assign("d2");
  await clock.advance(300);
  assertEquals(await reconciler.reconcile("web"), 600);
  await clock.advance(600);
  assertEquals(await reconciler.reconcile("web"), null);
  await clock.advance(1_000);
  assertEquals(await reconciler.reconcile("web"), null);
  assertEquals(written, ["NoTargets 0", "NotAllReady 2"]);
});

Deno.test("a starting operator writes no status until it has seen every device", async () => {
  const { reconciler, assign, cache, devices, written } = world();
  devices.areAllSeen = false;
  cache.putDeployment(WEB);
  assign("d1");
  await reconciler.reconcile("web");
  assertEquals(written, []);
  devices.areAllSeen = true;
  await reconciler.reconcile("web");
  assertEquals(written, ["NotAllReady 1"]);
});

Deno.test("a new spec is counted while devices are looked up, and once placed it stays so", async () => {
  const { clock, reconciler, assign, cache, devices, written } = world();
  cache.putDeployment(deployment({ name: "other" }));
  await reconciler.reconcile("other");
  cache.putDeployment(WEB);
  for (const [id, areAllSeen] of [["d1", false], ["d2", true], ["d3", false]] as const) {
    devices.areAllSeen = areAllSeen;
    assign(id);
    await clock.advance(1_000);
    await reconciler.reconcile("web");
  }
  assertEquals(written.slice(1), ["Placing 1", "NotAllReady 2", "NotAllReady 3"]);
});

Deno.test("a deleted deployment gets no status write", async () => {
  const { reconciler, cache, written } = world();
  cache.putDeployment(WEB);
  cache.dropDeployment("web", true);
  assertEquals([await reconciler.reconcile("web"), written], [null, []]);
});
