/** What an agent does while it waits for Podman. */
import { assertEquals, assertRejects } from "@std/assert";
import { StartupError } from "../../../agent/lifecycle/readiness.ts";
import { updaterClient } from "../../../agent/upgrade/updater_client.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { FakeEngine } from "../../../testing/fakes/fake_engine.ts";
import { FakeLedger } from "../../../testing/fakes/fake_ledger.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { attemptOf, DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { runUid } from "../../../testing/samples/ledger_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

function withoutPodman() {
  const engine = new FakeEngine();
  engine.away = true;
  return engine;
}

function clientOf(ledger: FakeLedger) {
  return updaterClient((document) => Promise.resolve(ledger.answer(document)));
}

function deferred(fixture: InProcessDevice, reason: string): Promise<unknown> {
  return waitUntil(reason, async () => (await fixture.beat())?.deferred?.reason === reason);
}

Deno.test("an agent that waits for Podman accepts a system upgrade, and confirms it only once it is READY", () =>
  InProcessDevice.use(async (fixture) => {
    const ledger = new FakeLedger(Date.now);
    const engine = withoutPodman();
    await fixture.intendSystemUpgrade(runUid(1));
    const life = fixture.start({ engine, client: clientOf(ledger) });
    try {
      await waitUntil("the run", () => ledger.began.length === 1);
      ledger.move("succeeded", "Upgraded");
      await waitUntil("the success", async () => (await fixture.systemStatus(runUid(1)))?.phase === "succeeded");
      const sequence = (await fixture.beat())?.sequence ?? 0;
      await waitUntil("more heartbeats", async () => ((await fixture.beat())?.sequence ?? 0) > sequence + 3);
      assertEquals((await fixture.systemStatus(runUid(1)))?.firstHeartbeat, undefined);
      const { step, updater } = await fixture.info() ?? {};
      assertEquals([step, updater?.capabilities, life.session()], ["podman", ledger.capabilities, undefined]);
      await fixture.intendSystemUpgrade(runUid(2));
      await waitUntil("the run that mends", () => ledger.began.length === 2);
      ledger.move("succeeded", "Upgraded");
      engine.away = false;
      await waitUntil("the proof", async () => (await fixture.systemStatus(runUid(2)))?.firstHeartbeat);
      assertEquals(ledger.began, [runUid(1), runUid(2)]);
    } finally {
      await life.stop();
    }
  }));

Deno.test("a run targets a canary that waits for Podman, and reaches the other devices once that agent is READY", () =>
  InProcessDevice.use(async (fixture) => {
    const world = await InProcessFleet.open({
      connect: () => Promise.resolve(fixture.broker.connect()),
      close: async () => {},
    });
    const tasks = new FleetTasks(world);
    const ledger = new FakeLedger(Date.now);
    const engine = withoutPodman();
    const life = fixture.start({ engine, client: clientOf(ledger) });
    try {
      await world.operator();
      await world.groups(DEVICE_ID, ["edge"], { canary: "true" });
      await tasks.devices(["other"]);
      const { metadata: { uid } } = await tasks.create("mend");
      await waitUntil("the run", () => ledger.began.includes(uid));
      ledger.move("succeeded", "Upgraded");
      await waitUntil("the success", async () => (await fixture.systemStatus(uid))?.phase === "succeeded");
      await world.rest(200);
      assertEquals([life.session(), await tasks.intents(uid)], [undefined, [DEVICE_ID]]);
      engine.away = false;
      await tasks.until("mend", { succeeded: 2 });
    } finally {
      await life.stop();
      await tasks.close();
      await world.close();
    }
  }));

Deno.test("an agent that gives up on Podman during a system upgrade leaves the rest to the next one", () =>
  InProcessDevice.use(async (fixture) => {
    const ledger = new FakeLedger(Date.now);
    fixture.setRetryWindow(200);
    const ports = { engine: withoutPodman(), client: clientOf(ledger) };
    const gaveUp = async () => {
      const { step, failureClass } = await assertRejects(() => fixture.start(ports).ended, StartupError);
      assertEquals([step, failureClass], ["podman", "environment"]);
      return (await fixture.systemStatus(runUid(1)))?.phase;
    };
    await fixture.intendSystemUpgrade(runUid(1));
    await waitUntil("the run", async () => await gaveUp() === "checking");
    ledger.move("rebooting");
    await waitUntil("its progress", async () => await gaveUp() === "rebooting");
    assertEquals(ledger.requests, 1);
  }));

Deno.test("an agent that waits for Podman defers a system upgrade during an agent upgrade or a hold", () =>
  InProcessDevice.use(async (fixture) => {
    const ledger = new FakeLedger(Date.now);
    ledger.agentBusy = true;
    await fixture.intendSystemUpgrade(runUid(1));
    const life = fixture.start({ engine: withoutPodman(), client: clientOf(ledger) });
    try {
      await deferred(fixture, "UpdaterBusy");
      assertEquals(ledger.requests, 0);
      ledger.refuseNext = { code: "E_ON_HOLD", retryable: true };
      ledger.agentBusy = false;
      await waitUntil("the hold", () => life.lines.some((line) => line.includes('"reason":"OnHold"')));
      await waitUntil("the run", () => ledger.began.length === 1);
    } finally {
      await life.stop();
    }
  }));

Deno.test("an agent that waits for Podman defers its own upgrade until it is READY", () =>
  InProcessDevice.use(async (fixture) => {
    const engine = withoutPodman();
    fixture.updater.script = ["activating", "committed"];
    await (await fixture.operator.bucket(BUCKETS.upgradeIntent)).put(DEVICE_ID, bytesOf(attemptOf(1)));
    const life = fixture.start({ engine });
    try {
      await deferred(fixture, "AgentNotReady");
      assertEquals(await fixture.status(), null);
      engine.away = false;
      await waitUntil("complete", async () => (await fixture.status())?.phase === "complete");
    } finally {
      await life.stop();
    }
  }));
