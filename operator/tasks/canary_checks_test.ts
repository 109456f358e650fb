import { assertEquals } from "@std/assert";
import { bootNumber } from "../../fleet/devices/shared_id.ts";
import { TaskWorld } from "../../testing/operator/task_world.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { FIRST_HEARTBEAT } from "../../testing/scripted/scripted_system.ts";
import { DeploymentCache } from "../cache/deployment_cache.ts";

const WEB_UID = "5d0c2b0e-6c2e-4a39-8f51-0d3a4b6f7a21";
const BOOT_BEFORE = 1;
const BOOT_AFTER = bootNumber(FIRST_HEARTBEAT.bootId);
const CRASHED = { phase: "failed", reason: "StartFailed", error: "exited with code 1" } as const;
const READY = { phase: "ready" } as const;

/** Starts a run of two minutes, before which the deployment `web` is ready on the canary `c1`. */
async function startRun(deviceIds: readonly string[]) {
  const deployments = new DeploymentCache();
  const world = await TaskWorld.open(deviceIds, { deployments });
  let revision = 0;
  const reportWeb = (state: typeof READY | typeof CRASHED, boot = BOOT_AFTER) => {
    const report = { ...state, name: "web", boot, revision: ++revision, receivedAtMs: world.clock.nowMs() };
    deployments.putReport("c1", WEB_UID, report);
  };
  reportWeb(READY, BOOT_BEFORE);
  await world.createRun(runSpec({ deadlineSeconds: 120 }));
  return Object.assign(world, { deployments, reportWeb });
}

Deno.test("the other devices wait for a report from the canary's new boot, although the operator restarts", async () => {
  await using world = await startRun(["c1", "d1"]);
  await world.report("c1", "succeeded");
  await world.restart({ deployments: world.deployments });
  await world.advanceS(30);
  assertEquals(await world.intents(), []);
  world.reportWeb(READY);
  await world.advanceS(12);
  assertEquals(await world.intents(), ["d1"]);
});

Deno.test("a deployment that breaks while a second canary still works fails the run, although it had recovered", async () => {
  await using world = await startRun(["c1", "c2", "d1"]);
  await world.report("c1", "succeeded", { transitions: [{ phase: "upgrading", at: FIRST_HEARTBEAT.at }] });
  world.reportWeb(READY);
  await world.advanceS(12);
  world.reportWeb(CRASHED);
  await world.advanceS(2);
  await world.report("c2", "succeeded");
  await world.advanceS(110);
  await world.assertStatus({
    reason: "CanaryFailed",
    released: 2,
    unprovenCanary: "c1",
    awaitedDeployment: { name: "web", device: "c1" },
    lastError: "c1: deployment web did not recover from the upgrade: exited with code 1",
  });
});

Deno.test("a canary's deployment no longer counts once the other devices have started", async () => {
  await using world = await startRun(["c1", "d1"]);
  await world.report("c1", "succeeded");
  world.reportWeb(READY);
  await world.advanceS(12);
  world.reportWeb(CRASHED);
  await world.advanceS(2);
  await world.report("d1", "succeeded");
  await world.assertStatus({ phase: "Complete" });
});

Deno.test("a canary that still has time is not blamed when another one fails before installing", async () => {
  await using world = await startRun(["c1", "c2", "d1"]);
  await world.report("c1", "upgrading");
  await world.report("c2", "failed");
  const status = await world.status();
  assertEquals([status?.reason, status?.unprovenCanary], ["CanaryFailed", undefined]);
});
