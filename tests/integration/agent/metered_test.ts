/**
 * The metered setting between a real operator and a real agent, on a broker in memory.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { BUCKETS, meteringKey } from "../../../contracts/buckets.ts";
import type { DeviceSpec } from "../../../contracts/membership/device_resource.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { DEVICE_ID, uuidOf } from "../../../testing/samples/agent_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

async function openFleet(device: InProcessDevice) {
  device.config = { ...device.config, bounds: { ...device.config.bounds, heartbeatIntervalMs: 5 } };
  const fleet = await InProcessFleet.open({ connect: () => Promise.resolve(device.broker.connect()) });
  const orders = await fleet.bus.bucket(BUCKETS.systemUpgradeIntent);
  return {
    fleet,
    untilOrder: (exists: boolean) =>
      waitUntil("the order", async () => (await orders.get(meteringKey(DEVICE_ID)) !== null) === exists),
    change: (spec: Partial<DeviceSpec>) =>
      waitUntil("the spec", async () => {
        const version = (await fleet.store.get("Device", DEVICE_ID))?.metadata.resourceVersion;
        return version !== undefined && (await fleet.store.changeSpec("Device", DEVICE_ID, spec, version)).ok;
      }),
    untilMetered: (wanted: boolean | undefined) => fleet.untilDevice(DEVICE_ID, ({ metered }) => metered === wanted),
  };
}

Deno.test("a device on hold follows the setting, keeps it over a restart, and speeds up for an intent", () =>
  InProcessDevice.use(async (device) => {
    const { change, fleet, untilOrder, untilMetered } = await openFleet(device);
    await using _ = fleet;
    const stopOperator = await fleet.operator();
    let life = device.start();
    try {
      const until = new Date(Date.now() + 3_600_000).toISOString();
      await change({ metered: true, hold: { reason: "audit", until } });
      await untilMetered(true);
      await untilOrder(false);

      await stopOperator();
      await life.stop();
      const heartbeats = await fleet.bus.bucket(BUCKETS.deviceHeartbeat);
      await heartbeats.delete(DEVICE_ID);
      life = device.start();
      await device.ready(life);
      await waitUntil("an announcement", async () => (await device.beat())?.intervalMs === 150);
      const paces: unknown[] = [];
      for await (const event of heartbeats.watch(DEVICE_ID, AbortSignal.timeout(20_000))) {
        if (event.kind === "current") await device.intendSystemUpgrade(uuidOf(1));
        if (event.kind === "entry") paces.push(JSON.parse(new TextDecoder().decode(event.entry.value)).intervalMs);
        if (paces.includes(undefined)) break;
      }
      assertEquals([paces[0], paces.at(-1)], [150, undefined]);

      await fleet.operator();
      await change({ metered: false });
      await untilMetered(undefined);
      await untilOrder(false);
      assertEquals((await device.info())?.metered, false);
      assertEquals([...life.lines, ...fleet.lines].filter((line) => /ignoring/.test(line)), []);
    } finally {
      await life.stop();
    }
  }));

Deno.test("an order waits for an offline device, and is withdrawn if an older agent returns", () =>
  InProcessDevice.use(async (device) => {
    const { change, fleet, untilOrder, untilMetered } = await openFleet(device);
    await using _ = fleet;
    const life = device.start();
    await device.ready(life);
    await life.stop();
    await fleet.operator();
    await change({ metered: true });
    await untilMetered(false);
    await untilOrder(true);

    const infos = await fleet.bus.bucket(BUCKETS.deviceInfo);
    await infos.put(DEVICE_ID, bytesOf({ ...await device.info(), metered: undefined }));
    await untilMetered(undefined);
    await untilOrder(false);
  }));
