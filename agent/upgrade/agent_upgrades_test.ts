import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { CLOCK_EARLIEST_MS } from "../../contracts/core/limits.ts";
import { busError } from "../../lib/bus/bus_error.ts";
import { FakeDevice, onDevice, UpgradeLife } from "../../testing/agent/upgrade_loop.ts";
import { attemptOf, STARTED_AT, statusOf, uuidOf } from "../../testing/samples/agent_samples.ts";
import { INTENT_RECHECK_MS, UPDATER_POLL_IDLE_MS } from "../config.ts";

async function phaseOf(device: FakeDevice): Promise<string> {
  const status = await device.status();
  return status === null ? "none" : `${status.attemptId?.[0] ?? "-"} ${status.phase} ${status.reason ?? ""}`.trim();
}

const untilPhase = (device: FakeDevice, phase: string) =>
  device.until(`status ${phase}`, async () => await phaseOf(device) === phase);
const untilBegan = (device: FakeDevice, ...digits: number[]) =>
  device.until(`began ${digits}`, () => device.script.began.join() === digits.map(uuidOf).join());

Deno.test("AgentUpgrades announces, sends once, and mirrors every phase to complete", () =>
  onDevice(async (device) => {
    await device.intend(attemptOf(1));
    await untilBegan(device, 1);
    assertEquals(await phaseOf(device), "1 preparing");
    device.script.move("activating");
    await untilPhase(device, "1 starting");
    device.script.move("committed");
    await untilPhase(device, "1 complete");
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals([device.script.requests, device.script.began], [1, [uuidOf(1)]]);
  }));

Deno.test("AgentUpgrades mirrors transactions that ended with no agent running, or had no intent", () =>
  onDevice(async (device) => {
    device.script.place(attemptOf(1), "failed");
    await untilPhase(device, "1 failed");
    assertEquals(device.script.requests, 0);
  }));

Deno.test("AgentUpgrades causes no traffic on an idle device between periodic rereads", () =>
  onDevice(async (device, life) => {
    device.script.place(attemptOf(1), "committed");
    await untilPhase(device, "1 complete");
    let writes = 0;
    const answer = life.bus.answer.bind(life.bus);
    life.bus.answer = (what, kind, work) => {
      writes++;
      return answer(what, kind, work);
    };
    await device.clock.advance(60 * UPDATER_POLL_IDLE_MS);
    assertEquals(writes, 0);
  }));

Deno.test("AgentUpgrades does not rerun a replayed intent", () =>
  onDevice(async (device) => {
    device.script.script = ["activating", "committed"];
    await device.intend(attemptOf(1));
    await untilPhase(device, "1 complete");
    for (let replay = 0; replay < 3; replay++) {
      await device.intend(attemptOf(1));
      await device.clock.advance(2 * UPDATER_POLL_IDLE_MS);
    }
    assertEquals(device.script.began, [uuidOf(1)]);
    assertEquals(await phaseOf(device), "1 complete");
  }));

Deno.test("AgentUpgrades answers an old intent with its outcome, without rerunning it", () =>
  onDevice(async (device) => {
    device.script.script = ["activating", "committed"];
    await device.intend(attemptOf(1));
    await untilPhase(device, "1 complete");
    device.script.script = ["failed"];
    await device.intend(attemptOf(2));
    await untilPhase(device, "2 failed");
    await device.intend(attemptOf(1));
    await untilPhase(device, "1 complete");
    assertEquals((await device.status())?.detail?.includes("is not run again"), true);
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals(device.script.began, [uuidOf(1), uuidOf(2)]);
    assertEquals(await phaseOf(device), "1 complete");
  }));

Deno.test("AgentUpgrades visibly defers intents during an upgrade, then runs only the newest", () =>
  onDevice(async (device, life) => {
    await device.intend(attemptOf(1));
    await untilBegan(device, 1);
    await device.intend(attemptOf(2));
    await device.until("deferral of 2", () => life.loop.deferred?.attemptId === uuidOf(2));
    await device.intend(attemptOf(3));
    await device.until("deferral of 3", () => life.loop.deferred?.attemptId === uuidOf(3));
    assertEquals(life.loop.deferred?.reason, "UpdaterBusy");
    device.script.move("failed");
    await untilBegan(device, 1, 3);
    assertEquals(life.loop.deferred, undefined);
    device.script.move("committed");
    await untilPhase(device, "3 complete");
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals(device.script.began, [uuidOf(1), uuidOf(3)]);
  }));

