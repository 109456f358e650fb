import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { DeviceInfo } from "../../../contracts/devices/device.ts";
import { LONG_STOPS_V1 } from "../../../contracts/updater/updater_protocol.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { BUILDS } from "./changes.ts";
import { stackSpec } from "./stack.ts";
import { GROUP } from "./truth.ts";
import { World } from "./world.ts";

/** A fleet of one device, whose updater is too old for long stops. */
async function tillWith(stopTimeoutSeconds: number): Promise<World> {
  const world = new World(1);
  await world.add("till", { build: BUILDS[0], installS: 5, schema: 7 });
  await world.run(35);
  await world.startOperator();
  await world.setSecret(GROUP, "first");
  const spec = stackSpec({ hasVolume: true, warmUpS: 0 }, { db: 1, migrate: 1, app: 1 });
  const containers = spec.podmanV0.containers.map((one) => ({ ...one, stopTimeoutSeconds }));
  await world.command("apply -f -", await world.edited("deployment", { podmanV0: { containers }, soakSeconds: 0 }));
  await world.run(60);
  return world;
}

/** Publishes an edited copy of the device's documents in a bucket, and returns the findings that follow. */
async function findingsAfter<Document>(
  world: World,
  bucket: typeof BUCKETS.deploymentStatus | typeof BUCKETS.deviceInfo,
  edit: (document: Document) => void,
) {
  for (const { key, value } of world.broker.stream(bucket)?.matching(">") ?? []) {
    const document = JSON.parse(new TextDecoder().decode(value));
    edit(document);
    world.publish(bucket, key, bytesOf(document));
  }
  await world.run(15);
  return (await world.status()).findings.map(({ code, urgent }) => [code, urgent]);
}

Deno.test("status says that a shutdown would cut a stop short, until the updater is upgraded", async () => {
  await using world = await tillWith(61);
  assertEquals(await findingsAfter(world, BUCKETS.deviceInfo, () => {}), [["ShutdownCutsStops", false]]);
  const upgrade = ({ updater }: DeviceInfo) => updater?.capabilities.push(LONG_STOPS_V1);
  assertEquals(await findingsAfter(world, BUCKETS.deviceInfo, upgrade), []);
});

Deno.test("status reports a kill for as long as the device does", async () => {
  await using world = await tillWith(60);
  const findingsWith = (containers: string[]) =>
    findingsAfter(world, BUCKETS.deploymentStatus, (status: { killed?: object[]; updatedAt: string }) => {
      status.killed = containers.map((container) => ({ container, at: status.updatedAt, stopTimeoutSeconds: 60 }));
    });
  assertEquals(await findingsWith(["db"]), [["ContainerKilled", false]]);
  assertEquals(await findingsWith([]), []);
});
