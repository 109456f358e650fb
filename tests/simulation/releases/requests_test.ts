import { assert, assertEquals } from "@std/assert";
import { ARTIFACT, digest } from "../../../testing/samples/operator_samples.ts";
import { fleetTest as test } from "./simulated_fleet.ts";

const DEVICES = 100;

test("a release with waves costs at most six requests per device, and so does the next", async (world) => {
  await world.addMany(DEVICES);
  const { connection } = await world.operator();
  await world.run(2);
  for (const [version, sha256] of [["1.1.0", digest("a")], ["1.2.0", digest("b")]] as const) {
    const before = connection.requests;
    await world.apply({ version, artifacts: [{ ...ARTIFACT, sha256 }], soakSeconds: 0 });
    await world.until("AllCurrent");
    const perDevice = (connection.requests - before) / DEVICES;
    assert(perDevice <= 6, `${version} took ${perDevice} requests per device`);
  }
});

test("a device that has left its group gets no attempt while the watch of devices lags", async (world) => {
  await world.addMany(2);
  await world.operator({ lagMs: (_, filter) => filter === "device.>" ? 5_000 : 0 });
  await world.run(15);
  await world.edit("d0", {}, []);
  await world.apply({ soakSeconds: 0 });
  await world.run(20);
  assertEquals(world.reached, ["d1"]);
});
