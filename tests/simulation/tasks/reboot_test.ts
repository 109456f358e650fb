/** The agent's loop and the updater's reboot service on a machine that counts its reboots. Neither has a disk. */
import { assert, assertEquals, assertLessOrEqual } from "@std/assert";
import { BUCKETS, systemUpgradeKey } from "../../../contracts/buckets.ts";
import type { DeviceHold } from "../../../contracts/devices/device.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { upgradeFailure } from "../../../contracts/updater/ledger.ts";
import { REBOOT_REQUEST, REBOOT_V1, rebootRequest } from "../../../contracts/updater/reboot.ts";
import { encodeUpdaterResponse } from "../../../contracts/updater/updater_protocol.ts";
import { reboot } from "../../../fleet/tasks/reboot.ts";
import { systemUpgrade } from "../../../fleet/tasks/system_upgrade.ts";
import { aborted } from "../../../lib/async.ts";
import { silentLogger } from "../../../lib/log.ts";
import { FakeSystemDevice, SystemUpgradeLife } from "../../../testing/agent/system_upgrade_loop.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { runUid } from "../../../testing/samples/ledger_samples.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { RebootService } from "../../../updater/reboot/reboot_service.ts";
import { REBOOT_REPORT_MS } from "../../../updater/system_upgrade/linux_host.ts";

const MINUTE_MS = 60_000;

class Machine implements AsyncDisposable {
  /** Those that the updater started. */
  reboots = 0;
  upgrading = { agentUpgradeActive: false, systemUpgradeActive: false, quarantined: false };
  hold: DeviceHold | undefined;
  host: "reboots" | "refuses" | "hangs" = "reboots";
  losesAnswer = false;
  bootedAtMs = -Infinity;
  readonly device: FakeSystemDevice;
  readonly #createdAt: string;
  #boot = 1;
  #isGoingDown = false;
  #updater: RebootService;
  #agent: SystemUpgradeLife;

  constructor(device: FakeSystemDevice) {
    this.device = device;
    this.#createdAt = new Date(device.clock.nowMs()).toISOString();
    device.uptimeMs = () => device.clock.nowMs() - this.bootedAtMs;
    device.updater = (request) => this.#answer(request);
    this.#updater = this.#startUpdater();
    this.#agent = new SystemUpgradeLife(device, this.bootId);
  }

  static async start(): Promise<Machine> {
    return new Machine(await new FakeSystemDevice().prepare());
  }

  get bootId(): string {
    return `boot-${this.#boot}`;
  }

  get updater(): RebootService {
    return this.#updater;
  }

