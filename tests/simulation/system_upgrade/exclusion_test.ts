import { assert, assertEquals } from "@std/assert";
import { EMPTY_RECORD } from "../../../contracts/updater/journal.ts";
import { EMPTY_LEDGER, type Ledger, upgradeFailure } from "../../../contracts/updater/ledger.ts";
import { REBOOT_REQUEST } from "../../../contracts/updater/reboot.ts";
import { silentLogger } from "../../../lib/log.ts";
import type { AgentUpgradeMachine } from "../../../updater/agent_upgrade/machine.ts";
import { admit, UpgradeService } from "../../../updater/agent_upgrade/upgrade_service.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { RebootService } from "../../../updater/reboot/reboot_service.ts";
import type { StepContext } from "../../../updater/system_upgrade/step_context.ts";
import { SystemUpgradeService } from "../../../updater/system_upgrade/system_upgrade_service.ts";
import {
  FIRST_BOOT,
  LEDGER_START_MS,
  NO_FALLBACK,
  runUid,
  sampleSystemAttempt,
} from "../../../testing/samples/ledger_samples.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { SAMPLE_PATHS, sampleAttempt } from "../../../testing/samples/upgrade_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

function never(): Promise<never> {
  return new Promise(() => {});
}

/** A part whose first step never ends. */
function service(lock: Mutex, agentSide: { active: boolean; quarantined: boolean }, isRebooting = () => false) {
  const stored: Ledger[] = [];
  const context: StepContext = {
    packages: {
      inspect: never,
      refresh: never,
      simulate: never,
      download: never,
      configure: never,
      upgrade: never,
      removeOldKernels: never,
      tidy: never,
    },
    fallback: NO_FALLBACK,
    host: { spaces: never, isRebootDue: never, reboot: never },
  };
  const clock = { nowMs: () => LEDGER_START_MS };
  const store = {
    reserveComplete: true,
    refillReserve: never,
    store: (ledger: Ledger) => Promise.resolve(void stored.push(ledger)),
  };
  const onFatal = (error: unknown) => {
    throw error;
  };
  const upgrades = new SystemUpgradeService({
    record: EMPTY_LEDGER,
    store,
    context,
    onFatal,
    lock,
    agentSide: () => agentSide,
    isRebooting,
    deviceId: "device-1",
    boot: FIRST_BOOT,
    clock,
    log: silentLogger,
  });
  return { upgrades, stored };
}

Deno.test("a system upgrade and an agent upgrade are mutually exclusive", async () => {
  const agentSide = { active: true, quarantined: false };
  const { upgrades } = service(new Mutex(), agentSide);
  const attempt = sampleSystemAttempt();
  const busy = await upgrades.request(attempt, attempt);
  assert(!busy.ok);
  assertEquals([busy.refusal.code, busy.refusal.retryable], ["E_BUSY", true]);
  agentSide.active = false;
  assert((await upgrades.request(attempt, attempt)).ok);
  const facts = { deviceId: "device-1", arch: "x86_64", schemes: ["https"], reserveComplete: true, stopping: false };
  const decisions = [true, false].map((systemUpgradeActive) => {
    const decision = admit(EMPTY_RECORD, sampleAttempt(), "a".repeat(64), { ...facts, systemUpgradeActive });
    return decision.kind === "refuse" ? decision.refusal.code : decision.kind;
  });
  assertEquals([upgrades.active, ...decisions], [true, "E_BUSY", "admit"]);
});

Deno.test("of two simultaneous attempts, one runs and the other is refused as busy", async () => {
  const { upgrades, stored } = service(new Mutex(), { active: false, quarantined: false });
  const attempts = [1, 2].map((index) => sampleSystemAttempt({ attemptId: runUid(index) }));
  const answers = await Promise.all(attempts.map((attempt) => upgrades.request(attempt, attempt)));
  assertEquals(answers.map((answer) => answer.ok ? answer.status.phase : answer.refusal.code), ["checking", "E_BUSY"]);
  assertEquals(stored.length, 1);
});

Deno.test("a request waits while an attempt of the other kind is being admitted", async () => {
  const lock = new Mutex();
  const agentSide = { active: false, quarantined: false };
  const { upgrades } = service(lock, agentSide);
  const admission = Promise.withResolvers<void>();
  const held = lock.runExclusive(() => admission.promise);
  const attempt = sampleSystemAttempt();
  const request = upgrades.request(attempt, attempt);
  agentSide.active = true;
  admission.resolve();
  await held;
  const answer = await request;
  assert(!answer.ok);
  assertEquals(answer.refusal.code, "E_BUSY");
});

Deno.test("upgrades of both kinds wait for a reboot, and a reboot waits for a system upgrade", async () => {
  const lock = new Mutex();
  const refusal = Promise.withResolvers<void>();
  const { upgrades: systemUpgrades } = service(lock, { active: false, quarantined: false }, () => reboots.active);
  const failure = upgradeFailure("RebootRefused", "inhibited by backup");
  const reboots: RebootService = new RebootService({
    host: { reboot: () => refusal.promise.then(() => ({ ok: false, failure })) },
    bootId: FIRST_BOOT.bootId,
    lock,
    upgrades: () => ({ agentUpgradeActive: false, systemUpgradeActive: systemUpgrades.active, quarantined: false }),
    readHold: () => Promise.resolve(undefined),
    log: silentLogger,
  });
  const updater = new UpgradeService({
    machine: { record: EMPTY_RECORD, stopping: false } as AgentUpgradeMachine,
    journal: { reserveComplete: true, problem: undefined },
    fs: new MemoryFileSystem(),
    paths: SAMPLE_PATHS,
    log: silentLogger,
    deviceId: "device-1",
    arch: "x86_64",
    schemes: ["https"],
    updaterVersion: "1.0.0",
    lock,
    systemUpgrades,
    reboots,
  });
  const reboot = (index: number) =>
    reboots.request({ protocol: 1, request: REBOOT_REQUEST, attemptId: runUid(index), bootId: FIRST_BOOT.bootId });
  const [agent, system] = [sampleAttempt(), sampleSystemAttempt()];

  const [refused, ...answers] = await Promise.all([
    reboot(7),
    updater.upgrade(agent, agent, new AbortController().signal),
    updater.systemUpgrade(system, system),
  ]);
  assertEquals(refused, undefined);
  for (const answer of answers) {
    assert(!answer.ok);
    assertEquals([answer.error.message, answer.error.retryable], ["a reboot is under way", true]);
  }
  assert((await updater.status()).busy);

  refusal.resolve();
  await waitUntil("the reboot to fail", () => !reboots.active);
  assert((await updater.systemUpgrade(system, system)).ok);
  assertEquals((await reboot(8))?.message, "a system upgrade is under way");
});
