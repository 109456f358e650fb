import { assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS, deviceKey } from "../../../contracts/buckets.ts";
import { Fleet } from "../../../testing/fleet/fleet.ts";
import { testReadOnly, withReadOnly } from "../../../testing/read_only_mount.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

async function heartbeat(fleet: Fleet, deviceId: string): Promise<string> {
  const entry = await (await fleet.bus.bucket(BUCKETS.deviceHeartbeat)).get(deviceKey(deviceId));
  return entry === null ? "" : new TextDecoder().decode(entry.value);
}

testReadOnly("a device that starts on a read-only disk runs its agent, and reports the problem in NATS", async () => {
  await using fleet = await Fleet.start({ deviceIds: ["device-1"] });
  const device = fleet.device("device-1");
  await fleet.ready();
  await device.stop();
  const parts = ["usr", "var"].map((name) => `${device.root}/${name}`);
  device.startUpdater((command) => withReadOnly(parts, command));
  const state = await device.waitForState("to serve", () => true);
  assertStringIncludes(state.journalProblem ?? "", "the file system is read-only");
  await waitUntil("the agent to say so", async () => (await heartbeat(fleet, device.id)).includes("read-only"));
  // What cannot run is not begun, and goes on by itself on a disk that takes writes again.
  const artifact = await fleet.publish({ version: "2.0.0" });
  const attempt = fleet.attempt(device.id, "2.0.0", artifact);
  await fleet.send(attempt);
  await waitUntil("the attempt to wait", async () => (await heartbeat(fleet, device.id)).includes('"UpdaterRefused"'));
  assertEquals([await fleet.status(device.id), (await device.state())?.transaction], [null, null]);
  await device.stop();
  device.startUpdater();
  await fleet.waitForStatus(device.id, "the upgrade", ({ phase }) => phase === "complete");
});
