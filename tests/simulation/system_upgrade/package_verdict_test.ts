/** Which versions a device rejects, holds back and tries again over several tasks, and what it reports. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { SETTINGS_PACKAGE } from "../../../contracts/devices/settings.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { countingGate, killingGate } from "../../../testing/updater/killing_gate.ts";
import { PATHS } from "../../../testing/updater/simulated_machine.ts";
import { UpgradingDevice } from "../../../testing/updater/upgrading_device.ts";
import { VERDICT_WAIT_MS } from "../../../updater/system_upgrade/guard_verdicts.ts";

/** A device on which these versions have failed two trials. */
async function afterTwoFailures(
  offered: UpgradingDevice["offered"] = { bad: "2", good: "2" },
): Promise<UpgradingDevice> {
  const device = await UpgradingDevice.create(offered);
  assertEquals([await device.task("fails"), await device.task("fails")], ["PackagesUndecided", "PackagesRejected"]);
  return device;
}

Deno.test("a task's result and the next task wait for the verdicts on both packages and settings", async () => {
  const device = await UpgradingDevice.create({ good: "2" });
  await device.upgrade();
  assertEquals([await device.ask(), await device.ask(2)], ["rebooting", "E_BUSY"]);
  device.settingsRecord = { verdict: "pending", version: "7", cause: "none" };
  await device.guard.endTrial("passes");
  assertEquals(await device.ask(), "rebooting");
  device.settingsRecord = null;
  assertEquals([await device.ask(), await device.report()], ["Upgraded", {}]);
});

Deno.test("rejected versions fail every task and let other patches in, until a fix frees them", async () => {
  const device = await afterTwoFailures();
  const undone = { verdict: "rejected", cause: "the network was down", count: 2, packages: ["bad=2", "good=2"] };
  assertEquals<unknown>(await device.report(), { undone });
  assertEquals([await device.task(), device.boots], ["PackagesRejected", 2]);

  device.offered["other"] = "2";
  device.guard.readySeconds = 5;
  assertEquals(await device.task("outage"), "PackagesRejected");
  assertStringIncludes(
    device.updater.status?.error ?? "",
    "NATS was down; rejected: bad=2, good=2; also undone: other=2",
  );
  assertEquals([await device.task(), device.packages], ["PackagesRejected", "other=2"]);
  assertStringIncludes(device.updater.status?.error ?? "", "held back, because the network was down: bad=2, good=2");
  assertEquals<unknown>(await device.report(), { undone });

  device.offered["bad"] = "3";
  assertEquals([await device.task(), device.packages, await device.report()], ["Upgraded", "bad=3 good=2 other=2", {}]);
  assertEquals([await device.ask(1), await device.ask(3)], ["PackagesUndecided", "PackagesRejected"]);
});

Deno.test("only a task that was rolled back reports its changes as undone, also after later tasks", async () => {
  const device = await afterTwoFailures();
  device.offered["other"] = "2";
  assertEquals(await device.task(), "PackagesRejected");
  await device.startUpdater();
  for (const [task, undone] of [[1, true], [2, true], [3, undefined]] as const) {
    assertEquals((await device.summaryOf(task))?.undone, undone, `task ${task}`);
  }
});

Deno.test("outages reject nothing, and one failure counts once however often the updater restarts", async () => {
  const device = await UpgradingDevice.create({ good: "2" });
  for (const end of ["outage", "fails", "outage"] as const) {
    assertEquals(await device.task(end), "PackagesUndecided");
    await device.startUpdater();
    assertEquals((await device.report())?.undone?.verdict, "undecided");
  }
  assertEquals([await device.task(), (await device.report())?.undone], ["Upgraded", undefined]);
});

Deno.test("the fix for a bad updater frees the patches that were rejected beside it", async () => {
  const device = await afterTwoFailures({ "good": "2", "harmony-fleet-updater": "2" });
  assertEquals((await device.report())?.undone?.packages, ["good=2"]);
  assertEquals([await device.task("fails"), device.boots], ["PackagesRejected", 3]);
  device.offered["harmony-fleet-updater"] = "3";
  assertEquals([await device.task(), device.packages], ["Upgraded", "good=2 harmony-fleet-updater=3"]);
});

Deno.test("a source that is skipped once lifts no rejection, but one that stays gone does", async () => {
  const device = await afterTwoFailures();
  const skipped = { sources: { skippedSources: ["vendor (gone)"] }, offered: { good: "2" } };
  for (const state of [skipped, { sources: {}, offered: device.offered }, skipped]) {
    Object.assign(device, state);
    assertEquals([await device.task(), device.packages], ["PackagesRejected", ""]);
  }
  assertEquals([await device.task(), device.packages], ["SourcesSkipped", "good=2"]);
});

Deno.test("a task without a trial holds back only suspects, until the trial is turned off", async () => {
  const device = await UpgradingDevice.create({ bad: "2" });
  await device.task("fails");
  device.offered["other"] = "2";
  await device.task("outage");
  device.guard.obstacle = "UsrNotSwappable";
  assertEquals([await device.task(), device.packages], ["PackagesHeldBack", "other=2"]);
  assertStringIncludes(device.updater.status?.error ?? "", "(UsrNotSwappable: a test says so): bad=2");
  device.guard.setting = "off";
  assertEquals([await device.task(), device.packages, await device.report()], ["Upgraded", "bad=2 other=2", undefined]);
  device.guard.setting = "requested";
  assertEquals(await device.report(), {});
});

