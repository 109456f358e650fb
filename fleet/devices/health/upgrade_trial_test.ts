import { assertEquals, assertMatch, assertNotMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS, systemUpgradeKey } from "../../../contracts/buckets.ts";
import { defined } from "../../../contracts/core/defined.ts";
import type { UpgradeTrial } from "../../../contracts/devices/upgrade_trial.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { HELD_BACK_TRIAL } from "../../../testing/samples/fleet_documents.ts";
import { runUid } from "../../../testing/samples/ledger_samples.ts";
import { systemStatus } from "../../../testing/scripted/scripted_system.ts";

const { obstacle, undone } = HELD_BACK_TRIAL;

/** What `status` and `describe device` print about a device with this report, each as one line. */
async function outputFor(upgradeTrial: UpgradeTrial | undefined, { isCanary = false, failure = "" } = {}) {
  const fleet = await MemoryFleet.open();
  await fleet.device("till", ["edge"], sampleDeviceStatus(defined({ upgradeTrial })), { canary: `${isCanary}` });
  if (failure !== "") {
    const runId = runUid(1);
    const result = systemStatus({ attemptId: runId, runId, deviceId: "till" }, "failed", { reason: failure });
    await fleet.reportAt(BUCKETS.systemUpgradeStatus, systemUpgradeKey("till", runId), result, 0);
  }
  const print = async (line: string) => (await runLine(fleet, line)).out.replaceAll(/\s+/g, " ");
  return { status: await print("status"), describe: await print("describe device till") };
}

Deno.test("a trial that is off or untroubled is no problem, and describe shows only that it is on", async () => {
  const [off, on] = [await outputFor(undefined), await outputFor({})];
  assertEquals(on.status, off.status);
  assertStringIncludes(on.describe, "Upgrade trial: on ");
  assertEquals(on.describe.replace("Upgrade trial: on ", ""), off.describe);
});

Deno.test("status and describe name the undone packages, the failed check, the remedy and whom they block", async () => {
  const [canary, other] = [await outputFor({ undone }, { isCanary: true }), await outputFor({ undone })];
  for (const text of [canary.status, canary.describe, other.status, other.describe]) {
    assertStringIncludes(text, "ifupdown=0.8.42, tzdata=2026b-1 (rejected), because the agent did not become ready");
    assertStringIncludes(text, "pin the bad package in your settings, or wait for its fix");
  }
  assertStringIncludes(canary.status, "keeps all patches from other devices");
  assertStringIncludes(canary.describe, "no other device of its tasks gets any patch");
  for (const text of [other.status, other.describe]) assertMatch(text, /blocks? no other device/);
});

Deno.test("describe advises another task only for undecided packages that can have a trial", async () => {
  const undecided = { ...undone, verdict: "undecided" } as const;
  assertMatch((await outputFor({ undone: undecided })).describe, /start a task/);
  assertNotMatch((await outputFor({ undone })).describe, /start a task/);
  const { describe } = await outputFor({ undone: undecided, obstacle });
  assertNotMatch(describe, /start a task/);
  assertMatch(describe, /holds suspect versions back.*turning the trial off before that would install it/);
});

Deno.test("describe does not advise turning the trial off at once while that would install undone packages", async () => {
  const lasting = { ...obstacle, reason: "UsrNotSwappable" };
  assertMatch((await outputFor({ obstacle: lasting })).describe, /- turn the trial off/);
  assertMatch((await outputFor({ obstacle: lasting, undone })).describe, /pinned or fixed, turn the trial off/);
});

Deno.test("describe says which trial a device gets that connects late, and what its next task does", async () => {
  const undecided = { ...undone, verdict: "undecided" } as const;
  const describe = async (report: UpgradeTrial) => (await outputFor(report)).describe;
  assertMatch(
    await describe({ undone: undecided, nextTrial: "long" }),
    /next trial lasts an hour.*packages for an hour/,
  );
  const late = { reason: "ConnectsLate", detail: "two rollbacks" };
  assertMatch(
    await describe({ undone: undecided, obstacle: late, nextTrial: "skipped" }),
    /on; the device connects late, so its next upgrade has no trial.*installs the packages without a trial/,
  );
  assertMatch(
    await describe({ obstacle: late, nextTrial: "long" }),
    /lasts an hour.*\(ConnectsLate\).*has a trial again/,
  );
});

Deno.test("status shortens a long list of undone packages, and both commands count the rest", async () => {
  const packages = Array.from({ length: 24 }, (_, index) => `lib${index + 1}=1`);
  const { describe, status } = await outputFor({ undone: { ...undone, packages, count: 61 } });
  assertStringIncludes(status, "lib5=1 and 56 more");
  assertMatch(describe, /lib24=1 and 37 more.*fleet-updater status/);
});

Deno.test("status and describe say why a device had no trial, also for an obstacle of a later version", async () => {
  const { describe, status } = await outputFor({ obstacle });
  assertMatch(status, /could not be used on 1 device: till.*90 MiB free \(TooLittleSpace\)/);
  assertMatch(describe, /on, but unavailable.*90 MiB free \(TooLittleSpace\).*free up space/);
  assertMatch((await outputFor({ obstacle: { ...obstacle, reason: "Newer" } })).describe, /look up Newer/);
});

Deno.test("describe gives the remedy once, also if an older agent forwards only the task's failure", async () => {
  for (const failure of ["PackagesUndecided", "PackagesRejected", "PackagesHeldBack"]) {
    for (const report of [undefined, { undone }]) {
      const { describe } = await outputFor(report, { failure });
      assertEquals(describe.match(/pin the bad package/g)?.length, 1, describe);
    }
  }
  assertMatch((await outputFor({ undone }, { failure: "DiskFull" })).describe, /upgrade failed \(DiskFull\)/);
});
