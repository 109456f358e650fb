/** The trial of settings and packages together, boot by boot. The lab's `upgrade-trial` runs it on systemd. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { badPackages, badSettings, OFFLINE, test, type TrialDevice } from "../../integration/apt/trial_device.ts";
import { type Boot, CONFIG, NEVER } from "../../integration/apt/workspace.ts";

const CUT_SHORT: Boot = { ...OFFLINE, powerOffS: 100 };

/** The verdict on the packages, and the state of the settings. */
function verdicts({ record, space }: TrialDevice): string {
  return `${record.is_suspect === "yes" ? "suspect" : record.verdict}/${space.state}`;
}

const STORIES: [string, (layers: string) => Boot, string[], string][] = [
  ["the first boot that passes accepts both layers", () => ({}), ["new/new"], "accepted/accepted"],
  ["bad settings are rejected, and the packages stay", badSettings, ["new/new", "new/own"], "accepted/rejected"],
  ["bad packages do not condemn the settings", badPackages, ["new/new", "new/own", "old/own"], "suspect/undecided"],
  ["an outage condemns neither layer", () => OFFLINE, ["new/new", "new/own", "old/own"], "undecided/offline"],
];
for (const [title, bootWith, boots, expected] of STORIES) {
  test(title, async (device) => {
    await device.upgrade([await device.publishSettings(), "new.deb"]);
    assertEquals([await device.settle(bootWith), verdicts(device), device.leftovers], [boots, expected, []]);
  });
}

test("after both layers are undone, the next task installs the same settings again", async (device, space) => {
  const settings = await device.publishSettings();
  await device.upgrade([settings, "new.deb"]);
  await device.settle(badPackages);
  await device.upgrade([settings]);
  // Settings alone need no kept system.
  assertEquals(device.leftovers, []);
  assertEquals([await device.settle(badPackages), verdicts(device)], [["old/new"], "accepted/accepted"]);
  await space.dpkg("--purge", "harmony-fleet-settings");
  assertEquals(device.layers, "old/own");
});

test("a trial of packages leaves an earlier verdict on the settings as it is", async (device) => {
  await device.upgrade([await device.publishSettings()]);
  await device.settle(badSettings);
  await device.upgrade();
  assertEquals([await device.settle(badPackages), verdicts(device)], [["new/own", "old/own"], "suspect/rejected"]);
});

test("the cause quotes the agent's error without its countdown", async (device) => {
  await device.upgrade();
  await device.boot({ ...OFFLINE, agentStatus: "[network] no route to host, trying for 170 s more" });
  assertEquals(device.record.cause, "the agent did not become ready: [network] no route to host");
});

test("packages that block only apt are undone, with the cause", async (device) => {
  await device.upgrade();
  await device.settle((layers) => layers === "new/own" ? { repositoryS: NEVER } : {});
  assertEquals(verdicts(device), "suspect/undefined");
  assertMatch(device.record.cause ?? "", /^apt did not reach the fleet's repository: Failed to fetch/);
});

test(
  "a check that failed before dpkg counts against the settings, but not against the packages",
  async (device, space) => {
    const noRepository = { repositoryS: NEVER };
    space.powerOn(noRepository);
    await device.upgrade([await device.publishSettings(), "new.deb"]);
    assertEquals([await device.settle(() => noRepository), verdicts(device)], [
      ["new/new", "new/own"],
      "accepted/undecided",
    ]);
  },
);

test("a comparing boot that is cut short is repeated while the new packages remain", async (device) => {
  await device.upgrade([await device.publishSettings(), "new.deb"]);
  for (const boot of [CUT_SHORT, CUT_SHORT, OFFLINE, CUT_SHORT, CUT_SHORT]) await device.boot(boot);
  assertEquals([await device.settle(badSettings), verdicts(device)], [["new/own"], "accepted/rejected"]);
});

for (const [stage, earlier] of [["first", []], ["comparing", [OFFLINE]]] as const) {
  test(`three ${stage} boots in a row that are cut short undo both layers, undecided`, async (device) => {
    await device.upgrade([await device.publishSettings(), "new.deb"]);
    for (const boot of [...earlier, CUT_SHORT, CUT_SHORT, CUT_SHORT]) await device.boot(boot);
    const boots = await device.settle(() => ({}));
    assertEquals([boots.slice(1), verdicts(device)], [["old/own"], "undecided/undecided"]);
  });
}

test("the packages are no suspects if the old system's boot is cut short", async (device) => {
  await device.upgrade();
  for (const boot of [OFFLINE, CUT_SHORT, {}]) await device.boot(boot);
  assertEquals([device.layers, verdicts(device)], ["old/own", "undecided/undefined"]);
});

test("the task after a failed dpkg still goes back to the system that has passed", async (device, space) => {
  const before = await device.fingerprint();
  space.write({ "device/fails": "" });
  await device.upgrade();
  assertEquals([await device.startService(), device.record.verdict], ["runs on", "installed"]);
  space.remove("device/fails");
  await device.upgrade();
  await device.settle(badPackages);
  assertEquals([await device.fingerprint(), device.record.task], [before, device.task]);
});

test("a failed dpkg that has cut the network is undone without booting what it has left", async (device, space) => {
  space.write({ "device/fails": "" });
  await device.upgrade();
  space.write({ boot: `${space.read("boot")}agentReadyS=${NEVER}\n` });
  assertEquals([await device.startService(), device.layers], ["reboots", "old/own"]);
  assert(space.takeCalls().includes("0 restart fleet-agent.service"));
});

test("settings grant the trial, and undoing the grant ends no running trial", async (device, space) => {
  const mark = `${CONFIG}/upgrade-trial`;
  space.write({ "settings/grants": "--upgrade-trial" });
  await device.upgrade([await device.publishSettings(), "new.deb"]);
  assert(space.has(mark));
  await device.settle(badPackages);
  assertEquals([device.layers, space.has(mark)], ["old/own", false]);
  await space.install();
  space.write({ "settings/grants": "--no-upgrade-trial" });
  await space.install();
  assert(!space.has(mark));
});

test("a reset backs up the reboot of a machine, but never that of a container", async (device, space) => {
  await device.upgrade([await device.publishSettings(), "new.deb"]);
  for (
    const [container, expected] of [["none", ["600 reset scheduled", "600 reboot"]], ["lxc", ["600 reboot"]]] as const
  ) {
    await device.boot({ ...OFFLINE, container });
    assertEquals(space.takeCalls().filter((call) => /reset|reboot/.test(call)), [...expected]);
  }
});