Deno.test("settings get a rejected dependency only in a task that has a trial", async () => {
  const device = await afterTwoFailures({ bad: "2" });
  device.offered[SETTINGS_PACKAGE] = "7";
  device.settingsNeed = ["bad"];
  device.guard.obstacle = "TooLittleSpace";
  assertEquals([await device.task(), device.packages], ["PackagesHeldBack", ""]);
  assertStringIncludes(device.updater.status?.error ?? "", "settings 7 were not installed: without a trial");
  device.guard.obstacle = undefined;
  await device.task();
  assertEquals([device.updater.status?.phase, device.packages], ["succeeded", `bad=2 ${SETTINGS_PACKAGE}=7`]);
});

Deno.test("the packages' reason wins over undecided settings, but does not hide rejected ones", async () => {
  for (const [verdict, reason] of [["undecided", "PackagesUndecided"], ["rejected", "SettingsRejected"]] as const) {
    const device = await UpgradingDevice.create({ bad: "2" });
    await device.upgrade();
    device.settingsRecord = { verdict, version: "7", cause: "a check failed" };
    await device.guard.endTrial("fails");
    assertEquals(await device.ask(), reason);
    for (const part of ["bad=2", "settings 7"]) assertStringIncludes(device.updater.status?.error ?? "", part);
  }
});

Deno.test("a task fails if its packages fail their trial and cannot be undone", async () => {
  const device = await UpgradingDevice.create({ bad: "2" });
  assertEquals(await device.task("stuck"), "PackagesUndecided");
  assertEquals(await device.report(), { obstacle: { reason: "GuardFailed", detail: "/boot is full" } });
});

Deno.test("a guard without a verdict fails the task in the end, and turning the trial off frees the device", async () => {
  const device = await UpgradingDevice.create({ good: "2" });
  await device.upgrade();
  device.elapsedMs += VERDICT_WAIT_MS - 1;
  assertEquals(await device.ask(), "rebooting");
  device.elapsedMs++;
  assertEquals(await device.ask(), "PackagesUndecided");
  device.guard.setting = "off";
  assertEquals([await device.task(), device.guard.kept], ["NothingToDo", undefined]);
});

Deno.test("a rejection on a full disk is reported at once, and stored when there is room", async () => {
  const device = await UpgradingDevice.create({ bad: "2" });
  await device.task("fails");
  await device.upgrade();
  device.disk.setFreeBlocks(0);
  await device.guard.endTrial("fails");
  assertEquals(await device.ask(), "PackagesRejected");
  device.disk.setFreeBlocks(undefined);
  device.offered["other"] = "2";
  await device.task();
  assertEquals([await device.task(), device.packages], ["PackagesRejected", "other=2"]);
});

Deno.test("a damaged history gives rejected versions one more trial", async () => {
  const device = await afterTwoFailures();
  await replaceFile(device.disk, `${PATHS.stateDirectory}/upgrade-trial.json`, new Uint8Array(3), { mode: 0o600 });
  await device.startUpdater();
  assertEquals([await device.task("fails"), device.boots], ["PackagesRejected", 3]);
});

for (const [obstacle, reason] of [[undefined, "PackagesRejected"], ["TooLittleSpace", "PackagesHeldBack"]] as const) {
  Deno.test(`an updater that is killed at any write still ends its task with ${reason}`, async () => {
    const runWith = async ({ gate, killed }: ReturnType<typeof killingGate>) => {
      const device = await afterTwoFailures();
      device.offered["other"] = "2";
      device.guard.obstacle = obstacle;
      await Promise.race([device.startUpdater(gate).then(() => device.upgrade(3)), killed]);
      await device.startUpdater();
      await device.upgrade(3);
      await device.guard.endTrial("passes");
      return [await device.ask(3), device.packages];
    };
    const { gate, points } = countingGate();
    await runWith({ gate, killed: new Promise(() => {}) });
    const writes = points.filter(({ name }) => name.startsWith("rename"));
    assert(writes.length > 10);
    for (const { index } of writes) assertEquals(await runWith(killingGate(index)), [reason, "other=2"], `${index}`);
  });
}

Deno.test("a canary does not pass because it has once skipped the source of its rejected version", async () => {
  const device = await afterTwoFailures({ bad: "2" });
  Object.assign(device, { sources: { skippedSources: ["vendor (gone)"] }, offered: { other: "2" } });
  assertEquals([await device.task(), device.packages], ["PackagesRejected", "other=2"]);
  assertEquals([await device.task(), await device.report()], ["SourcesSkipped", {}]);
});

for (const end of ["passes", "fails"] as const) {
  Deno.test(`a task whose trial ${end} ends at the verdict, also for a restarted updater`, async () => {
    const device = await UpgradingDevice.create({ good: "2" });
    await device.upgrade();
    device.elapsedMs = 150_000;
    await device.guard.endTrial(end);
    await device.ask();
    device.elapsedMs = 900_000;
    await device.startUpdater();
    const { completedAt, startedAt = "", transitions, updatedAt } = device.updater.status ?? {};
    const verdictAt = new Date(Date.parse(startedAt) + 150_000).toISOString();
    assertEquals([completedAt, updatedAt, transitions?.at(-1)?.at], Array(3).fill(verdictAt));
  });
}
