/** A pass counts only once the boot has settled, for packages and for settings. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { test, type TrialDevice, UPGRADE_GUARD } from "../../integration/apt/trial_device.ts";
import { type Boot, SOURCES } from "../../integration/apt/workspace.ts";

/** The agent is ready at once, and stays so when it loses NATS. */
const LATE_CUT: Boot = { natsLostS: 20 };
const NO_ANSWER = "the agent got no new answer from NATS: no route to host";

async function installSettings(device: TrialDevice): Promise<void> {
  assertEquals((await device.space.dpkgInTask("--install", await device.publishSettings())).code, 0);
}

test("packages that cut an unsubscribed device off after the first pass are undone", async (device, space) => {
  space.remove(`${SOURCES}.d/harmony-fleet.sources`);
  await device.upgrade();
  assertEquals(await device.boot({ ...LATE_CUT, stepS: 120 }), "reboots");
  // The second round begins after two minutes, and has ten of its own.
  assertEquals([space.uptimeS, device.layers, device.record.cause], [720, "old/own", NO_ANSWER]);
  assert(!space.takeCalls().some((call) => call.includes("restart")));
  await device.boot();
  assertEquals([device.record.verdict, device.record.is_suspect], ["undecided", "yes"]);
});

test("settings that cut the device off after the first pass are rejected", async (device, space) => {
  await installSettings(device);
  assertEquals(await device.settle((layers) => layers === "old/new" ? LATE_CUT : {}), ["old/new", "old/own"]);
  assertEquals([space.state, (await space.record())?.cause], ["rejected", NO_ANSWER]);
});

test("settings are not rejected at once if the old ones pass the second round late", async (device, space) => {
  await installSettings(device);
  await device.settle((layers) => ({ ...LATE_CUT, natsBackS: layers === "old/new" ? 730 : 710, stepS: 120 }));
  assertEquals([device.layers, space.state], ["old/own", "undecided"]);
});

test("the log says that a second check follows the first", async (device, space) => {
  await device.upgrade();
  space.powerOn({});
  const { out } = await space.run("sh", `${UPGRADE_GUARD}/guard.sh`, "watch");
  assertMatch(out, /Booted.*\n.* has passed the first check; the second follows in 120 seconds\n.*Passed/);
});

test("neither layer is blamed if the old system fails the second round too", async (device, space) => {
  await device.upgrade();
  await device.settle(() => LATE_CUT);
  assertEquals([device.layers, device.record.is_suspect], ["old/own", "no"]);
  await installSettings(device);
  await device.settle(() => LATE_CUT);
  assertEquals([device.layers, space.state], ["old/own", "undecided"]);
});

test("a late cut by the packages does not condemn the settings that came with them", async (device, space) => {
  await device.upgrade([await device.publishSettings(), "new.deb"]);
  const boots = await device.settle((layers) => layers.startsWith("new/") ? LATE_CUT : {});
  assertEquals([boots, device.record.is_suspect, space.state], [["new/new", "new/own", "old/own"], "yes", "undecided"]);
});

test("a boot that ends before it has settled accepts nothing", async (device) => {
  await device.upgrade();
  assertEquals([await device.boot({ powerOffS: 100 }), device.record.verdict], ["loses power", "pending"]);
  assertEquals([await device.boot(), device.record.verdict], ["runs on", "accepted"]);
});

test("a login that failed before dpkg does not keep the device from its patches", async (device, space) => {
  space.powerOn({ natsLostS: 0 });
  await device.upgrade();
  assertEquals([await device.settle(() => ({ natsLostS: 0 })), device.record.verdict], [["new/own"], "accepted"]);
});
