import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { CLOCK_EARLIEST_MS, UPGRADE_VAR_RESERVE_BYTES } from "../../contracts/core/limits.ts";
import { REBOOT_V1 } from "../../contracts/updater/reboot.ts";
import { createLogger } from "../../lib/log.ts";
import { FakeSystemDevice, SystemUpgradeLife } from "../../testing/agent/system_upgrade_loop.ts";
import { runUid } from "../../testing/samples/ledger_samples.ts";
import { UPDATER_POLL_IDLE_MS } from "../config.ts";

const MINUTE_MS = 60_000;

async function onDevice(test: (device: FakeSystemDevice, life: SystemUpgradeLife) => Promise<void>): Promise<void> {
  const device = await new FakeSystemDevice().prepare();
  const life = new SystemUpgradeLife(device);
  try {
    await test(device, life);
  } finally {
    await life.kill();
  }
}

/** Waits until the run has begun, and moves it to its success in the next boot. */
async function succeed(device: FakeSystemDevice, index: number): Promise<void> {
  await device.until("the run", () => device.ledger.began.at(-1) === runUid(index));
  for (const phase of ["refreshing", "upgrading", "rebooting"] as const) {
    device.ledger.move(phase);
    await device.untilStatus(index, phase);
  }
  device.ledger.move("succeeded", "Upgraded");
}

Deno.test("SystemUpgrades sends once, mirrors every phase, and adds the first heartbeat after success", () =>
  onDevice(async (device) => {
    device.beats.push(0);
    await device.intend(1);
    await succeed(device, 1);
    const status = await device.untilStatus(1, "succeeded", "Upgraded");
    await device.until("the heartbeat", () => device.beats.length > 1);
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    const whole = await device.status(1);
    // Not the one that was sent before the success was seen.
    assertEquals(whole?.firstHeartbeat?.sequence, 2);
    assertEquals([whole?.attemptDigest, device.ledger.requests], [status.attemptDigest, 1]);
  }));

Deno.test("SystemUpgrades reports a success at once, and its heartbeat when the broker has one", () =>
  onDevice(async (device) => {
    device.beating = false;
    await device.intend(1);
    await succeed(device, 1);
    await device.untilStatus(1, "succeeded");
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals((await device.status(1))?.firstHeartbeat, undefined);
    device.beating = true;
    await device.clock.advance(2 * UPDATER_POLL_IDLE_MS);
    assert((await device.status(1))?.firstHeartbeat !== undefined);
  }));

const FAILURES_WITH_HEARTBEAT = [
  "SourcesSkipped",
  "SettingsNotInstalled",
  "SettingsUndecided",
  "PackagesUndecided",
  "PackagesRejected",
  "PackagesHeldBack",
] as const;
for (const reason of FAILURES_WITH_HEARTBEAT) {
  Deno.test(`SystemUpgrades reports the failure ${reason} only together with its heartbeat`, () =>
    onDevice(async (device) => {
      device.beating = false;
      await device.intend(1);
      await device.untilStatus(1, "checking");
      device.ledger.move("failed", reason);
      await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
      assertEquals((await device.status(1))?.phase, "checking");
      device.beating = true;
      await device.clock.advance(2 * UPDATER_POLL_IDLE_MS);
      const status = await device.status(1);
      assertEquals([status?.phase, status?.reason], ["failed", reason]);
      assert(status?.firstHeartbeat !== undefined);
    }));
}

Deno.test("SystemUpgrades polls once a minute while the intents of finished runs are still stored", () =>
  onDevice(async (device) => {
    device.change = new Promise(() => {});
    await device.intend(1, { deviceId: "device-9" });
    await device.intend(2);
    await succeed(device, 2);
    await device.clock.advance(2 * MINUTE_MS);
    device.answers = 0;
    await device.clock.advance(3 * MINUTE_MS);
    assertEquals(device.answers, 3);
  }));

Deno.test("SystemUpgrades does not rest while the success of an earlier run lacks its heartbeat", () =>
  onDevice(async (device) => {
    device.change = new Promise(() => {});
    device.beating = false;
    await device.intend(1);
    await succeed(device, 1);
    await device.intend(2);
    await device.untilStatus(2, "checking");
    device.ledger.move("failed", "UpgradeFailed");
    await device.untilStatus(2, "failed");
    assertEquals((await device.status(1))?.firstHeartbeat, undefined);
    device.beating = true;
    await device.clock.advance(2 * UPDATER_POLL_IDLE_MS);
    assert((await device.status(1))?.firstHeartbeat !== undefined);
  }));

