import { assertEquals } from "@std/assert";
import { reboot } from "../../fleet/tasks/reboot.ts";
import { systemUpgrade } from "../../fleet/tasks/system_upgrade.ts";
import type { TaskEffects, TaskResult, TaskWorkload } from "../../fleet/tasks/workload.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeOperatorContext } from "../../testing/fakes/fake_operator_context.ts";
import { TaskWorld } from "../../testing/operator/task_world.ts";
import { pure } from "../../testing/pure.ts";
import { UpgradeTimes } from "./upgrade_times.ts";

const ACCEPTED: TaskResult = { kind: "accepted" };
const SUCCEEDED: TaskResult = { kind: "succeeded", isLate: false };
const FAILED: TaskResult = { kind: "failed", isLate: false, error: "dpkg failed" };
const CHANGED: TaskEffects = { hasChangedPackages: true };

const ATTEMPTS: [title: string, TaskWorkload, TaskResult, TaskEffects, times: string[]][] = [
  ["an upgrade that installed packages", systemUpgrade, SUCCEEDED, CHANGED, ["upgrade", "change"]],
  ["an upgrade with nothing to install", systemUpgrade, SUCCEEDED, {}, ["upgrade"]],
  ["an upgrade without any apt source", systemUpgrade, SUCCEEDED, { lacksSources: true }, []],
  ["an upgrade that failed while installing", systemUpgrade, FAILED, CHANGED, ["change"]],
  ["an upgrade that is still installing", systemUpgrade, ACCEPTED, CHANGED, []],
  ["an upgrade that reboots", systemUpgrade, { kind: "accepted", isRebooting: true }, CHANGED, ["reboot"]],
  ["the start of a reboot", reboot, ACCEPTED, {}, ["reboot"]],
  ["the end of a reboot", reboot, SUCCEEDED, {}, []],
];

pure("an attempt sets only the times of what it has done to its device", () => {
  for (const [title, workload, result, effects, expected] of ATTEMPTS) {
    const times = new UpgradeTimes(new FakeOperatorContext().context, () => {});
    times.recordAttempt(workload, "d1", { result, effects }, 1_000);
    const actual = { upgrade: times.of("d1"), change: times.changeOf("d1"), reboot: times.rebootOf("d1") };
    assertEquals(Object.entries(actual).filter(([, atMs]) => atMs === 1_000).map(([name]) => name), expected, title);
  }
});

pure("only a newer upgrade replaces a device's times and its count of kept packages", () => {
  const notified: string[] = [];
  const times = new UpgradeTimes(new FakeOperatorContext().context, (id) => notified.push(id));
  const upgrade = (atMs: number, keptPackages: number) => {
    times.recordAttempt(systemUpgrade, "d1", { result: SUCCEEDED, effects: { ...CHANGED, keptPackages } }, atMs);
    return [times.of("d1"), times.changeOf("d1"), times.keptPackagesOf("d1"), notified.splice(0).includes("d1")];
  };
  assertEquals(upgrade(2_000, 3), [2_000, 2_000, 3, true]);
  assertEquals(upgrade(2_000, 3), [2_000, 2_000, 3, false]);
  assertEquals(upgrade(1_000, 7), [2_000, 2_000, 3, false]);
  assertEquals(upgrade(3_000, 0), [3_000, 3_000, undefined, true]);
});

Deno.test("the times of earlier upgrades are read from the stored results", async () => {
  await using world = await TaskWorld.open(["d1", "d2"]);
  await world.createRun();
  const succeededAtMs = world.clock.nowMs();
  await world.report("d1", "succeeded");
  await world.report("d2", "failed");
  const times = new UpgradeTimes({ bucket: world.bucket, fleet: world.fleet, log: silentLogger }, () => {});
  await times.catchUp();
  assertEquals([times.of("d1"), times.of("d2")], [succeededAtMs, undefined]);
});
