/** NATS loses buckets under a running operator, whose watches come back one by one. */
import { assertEquals } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { kindFilter } from "../../../fleet/stores/resource_document.ts";
import { ContainerFleet, image } from "./container_fleet.ts";

/** The watches on which the plan for a device depends, each with its bucket. */
const WATCHES = {
  devices: BUCKETS.resources,
  deployments: BUCKETS.resources,
  entries: BUCKETS.desiredState,
  reports: BUCKETS.deploymentStatus,
  /** The watches of all other buckets come back together. */
  others: BUCKETS.deviceInfo,
} as const;
type Watch = keyof typeof WATCHES;

const LOSSES: Readonly<Record<string, readonly BucketName[]>> = {
  "the resources": [BUCKETS.resources],
  "the resources and the desired state": [BUCKETS.resources, BUCKETS.desiredState],
  "the resources and the reports": [BUCKETS.resources, BUCKETS.deploymentStatus],
  "the desired state, the reports, the rollouts and the infos": [
    BUCKETS.desiredState,
    BUCKETS.deploymentStatus,
    BUCKETS.releaseRollout,
    BUCKETS.deviceInfo,
  ],
  "all buckets": BUCKET_SPECS.map(({ name }) => name),
};

/** Longer than the operator waits before it reacts to a report. In s. */
const STEP_S = 3;

function watchOf(bucket: BucketName, filter: string): Watch {
  if (bucket === BUCKETS.resources && filter === kindFilter("Device")) return "devices";
  if (bucket === BUCKETS.resources && filter === kindFilter("FleetDeployment")) return "deployments";
  if (bucket === BUCKETS.desiredState) return "entries";
  return bucket === BUCKETS.deploymentStatus ? "reports" : "others";
}

function ordersOf(watches: readonly Watch[]): Watch[][] {
  if (watches.length === 0) return [[]];
  return watches.flatMap((first) =>
    ordersOf(watches.filter((watch) => watch !== first)).map((rest) => [first, ...rest])
  );
}

/** What a device has run by the time all watches are back. */
async function pastAfterLoss(
  lost: readonly BucketName[],
  order: readonly Watch[],
  namespace?: string,
): Promise<string> {
  await using world = new ContainerFleet();
  const stalls = new Map<Watch, PromiseWithResolvers<void>>();
  const device = await world.add("d0");
  await world.deploy({ ...image("a"), soakSeconds: 0 });
  await world.operator({
    ...defined({ namespace }),
    stall: (bucket, filter) => stalls.get(watchOf(bucket, filter))?.promise,
  });
  await world.untilCondition("Ready AllReady");

  for (const watch of order) stalls.set(watch, Promise.withResolvers());
  for (const spec of BUCKET_SPECS.filter(({ name }) => lost.includes(name))) {
    world.broker.deleteBucket(spec.name);
    world.broker.createBucket(spec, 100);
  }
  // An agent publishes its info again when it finds it missing.
  device.restart();
  for (const watch of order) {
    stalls.get(watch)?.resolve();
    await world.run(STEP_S);
  }
  await world.run(STEP_S);
  return world.pastOf(device.id);
}

async function harmfulOrders(lost: readonly BucketName[], namespace?: string): Promise<string[]> {
  const broken = (Object.keys(WATCHES) as Watch[]).filter((watch) => lost.includes(WATCHES[watch]));
  const harmful: string[] = [];
  for (const order of ordersOf(broken)) {
    if (await pastAfterLoss(lost, order, namespace) !== "a") harmful.push(order.join(", "));
  }
  return harmful;
}

for (const [what, lost] of Object.entries(LOSSES)) {
  Deno.test(`losing ${what} removes no container, in whichever order the watches come back`, async () => {
    assertEquals(await harmfulOrders(lost), []);
  });
}

Deno.test("losing a Kubernetes namespace together with the desired state removes no container either", async () => {
  assertEquals(await harmfulOrders([BUCKETS.resources, BUCKETS.desiredState], "fleet"), []);
});