  /** Writes the intent of the one run, as an operator would now. */
  async order(bootId = this.bootId): Promise<void> {
    const expiresAt = new Date(Date.parse(this.#createdAt) + 15 * MINUTE_MS).toISOString();
    await this.device.intend(1, { operation: REBOOT_V1, bootId, createdAt: this.#createdAt, expiresAt });
  }

  async loseStatus(): Promise<void> {
    await (await this.device.operator.bucket(BUCKETS.systemUpgradeStatus)).delete(
      systemUpgradeKey(DEVICE_ID, runUid(1)),
    );
    this.#agent.loop.invalidate();
  }

  /** It then sees its host's uptime, which says nothing about its own boot. */
  becomeContainer(): void {
    this.device.uptimeMs = () => null;
  }

  async restartAgent(): Promise<void> {
    await this.#agent.kill();
    this.#agent = new SystemUpgradeLife(this.device, this.bootId);
  }

  async restartUpdater(): Promise<void> {
    await this.#updater.stop();
    this.#updater = this.#startUpdater();
  }

  async boot(): Promise<void> {
    await Promise.all([this.#agent.kill(), this.#updater.stop()]);
    await this.device.clock.advance(10_000);
    this.#boot++;
    this.bootedAtMs = this.device.clock.nowMs();
    this.#isGoingDown = false;
    this.#updater = this.#startUpdater();
    this.#agent = new SystemUpgradeLife(this.device, this.bootId);
  }

  async pass(ms: number, stepMs = 1_000): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += stepMs) {
      await this.device.clock.advance(stepMs);
      if (this.#isGoingDown) await this.boot();
    }
  }

  async outcome(): Promise<[reboots: number, phase: string | undefined, reason: string | undefined]> {
    const status = await this.device.status(1);
    return [this.reboots, status?.phase, status?.reason];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#agent.kill(), this.#updater.stop()]);
  }

  #startUpdater(): RebootService {
    return new RebootService({
      bootId: this.bootId,
      lock: new Mutex(),
      log: silentLogger,
      readHold: () => Promise.resolve(this.hold),
      upgrades: () => this.upgrading,
      host: {
        reboot: async (signal) => {
          await this.device.clock.sleep(REBOOT_REPORT_MS, signal);
          if (this.host === "refuses") {
            return { ok: false, failure: upgradeFailure("RebootRefused", "inhibited by backup") };
          }
          if (this.host === "reboots" && !this.#isGoingDown) {
            this.#isGoingDown = true;
            this.reboots++;
          }
          await aborted(signal);
          throw signal.reason;
        },
      },
    });
  }

  /** The state hides upgrades and holds, as when they begin just after the agent has asked. */
  async #answer(request: unknown): Promise<unknown> {
    const updater = this.#updater;
    if ((request as { request: string }).request === REBOOT_REQUEST) {
      const error = await updater.request(rebootRequest(request, ""));
      if (error !== undefined) return encodeUpdaterResponse({ ok: false, error });
      if (this.losesAnswer) throw new FleetError("Cannot reach the updater", { code: "E_SOCKET_UNREACHABLE" });
    }
    const state = {
      ...this.device.ledger.state,
      capabilities: updater.capabilities,
      busy: updater.active,
      ledgerProblem: "the disk is read-only",
      ...updater.state && { reboot: updater.state },
    };
    return encodeUpdaterResponse({ ok: true, state });
  }
}

Deno.test("a device with a read-only disk reboots once, and succeeds with a heartbeat of the new boot", async () => {
  await using machine = await Machine.start();
  machine.device.beating = false;
  await machine.order();
  await machine.pass(30_000);
  assertEquals(await machine.outcome(), [1, "rebooting", undefined]);
  machine.device.beating = true;
  await machine.pass(10_000);
  assertEquals(await machine.outcome(), [1, "succeeded", "Rebooted"]);
  const status = await machine.device.status(1);
  assert(status !== null);
  assertEquals(status.summary, { bootIdBefore: "boot-1", bootIdAfter: "boot-2" });
  const key = { deviceId: DEVICE_ID, runId: runUid(1) };
  // An operator that knows only system upgrades must not see a success.
  assertEquals([reboot, systemUpgrade].map((one) => one.judge(status, key, false).kind), ["succeeded", "accepted"]);
});

const FAULTS: Readonly<Record<string, (machine: Machine) => unknown>> = {
  "a lost answer": (machine) => machine.losesAnswer = true,
  "a restart of the agent": (machine) => machine.restartAgent(),
  "a restart of the updater": (machine) => machine.restartUpdater(),
  "a power cut": (machine) => machine.boot(),
  "a restore with the intent": async (machine) => {
    await machine.loseStatus();
    await machine.order("boot-1");
  },
  "a restore after which the operator writes the intent anew": async (machine) => {
    await machine.loseStatus();
    await machine.order();
  },
};

for (const [name, first] of Object.entries(FAULTS)) {
  Deno.test(`a device reboots at most once after ${name}, whenever that comes and whatever follows`, async () => {
    for (const [next, second] of Object.entries(FAULTS)) {
      for (const [beforeMs, betweenMs] of [[0, 0], [0, 1_000], [1_000, 1_000], [1_000, 4_000], [6_000, 0]] as const) {
        await using machine = await Machine.start();
        await machine.order();
        await machine.pass(beforeMs);
        await first(machine);
        await machine.pass(betweenMs);
        await second(machine);
        await machine.pass(25_000, 2_500);
        const [reboots, phase] = await machine.outcome();
        const what = `after ${beforeMs} ms, and ${next} ${betweenMs} ms later`;
        assertLessOrEqual(reboots, 1, what);
        assertEquals([phase, machine.bootId === "boot-1"], ["succeeded", false], what);
      }
    }
  });
}

Deno.test("a device that has booted since the task was created is not rebooted, whichever boot is named", async () => {
  for (const bootId of ["boot-1", "boot-2"]) {
    await using machine = await Machine.start();
    await machine.boot();
    await machine.order(bootId);
    await machine.pass(10_000);
    assertEquals(await machine.outcome(), [0, "succeeded", "BootedSince"]);
  }
});

Deno.test("a device that booted before the task was created reboots once, although the intent names an earlier boot", async () => {
  for (const [name, fault] of Object.entries({ "no fault": (_: Machine) => {}, ...FAULTS })) {
    if (name === "a power cut") continue;
    for (const beforeMs of [1_000, 6_000]) {
      await using machine = await Machine.start();
      await machine.order("boot-0");
      await machine.pass(beforeMs);
      await fault(machine);
      await machine.pass(30_000, 2_500);
      assertEquals((await machine.outcome()).slice(0, 2), [1, "succeeded"], `${name} after ${beforeMs} ms`);
      if (name !== "no fault") continue;
      const { reason, summary } = await machine.device.status(1) ?? {};
      assertEquals([reason, summary], ["Rebooted", { bootIdBefore: "boot-1", bootIdAfter: "boot-2" }]);
    }
  }
});

Deno.test("a device reboots once for an intent that names an earlier boot, although the server's clock is set back", async () => {
  await using machine = await Machine.start();
  // The agent never hears that the updater has accepted, and afterwards every boot seems older than the task.
  machine.losesAnswer = true;
  machine.device.uptimeMs = () => 24 * 60 * MINUTE_MS;
  const phases: (string | undefined)[] = [];
  const answer = machine.device.updater;
  machine.device.updater = async (request) => {
    if ((request as { request: string }).request === REBOOT_REQUEST) {
      phases.push((await machine.device.status(1))?.phase);
    }
    return await answer?.(request);
  };
  await machine.order("boot-0");
  await machine.pass(60_000, 2_500);
  assertEquals([phases[0], await machine.outcome()], ["rebooting", [1, "succeeded", "Rebooted"]]);
});

Deno.test("a boot that seems to have begun just before the task ends only if the intent names it", async () => {
  for (const [bootId, reason] of [["boot-1", "Rebooted"], ["boot-0", "BootedSince"]]) {
    await using machine = await Machine.start();
    machine.bootedAtMs = machine.device.clock.nowMs() - 5_000;
    await machine.order(bootId);
    await machine.pass(30_000);
    assertEquals((await machine.outcome())[2], reason);
  }
});

Deno.test("a device that cannot tell its uptime reboots once, although its status is lost", async () => {
  await using machine = await Machine.start();
  machine.becomeContainer();
  machine.device.beating = false;
  await machine.order();
  await machine.pass(10_000);
  await machine.loseStatus();
  machine.device.beating = true;
  await machine.pass(30_000);
  assertEquals(await machine.outcome(), [1, "succeeded", "BootedSince"]);
});

Deno.test("a reboot whose intent is lost still reports how it ended", async () => {
  const outcomes = {
    reboots: [1, "succeeded", "Rebooted"],
    refuses: [0, "failed", "RebootRefused"],
    hangs: [0, "rebooting", undefined],
  } as const;
  for (const host of ["reboots", "refuses", "hangs"] as const) {
    await using machine = await Machine.start();
    machine.host = host;
    await machine.order();
    await machine.device.untilStatus(1, "rebooting");
    await machine.device.withdraw(1);
    await machine.pass(30_000);
    assertEquals(await machine.outcome(), [...outcomes[host]], host);
    if (host !== "hangs") continue;
    machine.host = "reboots";
    await machine.restartAgent();
    await machine.restartUpdater();
    await machine.pass(30_000);
    assertEquals(await machine.outcome(), [0, "failed", "Withdrawn"]);
  }
});

Deno.test("an intent that is written anew beside the status rebooting does not reboot the device again", async () => {
  await using machine = await Machine.start();
  machine.device.beating = false;
  await machine.order();
  await machine.pass(30_000);
  await machine.order("boot-2");
  machine.device.beating = true;
  await machine.pass(30_000);
  assertEquals(await machine.outcome(), [1, "succeeded", "Rebooted"]);
  assertEquals((await machine.device.status(1))?.summary, { bootIdBefore: "boot-1", bootIdAfter: "boot-2" });
});

Deno.test("the updater refuses to end another boot than the one that is named", async () => {
  await using machine = await Machine.start();
  const request = { protocol: 1, request: REBOOT_REQUEST, attemptId: runUid(1), bootId: "boot-0" } as const;
  assertEquals([(await machine.updater.request(request))?.code, machine.updater.active], ["E_WRONG_BOOT", false]);
});

Deno.test("a reboot waits for an upgrade of either kind, a repair and a hold", async () => {
  for (const cause of ["agentUpgradeActive", "systemUpgradeActive", "quarantined", "hold"]) {
    await using machine = await Machine.start();
    const idle = machine.upgrading;
    if (cause === "hold") machine.hold = { reason: "audit", until: "2099-01-01T00:00:00.000Z" };
    else machine.upgrading = { ...idle, [cause]: true };
    await machine.order();
    await machine.pass(MINUTE_MS, 5_000);
    assertEquals(await machine.outcome(), [0, undefined, undefined], cause);
    [machine.upgrading, machine.hold] = [idle, undefined];
    await machine.pass(2 * MINUTE_MS, 5_000);
    assertEquals(await machine.outcome(), [1, "succeeded", "Rebooted"], cause);
  }
});

Deno.test("a reboot that the system refuses fails with the cause, and is not tried again", async () => {
  await using machine = await Machine.start();
  machine.host = "refuses";
  await machine.order();
  await machine.pass(10_000);
  machine.host = "reboots";
  await machine.restartUpdater();
  await machine.pass(MINUTE_MS, 5_000);
  assertEquals(await machine.outcome(), [0, "failed", "RebootRefused"]);
  assertEquals((await machine.device.status(1))?.error, "inhibited by backup");
});

Deno.test("a reboot that never happened is not made up for after the deadline", async () => {
  await using machine = await Machine.start();
  machine.host = "hangs";
  await machine.order();
  await machine.pass(16 * MINUTE_MS, MINUTE_MS);
  assertEquals(await machine.outcome(), [0, "rebooting", undefined]);
  machine.host = "reboots";
  await machine.restartUpdater();
  await machine.pass(10_000);
  assertEquals(await machine.outcome(), [0, "failed", "Expired"]);
});

Deno.test("an intent that names no boot fails without a reboot", async () => {
  await using machine = await Machine.start();
  await machine.order("unknown");
  await machine.pass(10_000);
  assertEquals(await machine.outcome(), [0, "failed", "InvalidAttempt"]);
});
