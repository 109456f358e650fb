import { assertEquals, assertStringIncludes } from "@std/assert";
import { ago, FLEET_NOW_MS, MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { addDevices, addRun, conditionSince, MINUTE_MS, silentFor } from "../../testing/fleetctl/troubled_fleet.ts";
import { checkedReport } from "../../testing/fleetctl/checked_report.ts";
import { taskRun } from "../../testing/samples/task_samples.ts";
import { readFleetView } from "./read_view.ts";
import { reportedRuns } from "./task_findings.ts";

/** The findings about runs, each as its code and its lines. */
async function findingsOf(fleet: MemoryFleet): Promise<string[][]> {
  const { findings } = checkedReport((await readFleetView(fleet.access)).view, FLEET_NOW_MS);
  return findings.filter(({ subject }) => subject.startsWith("task/")).map((
    { code, what, why },
  ) => [code, what, ...why]);
}

Deno.test("a run that left devices unpatched is reported until a later one covers them, unless they are on hold", async () => {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "e", 2);
  await addDevices(fleet, "held", 1, { conditions: [conditionSince("OnHold", "True", 1)] });
  const endedAt = (agoMs: number) => ({ phase: "Complete", reason: "AllSucceeded", completedAt: ago(agoMs) } as const);
  const leftOut = { "e-1": "UpdaterUnavailable", "e-2": "FromTheFuture", "held-1": "OnHold" };
  await addRun(fleet, "night", ["succeeded"], 5, endedAt(1), leftOut);
  assertEquals(await findingsOf(fleet), [[
    "RunLeftOut",
    "It left out 2 of 4 matching devices",
    "Left out as UpdaterUnavailable: e-1",
    "Left out as FromTheFuture: e-2",
  ]]);
  await addRun(fleet, "again", ["succeeded"], 5, endedAt(0), { "held-1": "OnHold" });
  assertEquals(await findingsOf(fleet), []);
});

Deno.test("an offline canary is named at once, unless it is rebooting or has succeeded", async () => {
  for (const phase of ["nothing", "upgrading", "rebooting", "succeeded"] as const) {
    const fleet = await MemoryFleet.open();
    await addDevices(fleet, "os", 1, silentFor(0));
    await addRun(fleet, "os", [phase, "nothing"], 0, { reason: "CanariesReleased" });
    const named = [["CanaryUnavailable", "It is waiting for the canary os-1", "os-1: offline"]];
    assertEquals(await findingsOf(fleet), phase === "nothing" || phase === "upgrading" ? named : [], phase);
    if (phase !== "nothing") continue;
    assertStringIncludes((await runLine(fleet, "describe task os")).out, "waiting for os-1 (offline)");
  }
});

Deno.test("task run warns of an offline canary, also when nobody is asked to confirm", async () => {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "first", 1, { ...silentFor(0), capabilities: ["AptFullUpgradeV1"] }, { canary: "true" });
  assertStringIncludes((await runLine(fleet, "task run os --group edge --dry-run")).out, "the offline canary first-1");
  assertStringIncludes(
    (await runLine(fleet, "task run os --group edge --yes")).err,
    "waits for the offline canary first-1",
  );
});

Deno.test("a run that missed its deadline tells offline devices from failed and slow ones", async () => {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "os", 4);
  await fleet.device("os-5", ["edge"], sampleDeviceStatus(silentFor(500)));
  // It came back after the deadline.
  await fleet.device("os-6", ["edge"], sampleDeviceStatus({ livenessSince: ago(MINUTE_MS) }));
  await addRun(fleet, "os", ["succeeded", "failed", "upgrading", "nothing", "nothing", "nothing"], 20, {
    phase: "Failed",
    reason: "DeadlineExceeded",
    completedAt: ago(10 * MINUTE_MS),
    failed: 5,
  });
  assertEquals((await findingsOf(fleet))[0]?.slice(3), [
    "IndexRefreshFailed on os-2: the mirror is away",
    "1 device started, but did not finish in time: os-3",
    "1 device never started (online at the deadline): os-4",
    "2 devices never started (offline at the deadline): os-5, os-6",
  ]);
});

Deno.test("the runs that a restore has copied are one finding", async () => {
  const fleet = await MemoryFleet.open();
  const refused = {
    phase: "Failed",
    reason: "PlanLost",
    lastError: "not started: it is a copy",
    completedAt: ago(0),
  } as const;
  for (const name of ["c", "a", "b"]) await addRun(fleet, name, ["nothing"], 0, refused);
  assertEquals((await findingsOf(fleet)).map((lines) => lines.at(-1)), ["The same goes for b, c"]);
});

Deno.test("a device that was revoked during its reboot does not count as one that failed to come back", async () => {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "os", 2, silentFor(30));
  await addRun(fleet, "os", ["succeeded", "rebooting"], 30);
  assertEquals((await findingsOf(fleet)).map(([code]) => code), ["RebootsOverdue"]);
  const { resourceVersion = "" } = (await fleet.store.get("Device", "os-2"))?.metadata ?? {};
  await fleet.store.changeSpec("Device", "os-2", { retired: { at: ago(0), revokedAt: ago(0) } }, resourceVersion);
  assertEquals(await findingsOf(fleet), []);
});

Deno.test("a device that is online is not said to have stayed down after its reboot", async () => {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "os", 2);
  await fleet.device("os-3", ["edge"], sampleDeviceStatus(silentFor(30)));
  await addRun(fleet, "os", ["succeeded", "rebooting", "rebooting"], 30);
  assertEquals(await findingsOf(fleet), [[
    "RebootsOverdue",
    "2 devices did not finish the reboot",
    "Check the power and console of os-3",
    "Online, but without a result: os-2; see 'fleetctl describe device'",
  ]]);
});

Deno.test("a reboot that succeeds does not clear the failed upgrade of the same devices", () => {
  const ended = (name: string, phase: "Complete" | "Failed", agoMs: number) => {
    const run = taskRun({ name });
    const counts = { targets: 1, canaries: 0, released: 1, succeeded: 0, failed: 0, incapable: 0 };
    return { ...run, status: { ...counts, phase, completedAt: ago(agoMs) } };
  };
  const [failed, later] = [ended("failed", "Failed", MINUTE_MS), ended("later", "Complete", 0)];
  const { systemUpgradeV1: _, ...placement } = later.spec;
  const reported = (spec: typeof later.spec) =>
    reportedRuns({ runs: new Map([["a", failed], ["b", { ...later, spec }]]) }, FLEET_NOW_MS);
  assertEquals([reported(later.spec), reported({ ...placement, rebootV1: {} })], [[], [failed]]);
});