Deno.test("AgentUpgrades reads an intent that the watch missed when the transaction ends", () =>
  onDevice(async (device, life) => {
    await device.intend(attemptOf(1));
    await untilBegan(device, 1);
    life.bus.disconnect();
    await device.intend(attemptOf(2));
    device.script.move("committed");
    await device.clock.advance(UPDATER_POLL_IDLE_MS);
    life.bus.reconnect();
    await untilBegan(device, 1, 2);
  }));

Deno.test("AgentUpgrades rejects with the UUID or the revision, and only once", () =>
  onDevice(async (device) => {
    await device.intend(attemptOf(1, { deviceId: "device-2" }));
    await untilPhase(device, "1 failed WrongDevice");
    const first = await device.status();
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals(await device.status(), first);
    await device.intend("nonsense");
    await untilPhase(device, "- failed InvalidIntent");
    assertEquals((await device.status())?.rejectedRevision, 2);
    assertEquals(device.script.requests, 0);
  }));

Deno.test("AgentUpgrades holds back a rejection while a transaction is active", () =>
  onDevice(async (device) => {
    await device.intend(attemptOf(1));
    await untilBegan(device, 1);
    await device.intend(attemptOf(2, { arch: "aarch64" }));
    await device.clock.advance(UPDATER_POLL_IDLE_MS);
    assertEquals(await phaseOf(device), "1 preparing");
    device.script.move("activating");
    await untilPhase(device, "1 starting");
    device.script.move("committed");
    await untilPhase(device, "2 failed WrongArchitecture");
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals(await phaseOf(device), "2 failed WrongArchitecture");
  }));

Deno.test("AgentUpgrades publishes a permanent refusal, and retries after a temporary one", () =>
  onDevice(async (device, life) => {
    device.script.refuseNext = { code: "E_UNSUPPORTED_SCHEME", retryable: false };
    await device.intend(attemptOf(1));
    await untilPhase(device, "1 failed UnsupportedScheme");
    device.script.refuseNext = { code: "E_NO_RESERVE", retryable: true };
    await device.intend(attemptOf(2));
    await device.until("deferral", () => life.loop.deferred?.reason === "UpdaterRefused");
    const requests = device.script.requests;
    await device.clock.advance(INTENT_RECHECK_MS / 2);
    assertEquals(device.script.requests, requests);
    await untilBegan(device, 2);
    assertEquals(life.loop.deferred, undefined);
  }));

Deno.test("AgentUpgrades rejects a UUID that was used with different content", () =>
  onDevice(async (device) => {
    device.script.script = ["activating", "committed"];
    await device.intend(attemptOf(1));
    await untilPhase(device, "1 complete");
    await device.intend(attemptOf(2));
    await untilPhase(device, "2 complete");
    // The running transaction's UUID is known to the agent, an older one only to the updater.
    for (const digit of [2, 1]) {
      await device.intend(attemptOf(digit, { targetVersion: "9.0.0" }));
      await untilPhase(device, `${digit} failed UuidReused`);
    }
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals([await phaseOf(device), device.script.began.length], ["1 failed UuidReused", 2]);
  }));

Deno.test("AgentUpgrades defers while the clock is unset, the disk is low or the updater is quarantined", () =>
  onDevice(async (device, life) => {
    const untilDeferred = (reason: string) => device.until(reason, () => life.loop.deferred?.reason === reason);
    device.freeBytes = 0;
    await device.intend(attemptOf(1));
    await untilDeferred("DiskLow");
    const since = life.loop.deferred?.since;
    await device.clock.advance(UPDATER_POLL_IDLE_MS);
    assertEquals(life.loop.deferred?.since, since);
    device.freeBytes = 1e12;
    const nowMs = device.clock.nowMs();
    device.clock.setNowMs(CLOCK_EARLIEST_MS - 1_000_000);
    await untilDeferred("ClockInsane");
    device.clock.setNowMs(nowMs);
    await untilBegan(device, 1);
    device.script.move("rollback-failed");
    await device.intend(attemptOf(2));
    await untilDeferred("UpdaterQuarantined");
    assertEquals(life.blockers.text(), "updater: refuses every attempt until root repairs the device");
    assertEquals(await phaseOf(device), "1 rollback-failed");
    assertEquals(device.script.requests, 1);
  }));