Deno.test("SystemUpgrades resumes the run in a new agent after the reboot, and sends nothing twice", async () => {
  const device = await new FakeSystemDevice().prepare();
  const before = new SystemUpgradeLife(device);
  await device.intend(1);
  await device.until("the run", () => device.ledger.began.length === 1);
  device.ledger.move("rebooting");
  await device.untilStatus(1, "rebooting");
  await before.kill();
  device.ledger.move("succeeded", "Upgraded");
  const after = new SystemUpgradeLife(device, "boot-2");
  try {
    await device.untilStatus(1, "succeeded");
    await device.clock.advance(2 * UPDATER_POLL_IDLE_MS);
    assertEquals((await device.status(1))?.firstHeartbeat?.bootId, "boot-2");
    assertEquals(device.ledger.began, [runUid(1)]);
  } finally {
    await after.kill();
  }
});

Deno.test("SystemUpgrades uses the second boot's heartbeat if the first boot sent none", async () => {
  const device = await new FakeSystemDevice().prepare();
  const before = new SystemUpgradeLife(device);
  await device.intend(1);
  await succeed(device, 1);
  await before.kill();
  device.beating = false;
  const short = new SystemUpgradeLife(device, "boot-2");
  await device.untilStatus(1, "succeeded");
  await short.kill();
  device.beating = true;
  const after = new SystemUpgradeLife(device, "boot-3");
  await device.clock.advance(4 * UPDATER_POLL_IDLE_MS);
  assertEquals((await device.status(1))?.firstHeartbeat?.bootId, "boot-3");
  assertEquals(device.ledger.began, [runUid(1)]);
  await after.kill();
});

Deno.test("SystemUpgrades keeps the first heartbeat that an earlier process recorded", async () => {
  const device = await new FakeSystemDevice().prepare();
  const before = new SystemUpgradeLife(device);
  await device.intend(1);
  await succeed(device, 1);
  await device.untilStatus(1, "succeeded");
  await device.clock.advance(2 * UPDATER_POLL_IDLE_MS);
  const first = (await device.status(1))?.firstHeartbeat;
  await before.kill();
  const after = new SystemUpgradeLife(device, "boot-2");
  await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
  assertEquals((await device.status(1))?.firstHeartbeat, first);
  await after.kill();
});

Deno.test("SystemUpgrades answers duplicates and replays, even of older runs, without rerunning them", () =>
  onDevice(async (device) => {
    await device.intend(1);
    await device.until("the run", () => device.ledger.began.length === 1);
    device.ledger.move("failed", "UpgradeFailed");
    await device.untilStatus(1, "failed", "UpgradeFailed");
    await device.withdraw(1);
    await device.intend(2);
    await succeed(device, 2);
    await device.untilStatus(2, "succeeded");
    // The broker loses the statuses, and repeats both intents.
    device.broker.deleteBucket(BUCKETS.systemUpgradeStatus);
    await device.prepare();
    await device.intend(1);
    await device.intend(2);
    await device.untilStatus(1, "failed", "UpgradeFailed");
    await device.untilStatus(2, "succeeded");
    assertEquals(device.ledger.began, [runUid(1), runUid(2)]);
  }));

Deno.test("SystemUpgrades rejects unreadable, misaddressed and unsupported attempts", () =>
  onDevice(async (device) => {
    await device.write(1, new TextEncoder().encode("{"));
    await device.untilStatus(1, "failed", "InvalidAttempt");
    await device.intend(2, { schema: 2 });
    await device.untilStatus(2, "failed", "SchemaUnsupported");
    await device.intend(3, { deviceId: "device-9" });
    await device.untilStatus(3, "failed", "WrongDevice");
    await device.intend(4, { attemptId: runUid(5), runId: runUid(5) });
    await device.untilStatus(4, "failed", "InvalidAttempt");
    device.ledger.capabilities = ["https"];
    await device.intend(6);
    await device.untilStatus(6, "failed", "UnsupportedOperation");
    assertEquals(device.ledger.requests, 0);
  }));

