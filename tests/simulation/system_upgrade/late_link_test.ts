/** How a device that connects late after a boot gets its patches, and when it has the usual trial again. */
import { assertEquals } from "@std/assert";
import { SETTINGS_PACKAGE } from "../../../contracts/devices/settings.ts";
import type { TrialEnd } from "../../../testing/updater/fake_upgrade_guard.ts";
import { UpgradingDevice } from "../../../testing/updater/upgrading_device.ts";
import { LONG_VERDICT_WAIT_MS } from "../../../updater/system_upgrade/guard_verdicts.ts";

const PROMPT_SECONDS = 600;
const LATE_SECONDS = 601;

async function nextTrial(device: UpgradingDevice): Promise<string> {
  return (await device.report())?.nextTrial ?? "usual";
}

/** A device whose tasks have ended in these ways. */
async function after(...ends: readonly TrialEnd[]): Promise<UpgradingDevice> {
  const device = await UpgradingDevice.create({ good: "2" });
  for (const end of ends) await device.task(end);
  return device;
}

/** Boots the device outside any task. */
async function boot(device: UpgradingDevice, readySeconds: number): Promise<void> {
  device.guard.readySeconds = readySeconds;
  device.guard.beginTrial();
  await device.startUpdater();
}

/** Runs a task with a new patch on a link that needs so long after a reboot. Returns the task's trial and its result. */
async function week(device: UpgradingDevice, linkSeconds: number): Promise<string> {
  device.offered["good"] = `${Number(device.offered["good"]) + 1}`;
  device.guard.readySeconds = linkSeconds;
  await device.upgrade();
  const { kept, record } = device.guard;
  await device.guard.endTrial(linkSeconds <= (record?.isLong ? 3_600 : 600) ? "passes" : "outage");
  const trial = record?.isLong ? "long" : "usual";
  return `${kept ? trial : "none"} ${await device.ask() === "Upgraded" ? "patched" : "undone"}`;
}

const STORIES = [
  ["after 20 minutes", 1_200, false, "usual undone, long patched, long patched, long patched"],
  ["after two hours", 7_200, false, "usual undone, long undone, none patched, long undone, none patched"],
  ["after 20 minutes, but at once after a power-on,", 1_200, true, "usual undone, usual undone, long patched"],
  [
    "after two hours, but at once after a power-on,",
    7_200,
    true,
    "usual undone, usual undone, long undone, none patched",
  ],
] as const;
for (const [link, linkSeconds, hasPromptBoots, expected] of STORIES) {
  Deno.test(`a device that connects ${link} gets its patches`, async () => {
    const device = await after();
    for (const result of expected.split(", ")) {
      assertEquals(await week(device, linkSeconds), result);
      if (hasPromptBoots) await boot(device, PROMPT_SECONDS);
    }
  });
}

Deno.test("a prompt boot restores the usual trial, whether the next was to be long or skipped", async () => {
  for (const [ends, expected] of [[["outage"], "long"], [["outage", "outage"], "skipped"]] as const) {
    const device = await after(...ends);
    await boot(device, LATE_SECONDS);
    assertEquals(await nextTrial(device), expected);
    await boot(device, PROMPT_SECONDS);
    assertEquals([await nextTrial(device), await week(device, PROMPT_SECONDS)], ["usual", "usual patched"]);
  }
});

Deno.test("a long trial that passes promptly restores the usual one, after every outage", async () => {
  const device = await after();
  for (let round = 0; round < 2; round++) {
    const weeks = [await week(device, LATE_SECONDS), await week(device, 5), await week(device, 5)];
    assertEquals(weeks, ["usual undone", "long patched", "usual patched"]);
  }
});

Deno.test("a prompt agent does not count in the boot in which the old system has failed another check", async () => {
  const device = await after();
  device.guard.readySeconds = PROMPT_SECONDS;
  await device.task("outage");
  assertEquals(await nextTrial(device), "long");
});

Deno.test("an old system that passes ends the row of rollbacks, and its suspects never come without a trial", async () => {
  const device = await after("outage", "fails", "outage");
  assertEquals(await nextTrial(device), "long");
  device.offered["other"] = "2";
  await device.task("outage");
  assertEquals([await device.task(), device.packages], ["PackagesHeldBack", "other=2"]);
});

Deno.test("only a task that runs dpkg uses up the upgrade without a trial, and reports why it had none", async () => {
  const device = await after("outage", "outage");
  device.fault = "download";
  assertEquals([await device.task(), await nextTrial(device)], ["DownloadFailed", "skipped"]);
  device.fault = undefined;
  assertEquals([await device.task("outage"), await nextTrial(device)], ["Upgraded", "long"]);
  assertEquals([(await device.report())?.obstacle?.reason, device.fetches], ["ConnectsLate", 1]);
});

Deno.test("a failed download between two rollbacks does not end their row", async () => {
  const device = await after("outage");
  for (const fault of ["download", undefined] as const) {
    device.fault = fault;
    await device.task("outage");
  }
  assertEquals(await nextTrial(device), "skipped");
});

Deno.test("the updater waits longer for the verdict of a long trial", async () => {
  const device = await after("outage");
  await device.upgrade();
  device.elapsedMs += LONG_VERDICT_WAIT_MS - 1;
  assertEquals([await device.ask(), await device.ask(3)], ["rebooting", "E_BUSY"]);
  device.elapsedMs++;
  assertEquals(await device.ask(), "PackagesUndecided");
});

Deno.test("only a trial that has passed resets the count of rollbacks, and none that was dropped", async () => {
  const stories: [string, (device: UpgradingDevice) => unknown, TrialEnd, string][] = [
    ["a pass", () => {}, "passes", "long"],
    ["a rollback that cannot be made", () => {}, "stuck", "skipped"],
    ["a changed boot partition", (device) => device.guard.bootPackages = ["good"], "passes", "skipped"],
    ["only new settings", (device) => device.offered = { [SETTINGS_PACKAGE]: "7" }, "passes", "skipped"],
  ];
  for (const [story, prepare, end, expected] of stories) {
    const device = await after("outage");
    prepare(device);
    await device.task(end);
    device.offered = { other: "2" };
    await device.task("outage");
    assertEquals(await nextTrial(device), expected, story);
  }
});
