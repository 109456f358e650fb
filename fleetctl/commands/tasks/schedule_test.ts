import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { planSchedule } from "../../../fleet/schedules/schedule_plan.ts";
import { scheduledStarter } from "../../../fleet/tasks/starter.ts";
import { ago, FLEET_NOW_MS, MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { assertGolden } from "../../../testing/assert/golden.ts";
import { EXIT } from "../../errors.ts";

const guide = await Deno.readTextFile(new URL("../../../docs/guides/system-upgrades.md", import.meta.url));
const MANIFEST = /```yaml\n([^]*?)```/.exec(guide)?.[1] ?? "";

async function open() {
  const fleet = await MemoryFleet.open();
  const status = sampleDeviceStatus({ capabilities: ["AptFullUpgradeV1"] });
  await fleet.device("device-1", ["demo"], status, { canary: "true" });
  await fleet.device("device-2", ["demo"], status);
  const run = (line: string, text = MANIFEST) =>
    runLine(fleet, line, {
      readInput: () => Promise.resolve(new TextEncoder().encode(text)),
      environment: (name) => name === "USER" ? "ada" : undefined,
    });
  const stored = async () => {
    const schedule = await fleet.store.get("TaskSchedule", "saturday");
    assert(schedule !== null);
    return schedule;
  };
  return { store: fleet.store, run, stored };
}

Deno.test("apply --dry-run says when a schedule fires, and on which devices today", async () => {
  const { run, store } = await open();
  const { out } = await run("apply -f - --dry-run");
  assertMatch(out, /Fires: +Sat 2026-06-06 23:00, Sat 2026-06-13 23:00, Sat 2026-06-20 23:00, \.\.\. \(UTC\)/);
  assertMatch(out, /Targets: +2 devices \(device-1, device-2\)/);
  const [{ devices, nextTicks }] = JSON.parse((await run("apply -f - --dry-run -o json")).out).impact.schedules;
  assertEquals([devices.length, nextTicks[0], await store.list("TaskSchedule")], [2, "2026-06-06T23:00:00.000Z", []]);
});

Deno.test("apply refuses an invalid schedule with its line and the reason", async () => {
  const { run, store } = await open();
  const refusal = async (form: string) => (await run("apply -f -", MANIFEST.replace(/weekly:.*/, form))).err;
  assertMatch(await refusal('cron: "0 0 31 2 *"'), /:7: .*spec.schedule.cron: never fires: there is no day 31 in FEB/);
  assertMatch(await refusal('cron: "0 0 1 * MON"'), /:7: .*spec.schedule.cron: restricts both/);
  assertMatch(await refusal('daily: {at: "02:00", timeZone: CET}'), /timeZone: is not a known field/);
  assertEquals(await store.list("TaskSchedule"), []);
});

Deno.test("get and describe show three ticks, the last run and why a tick was skipped", async () => {
  const { run, store, stored } = await open();
  await run("apply -f -");
  const schedule = await stored();
  const ended = { phase: "Complete", expiresAt: ago(0), completedAt: ago(0) } as const;
  await store.replaceStatus("TaskSchedule", "saturday", {
    ...planSchedule(schedule, null, FLEET_NOW_MS).status,
    lastRun: { name: "saturday-1", dueAt: "2026-05-23T23:00:00.000Z", manual: false, ...ended },
    lastSkipped: { dueAt: "2026-05-30T23:00:00.000Z", manual: false, reason: "TooLate", message: "no operator" },
  }, schedule.metadata.resourceVersion);
  await assertGolden("fleetctl/get_schedules.txt", (await run("get schedules")).out);
  assertMatch(
    (await run("describe schedule saturday")).out,
    /06-06.*06-13.*06-20.*saturday-1.*TooLate: no operator.*run-now saturday/s,
  );
});

Deno.test("a suspension survives apply until the schedule is resumed", async () => {
  const { run, stored } = await open();
  await run("apply -f -");
  const { code, out } = await run("schedule suspend saturday missing");
  assertEquals([code, out], [EXIT.notFound, "taskschedule/saturday suspended\n"]);
  assertStringIncludes((await run("apply -f -")).err, "stays suspended");
  assertStringIncludes((await run("schedule suspend saturday")).out, "unchanged (already suspended)");
  assertStringIncludes((await run("schedule resume saturday")).err, "Sat 2026-06-06 23:00 UTC");
  assertEquals((await stored()).spec.suspend, false);
});

Deno.test("run-now names its author for that one task, and adds nothing to the spec that 0.5.0 lacks", async () => {
  const { run, stored } = await open();
  await run("apply -f -");
  const { spec } = await stored();
  await run("schedule run-now saturday --yes");
  await run("apply -f -");
  const requested = await stored();
  assertEquals(requested.spec, { ...spec, runRequestedAt: ago(0) });
  const starterAt = (runRequestedAt: string) => {
    const schedule = { ...requested, spec: { ...spec, runRequestedAt } };
    return scheduledStarter({ ...schedule, status: planSchedule(schedule, null, Date.parse(runRequestedAt)).status });
  };
  assertEquals([starterAt(ago(0)), starterAt(ago(-1_000))], ["ada", "schedule saturday"]);
  assert(!(await run("describe schedule saturday")).out.includes("run-requested-by"));
});

Deno.test("run-now asks first, names the run that the operator creates, and refuses a second one", async () => {
  const { run, store, stored } = await open();
  await run("apply -f -");
  assertEquals((await run("schedule run-now saturday")).code, EXIT.usage);
  assertStringIncludes((await run("schedule run-now saturday --dry-run")).out, "2 devices");
  assertEquals((await stored()).spec.runRequestedAt, undefined);
  const { task } = JSON.parse((await run("schedule run-now saturday --yes -o json")).out);
  assertStringIncludes((await run("schedule run-now saturday --yes")).err, "has not started yet");
  const { create, status } = planSchedule(await stored(), null, FLEET_NOW_MS);
  assertEquals(create, task);
  await store.replaceStatus("TaskSchedule", "saturday", status, (await stored()).metadata.resourceVersion);
  assertStringIncludes((await run("schedule run-now saturday --yes")).err, `task ${task} is still active`);
});