Deno.test("SystemUpgrades defers with a visible reason, and continues by itself", () =>
  onDevice(async (device, life) => {
    const deferred = (reason: string) =>
      device.until(
        `deferred ${reason}`,
        () => life.loop.deferred?.attemptId === runUid(1) && life.loop.deferred.reason === reason,
      );
    device.ledger.agentBusy = true;
    await device.intend(1);
    await deferred("UpdaterBusy");
    device.updaterAway = true;
    await deferred("UpdaterUnavailable");
    [device.updaterAway, device.ledger.agentBusy] = [false, false];
    device.free = { usr: null, var: UPGRADE_VAR_RESERVE_BYTES - 1 };
    await deferred("DiskLow");
    device.free = { usr: null, var: UPGRADE_VAR_RESERVE_BYTES };
    device.ledger.refuseNext = { code: "E_CLOCK_INSANE", retryable: true };
    await deferred("ClockInsane");
    await device.until("the run", () => device.ledger.began.length === 1);
    await device.until("no deferral", () => life.loop.deferred === undefined);
  }));

Deno.test("SystemUpgrades expires an attempt by a plausible clock, and says what it waited for", () =>
  onDevice(async (device) => {
    device.updaterAway = true;
    await device.intend(1, { expiresAt: new Date(device.clock.nowMs() + 60_000).toISOString() });
    const status = await device.untilStatus(1, "failed", "Expired");
    assertStringIncludes(status.detail ?? "", "UpdaterUnavailable");
    assertEquals(device.ledger.requests, 0);
  }));

Deno.test("SystemUpgrades neither expires nor forwards an attempt while the clock is unset", () =>
  onDevice(async (device, life) => {
    const setMs = device.clock.nowMs();
    device.clock.setNowMs(CLOCK_EARLIEST_MS - 3_600_000);
    await device.intend(1, { expiresAt: new Date(setMs + 3_600_000).toISOString() });
    await device.until("the deferral", () => life.loop.deferred?.reason === "ClockInsane");
    assertEquals([device.ledger.requests, await device.status(1)], [0, null]);
    device.clock.setNowMs(setMs);
    await device.until("the run", () => device.ledger.began.length === 1);
  }));

for (const skewMs of [-30 * MINUTE_MS, 30 * MINUTE_MS]) {
  Deno.test(`SystemUpgrades forwards only an unexpired attempt while the clock is ${skewMs} ms off`, () =>
    onDevice(async (device) => {
      device.skewMs = skewMs;
      await device.intend(1, { expiresAt: new Date(device.broker.nowMs).toISOString() });
      await device.untilStatus(1, "failed", "Expired");
      await device.intend(2);
      await device.untilStatus(2, "checking");
      assertEquals(device.ledger.began, [runUid(2)]);
    }));
}

Deno.test("SystemUpgrades never sends an attempt that may have run before the ledger was lost", async () => {
  const device = await new FakeSystemDevice().prepare();
  const before = new SystemUpgradeLife(device);
  await device.intend(1);
  await device.untilStatus(1, "checking");
  await before.kill();
  device.ledger.forget();
  const after = new SystemUpgradeLife(device);
  await device.untilStatus(1, "failed", "LedgerLost");
  assertEquals(device.ledger.began, [runUid(1)]);
  await after.kill();
});

Deno.test("SystemUpgrades waits for the repair of a corrupt ledger, and says so", () =>
  onDevice(async (device, life) => {
    device.ledger.ledgerProblem = "Cannot trust the ledger: its checksum is wrong";
    device.ledger.capabilities = ["https"];
    await device.intend(1);
    await device.until("the deferral", () => life.loop.deferred?.reason === "UpdaterRefused");
    assertStringIncludes(life.blockers.text() ?? "", "ledger: Cannot trust");
    device.ledger.ledgerProblem = undefined;
    device.ledger.capabilities = ["https", "AptFullUpgradeV1"];
    await device.until("the run", () => device.ledger.began.length === 1);
  }));