for (const skewMs of [-3_600_000, 3_600_000]) {
  Deno.test(`AgentUpgrades forwards an attempt although the clock is ${skewMs} ms off`, () =>
    onDevice(async (device) => {
      device.skewMs = skewMs;
      await device.intend(attemptOf(1));
      await untilBegan(device, 1);
      assertEquals(device.script.requests, 1);
    }));
}

Deno.test("AgentUpgrades reports an updater that is down, changes nothing, and keeps the intent", () =>
  onDevice(async (device, life) => {
    device.script.place(attemptOf(1), "committed");
    await untilPhase(device, "1 complete");
    const before = await device.status();
    device.updaterAway = true;
    await device.intend(attemptOf(2));
    await device.until("report", () => life.blockers.text() !== undefined);
    assertEquals(life.blockers.text(), "updater: Cannot reach the updater");
    assertEquals([life.updater.summary, life.loop.deferred?.reason], [undefined, "UpdaterUnavailable"]);
    assertEquals(await device.status(), before);
    device.updaterAway = false;
    await untilBegan(device, 1, 2);
    assertEquals([life.blockers.text(), life.updater.summary?.version], [undefined, "1.0.0"]);
  }));

Deno.test("AgentUpgrades reports a corrupt answer from the updater without crashing", () =>
  onDevice(async (device, life) => {
    for (const answer of [{ protocol: 1 }, "text", { protocol: 1, ok: true, state: {} }]) {
      device.script.answerStatusWith = answer;
      await device.until("report", () => life.blockers.text() !== undefined);
      device.script.answerStatusWith = undefined;
      await device.until("recovery", () => life.blockers.text() === undefined);
    }
  }));

Deno.test("AgentUpgrades reports another device's journal without mirroring it", () =>
  onDevice(async (device, life) => {
    device.script.place(attemptOf(1, { deviceId: "device-2" }), "committed");
    await device.until("report", () => life.blockers.text() !== undefined);
    assertEquals(
      life.blockers.text(),
      "journal: the updater's transaction belongs to device device-2, this device is device-1",
    );
    assertEquals(await phaseOf(device), "none");
  }));

Deno.test("AgentUpgrades sends an announced but unsent attempt once after the agent is killed", async () => {
  const device = await new FakeDevice().prepare();
  await device.publish(statusOf(attemptOf(1), "preparing"));
  await device.intend(attemptOf(1));
  const life = await UpgradeLife.start(device);
  await untilBegan(device, 1);
  // The first life is killed with the request on its way; the transaction continues.
  await life.kill();
  const next = await UpgradeLife.start(device, { schema: 1, attemptId: uuidOf(1), drainMs: 321, at: STARTED_AT });
  device.script.move("activating");
  await untilPhase(device, "1 starting");
  device.script.move("committed");
  await untilPhase(device, "1 complete");
  assertEquals((await device.status())?.drainMs, 321);
  assertEquals([device.script.began, device.script.requests], [[uuidOf(1)], 1]);
  await next.kill();
});

Deno.test("AgentUpgrades does not resend an accepted attempt after the updater loses its journal", async () => {
  const device = await new FakeDevice().prepare();
  await device.publish(statusOf(attemptOf(1), "starting"));
  await device.intend(attemptOf(1));
  const life = await UpgradeLife.start(device);
  await untilPhase(device, "1 failed TransactionLost");
  assertEquals(device.script.requests, 0);
  await life.kill();
});

Deno.test("AgentUpgrades asks again if the updater is killed mid-request, and nothing runs twice", () =>
  onDevice(async (device) => {
    await device.intend(attemptOf(1));
    await untilBegan(device, 1);
    device.updaterAway = true;
    await device.clock.advance(UPDATER_POLL_IDLE_MS);
    device.updaterAway = false;
    device.script.move("failed");
    await untilPhase(device, "1 failed");
    assertEquals([device.script.began, device.script.requests], [[uuidOf(1)], 1]);
  }));

