import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { STABLE_VERSIONS_PREFIX } from "../../contracts/history/stable_versions.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { workloadOfSize } from "../../testing/samples/operator_samples.ts";

const device = (name: string, group = "edge") => ({ kind: "Device", metadata: { name }, spec: { groups: [group] } });

function deployment(name: string, sizeKiB: number, { tag = 1, groups = ["edge"] } = {}) {
  const spec = { allowedGroups: groups, targetSelector: {}, podmanV0: workloadOfSize(sizeKiB, tag) };
  return { kind: "FleetDeployment" as const, metadata: { name }, spec };
}

function apply(fleet: MemoryFleet, flags: string, ...items: object[]) {
  const list = { apiVersion: "v1", kind: "List", items: items.map((item) => ({ apiVersion: API_VERSION, ...item })) };
  return runLine(fleet, `apply -f - ${flags}`, { readInput: () => Promise.resolve(bytesOf(list)) });
}

/** Its `desired-state` has 16.6 MiB, which is 170 KiB for each of its 100 devices in `edge`. */
async function shopFleet(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  const devices = Array.from({ length: 100 }, (_, index) => device(`d${index}`));
  const { code, err } = await apply(fleet, "", ...devices, device("spare", "lab"), deployment("shop", 100));
  assertEquals([code, err.includes("bucket")], [0, false], err);
  return fleet;
}

/** As `kubectl` would, without any check. */
async function store(fleet: MemoryFleet, { kind, metadata: { name }, spec }: ReturnType<typeof deployment>) {
  await fleet.store.create(kind, { name, labels: {}, spec });
}

Deno.test("apply and its preview refuse a deployment that would not fit, and name a fleetSize that is enough", async () => {
  const fleet = await shopFleet();
  for (const flags of ["--dry-run", ""]) {
    const { code, err } = await apply(fleet, flags, device("new"), deployment("kiosk", 100));
    assertStringIncludes(
      err,
      "Cannot apply fleetdeployment/kiosk: the bucket desired-state would need 19.9 MiB, and has 16.6 MiB",
    );
    assertStringIncludes(err, "'install.sh --control-plane --fleet-size 200'");
    assertEquals(code, 4);
  }
  assertEquals([await fleet.store.get("Device", "new"), await fleet.store.get("FleetDeployment", "kiosk")], [
    null,
    null,
  ]);
  await fleet.bus.ensureBuckets(BUCKET_SPECS, 200, 1);
  const { code, err } = await apply(fleet, "", device("new"), deployment("kiosk", 100));
  assertEquals([code, err.includes("bucket")], [0, false], err);
});

Deno.test("apply warns from where status would call the bucket full, and refuses from where it is", async () => {
  const fleet = await shopFleet();
  const outcomes = [];
  for (const sizeKiB of [51, 52, 68, 69]) {
    const { code, err } = await apply(fleet, "--dry-run", deployment("kiosk", sizeKiB));
    outcomes.push([code, err.includes("warning: the bucket desired-state")]);
  }
  assertEquals(outcomes, [[0, false], [0, true], [0, true], [4, false]]);
});

Deno.test("in an overfull fleet, apply refuses only more targets and a larger workload that is not stable", async () => {
  const fleet = await shopFleet();
  await store(fleet, deployment("kiosk", 100));
  const uid = (await fleet.store.get("FleetDeployment", "shop"))?.metadata.uid;
  const versions = [{ digest: workloadVersion(workloadOfSize(110, 1)), generation: 1 }];
  const lists = await fleet.bus.bucket(BUCKETS.releaseRollout);
  await lists.put(`${STABLE_VERSIONS_PREFIX.FleetDeployment}shop`, bytesOf({ schema: 1, uid, versions }));
  const changes: [string, object, number][] = [
    ["another image", deployment("shop", 100, { tag: 2 }), 0],
    ["a smaller workload", deployment("shop", 90), 0],
    ["fewer targets", deployment("shop", 100, { groups: ["lab"] }), 0],
    ["a larger stable workload", deployment("shop", 110), 0],
    ["a device", device("new"), 0],
    ["a deployment without targets", deployment("later", 10, { groups: ["none"] }), 0],
    ["a larger workload", deployment("shop", 105), 4],
    ["more targets", deployment("shop", 100, { groups: ["edge", "lab"] }), 4],
    ["a further deployment", deployment("tiny", 1), 4],
  ];
  for (const [what, manifest, code] of changes) {
    assertEquals((await apply(fleet, "--dry-run", manifest)).code, code, what);
  }
});

Deno.test("apply checks the space of resources, and warns of that of the stable versions", async () => {
  const fleet = await shopFleet();
  const large = (count: number, from: number, group: string) =>
    Array.from({ length: count }, (_, index) => deployment(`d${from + index}`, 120, { groups: [group] }));
  for (const one of large(40, 0, "lab")) await store(fleet, one);
  await fleet.bus.space.enlarge(BUCKETS.desiredState, 2 ** 30);
  const warned = await apply(fleet, "--dry-run", ...large(30, 40, "lab"));
  assertStringIncludes(warned.err, "warning: the bucket release-rollout would need");
  assertEquals(warned.code, 0);
  for (const one of large(80, 40, "none")) await store(fleet, one);
  const refused = await apply(fleet, "", ...large(20, 120, "none"));
  assertStringIncludes(refused.err, "the bucket fleet-resources would need");
  assertEquals(refused.code, 4);
});

Deno.test("apply takes back an edit whose removal still waits, also in an overfull fleet", async () => {
  const fleet = await shopFleet();
  await store(fleet, deployment("kiosk", 100, { groups: ["Edge"] }));
  assertEquals((await apply(fleet, "--dry-run", deployment("kiosk", 100))).code, 4);
  const { resourceVersion = "" } = (await fleet.store.get("FleetDeployment", "kiosk"))?.metadata ?? {};
  const status = {
    observedGeneration: 1,
    targets: 0,
    ready: 0,
    pending: 0,
    failed: 0,
    retained: { devices: 100, generation: 1 },
  };
  await fleet.store.replaceStatus("FleetDeployment", "kiosk", status, resourceVersion);
  assertEquals((await apply(fleet, "--dry-run", deployment("kiosk", 100))).code, 0);
});