Deno.test("SystemUpgrades turns permanent refusals into failures, each with its reason", () =>
  onDevice(async (device) => {
    const codes = [
      ["E_UUID_REUSED", "AttemptReused"],
      ["E_LEDGER_LOST", "LedgerLost"],
      ["E_UNSUPPORTED_OPERATION", "UnsupportedOperation"],
      ["E_REQUEST_INVALID", "InvalidAttempt"],
      ["E_INTERNAL", "UpdaterRefused"],
    ] as const;
    for (const [index, [code, reason]] of codes.entries()) {
      device.ledger.refuseNext = { code, retryable: false };
      await device.intend(index + 1);
      await device.untilStatus(index + 1, "failed", reason);
    }
  }));

Deno.test("SystemUpgrades judges expiry by the server's clock, not the updater's", () =>
  onDevice(async (device, life) => {
    const refusal = { code: "E_EXPIRED", retryable: false } as const;
    device.ledger.refuseNext = refusal;
    await device.intend(1);
    await device.until("the deferral", () => life.loop.deferred?.reason === "ClockInsane");
    assertEquals(await device.status(1), null);
    await device.until("the run", () => device.ledger.began.length === 1);
    device.ledger.move("failed", "UpgradeFailed");
    device.ledger.refuseNext = refusal;
    await device.intend(2, { expiresAt: new Date(device.clock.nowMs() + 5_000).toISOString() });
    const { detail } = await device.untilStatus(2, "failed", "Expired");
    assertStringIncludes(detail ?? "", "ClockInsane: refused by the test");
  }));

Deno.test("SystemUpgrades trusts the updater on expiry when the server's clock is unknown", () =>
  onDevice(async (device, life) => {
    life.bus.clockSkewMs = () => Promise.resolve(null);
    device.ledger.refuseNext = { code: "E_EXPIRED", retryable: false };
    await device.intend(1);
    await device.untilStatus(1, "failed", "Expired");
    assertEquals(device.ledger.began, []);
  }));

Deno.test("SystemUpgrades survives a NATS outage and catches up afterwards", () =>
  onDevice(async (device, life) => {
    await device.intend(1);
    await device.untilStatus(1, "checking");
    life.bus.disconnect();
    device.ledger.move("upgrading");
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals((await device.status(1))?.phase, "checking");
    device.ledger.move("failed", "UpgradeFailed");
    life.bus.reconnect();
    await device.untilStatus(1, "failed", "UpgradeFailed");
  }));

Deno.test("SystemUpgrades works when an older operator has not created the buckets", async () => {
  const device = new FakeSystemDevice();
  const life = new SystemUpgradeLife(device);
  await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
  await device.prepare();
  await device.intend(1);
  await device.untilStatus(1, "checking");
  await life.kill();
});

Deno.test("SystemUpgrades polls at the idle rate while it cannot publish the end of a run", () =>
  onDevice(async (device, life) => {
    const statuses = await life.bus.bucket(BUCKETS.systemUpgradeStatus);
    const bind = life.bus.bucket.bind(life.bus);
    life.bus.bucket = (name) => name === statuses.name ? Promise.resolve(statuses) : bind(name);
    await device.intend(1);
    await device.untilStatus(1, "checking");
    statuses.update = () => Promise.reject(new FleetError("the bucket is gone", { code: "E_BUS_NO_BUCKET" }));
    device.ledger.move("failed", "UpgradeFailed");
    await device.clock.advance(UPDATER_POLL_IDLE_MS);
    device.answers = 0;
    await device.clock.advance(10 * UPDATER_POLL_IDLE_MS);
    assertEquals([device.answers, (await device.status(1))?.phase], [10, "checking"]);
  }));

Deno.test("SystemUpgrades logs the status of a reboot as that of a reboot", async () => {
  const device = await new FakeSystemDevice().prepare();
  const messages: string[] = [];
  device.log = createLogger({ format: "json", sink: (line) => messages.push(JSON.parse(line).message) });
  await device.intend(1, { operation: REBOOT_V1, bootId: "boot-0" });
  const life = new SystemUpgradeLife(device);
  try {
    await device.until("a status", () => messages.some((message) => message.endsWith("status published")));
    assertEquals(messages.filter((message) => message.endsWith("status published")), ["reboot status published"]);
  } finally {
    await life.kill();
  }
});