for (const lost of ["applied", "not-applied"] as const) {
  Deno.test(`AgentUpgrades rereads an unanswered status write (${lost}) and loses nothing`, () =>
    onDevice(async (device, life) => {
      life.bus.loseNextAnswer = lost;
      device.script.script = ["activating", "committed"];
      await device.intend(attemptOf(1));
      await untilPhase(device, "1 complete");
      assertEquals(device.script.began, [uuidOf(1)]);
    }));
}

Deno.test("AgentUpgrades only delays an attempt when the bucket is full", () =>
  onDevice(async (device, life) => {
    let full = true;
    const answer = life.bus.answer.bind(life.bus);
    life.bus.answer = (what, kind, work) =>
      full && kind === "write"
        ? Promise.reject(busError("E_BUS_FULL", `Cannot ${what}: maximum bytes exceeded`))
        : answer(what, kind, work);
    await device.intend(attemptOf(1));
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals([await phaseOf(device), device.script.began], ["none", []]);
    full = false;
    await untilBegan(device, 1);
    full = true;
    device.script.move("activating");
    device.script.move("committed");
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals(await phaseOf(device), "1 preparing");
    full = false;
    await untilPhase(device, "1 complete");
    assertEquals(device.script.requests, 1);
  }));

Deno.test("AgentUpgrades publishes the result after a NATS outage that outlasts the upgrade", () =>
  onDevice(async (device, life) => {
    await device.intend(attemptOf(1));
    await untilBegan(device, 1);
    life.bus.disconnect();
    device.script.move("activating");
    await device.clock.advance(100 * UPDATER_POLL_IDLE_MS);
    device.script.move("rolling-back");
    device.script.move("failed", "NeverReady");
    await device.clock.advance(100 * UPDATER_POLL_IDLE_MS);
    assertEquals(await phaseOf(device), "1 preparing");
    life.bus.reconnect();
    await untilPhase(device, "1 failed NeverReady");
  }));

Deno.test("AgentUpgrades recovers when the status and intent buckets are recreated", () =>
  onDevice(async (device) => {
    device.script.place(attemptOf(1), "committed");
    await untilPhase(device, "1 complete");
    device.broker.deleteBucket(BUCKETS.upgradeIntent);
    device.broker.deleteBucket(BUCKETS.upgradeStatus);
    await device.prepare();
    await device.intend(attemptOf(2));
    await untilBegan(device, 1, 2);
    device.script.move("committed");
    await untilPhase(device, "2 complete");
  }));

Deno.test("AgentUpgrades does not send a withdrawn intent when the updater comes back", () =>
  onDevice(async (device, life) => {
    device.updaterAway = true;
    await device.clock.advance(2 * UPDATER_POLL_IDLE_MS);
    await device.intend(attemptOf(1));
    await device.until("deferral", () => life.loop.deferred !== undefined);
    await device.withdraw();
    await device.until("end of the deferral", () => life.loop.deferred === undefined);
    device.updaterAway = false;
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals([device.script.requests, await phaseOf(device)], [0, "none"]);
  }));

Deno.test("AgentUpgrades fails an intent that is withdrawn after its announcement", () =>
  onDevice(async (device, life) => {
    device.script.refuseNext = { code: "E_NO_RESERVE", retryable: true };
    await device.intend(attemptOf(1));
    await device.until("deferral", () => life.loop.deferred !== undefined);
    assertEquals(await phaseOf(device), "1 preparing");
    await device.withdraw();
    await untilPhase(device, "1 failed Withdrawn");
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals(device.script.began, []);
  }));

Deno.test("AgentUpgrades overwrites a leftover announcement when the transaction ends", async () => {
  const device = await new FakeDevice().prepare();
  await device.publish(statusOf(attemptOf(2), "preparing"));
  device.script.place(attemptOf(1), "committed");
  const life = await UpgradeLife.start(device);
  await untilPhase(device, "1 complete");
  await life.kill();
});
