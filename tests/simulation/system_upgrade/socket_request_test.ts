import { assert, assertEquals } from "@std/assert";
import type { DeviceHold } from "../../../contracts/devices/device.ts";
import { isActive } from "../../../contracts/updater/journal.ts";
import { SOCKET_MESSAGE_MAX_BYTES } from "../../../contracts/core/limits.ts";
import { type UpdaterResponse, updaterResponse } from "../../../contracts/updater/updater_protocol.ts";
import { silentLogger } from "../../../lib/log.ts";
import { exchange } from "../../../lib/unix_exchange.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { FIRST_BOOT, NO_FALLBACK, runUid, sampleSystemAttempt } from "../../../testing/samples/ledger_samples.ts";
import { sampleAttempt } from "../../../testing/samples/upgrade_samples.ts";
import { SCENARIOS } from "../../../testing/updater/scenarios.ts";
import {
  fastClock,
  fetcherOf,
  PATHS,
  proberOf,
  runningAgent,
  setUpDisk,
} from "../../../testing/updater/simulated_device.ts";
import { SimulatedService } from "../../../testing/updater/simulated_service.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { JournalStore } from "../../../updater/agent_upgrade/journal_store.ts";
import { AgentUpgradeMachine } from "../../../updater/agent_upgrade/machine.ts";
import { UpgradeService } from "../../../updater/agent_upgrade/upgrade_service.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { serveUpdaterSocket } from "../../../updater/socket/server.ts";
import type { StepResult } from "../../../updater/system_upgrade/ports.ts";
import { openSystemUpgrades } from "../../../updater/system_upgrade/system_upgrade_service.ts";

/** An updater behind its real socket, whose upgrade of the system waits until a test lets it continue. */
async function withUpdater(
  test: (
    ask: (request: Record<string, unknown>) => Promise<UpdaterResponse>,
    goOn: (result: StepResult) => void,
  ) => Promise<void>,
  readHold: () => Promise<DeviceHold | undefined> = () => Promise.resolve(undefined),
): Promise<void> {
  const [scenario] = SCENARIOS;
  assert(scenario !== undefined);
  const directory = await Deno.makeTempDir({ prefix: "fleet-updater-" });
  const disk = new MemoryFileSystem();
  await setUpDisk(disk, scenario);
  const { store, record } = await JournalStore.open(disk, PATHS);
  const services = new SimulatedService(disk, PATHS.agentLink, runningAgent(scenario), () => Promise.resolve());
  const clock = fastClock();
  const log = silentLogger;
  const onFatal = (error: unknown) => {
    throw error;
  };
  const common = { fs: disk, paths: PATHS, clock, log, readHold };
  const context = { ...common, fetcher: fetcherOf(scenario), prober: proberOf(scenario), services };
  const machine = new AgentUpgradeMachine({ record, store, context, onFatal });
  const lock = new Mutex();
  const upgrading = Promise.withResolvers<StepResult>();
  const fine = () => Promise.resolve({ ok: true, value: undefined } as const);
  const plan = {
    upgraded: [{ name: "lab-app", from: "1", to: "2" }],
    installed: [],
    removed: [],
    kept: [],
    keptCount: 0,
  };
  const system = await openSystemUpgrades({
    ...common,
    deviceId: "device-1",
    lock,
    agentSide: () => ({ active: isActive(machine.record), quarantined: false }),
    onFatal,
    boot: FIRST_BOOT,
    context: {
      packages: {
        inspect: () => Promise.resolve({ ok: true, value: { readOnly: [], unfinished: [] } }),
        refresh: () => Promise.resolve({ ok: true, value: {} }),
        simulate: () => Promise.resolve({ ok: true, value: { plan, archiveBytes: 7, downloadBytes: 7 } }),
        download: fine,
        configure: fine,
        upgrade: () => upgrading.promise,
        removeOldKernels: () => Promise.resolve(),
        tidy: () => Promise.resolve(),
      },
      fallback: NO_FALLBACK,
      host: {
        spaces: () => Promise.resolve([]),
        isRebootDue: () => Promise.resolve(false),
        reboot: () => new Promise(() => {}),
      },
    },
  });
  const service = new UpgradeService({
    ...common,
    machine,
    journal: store,
    deviceId: "device-1",
    arch: "x86_64",
    schemes: ["https"],
    updaterVersion: "1.0.0",
    lock,
    systemUpgrades: system,
  });
  const stop = new AbortController();
  const path = `${directory}/updater.sock`;
  const { finished } = serveUpdaterSocket({
    path,
    mode: 0o600,
    log,
    signal: stop.signal,
    handlers: {
      withdraw() {},
      status: () => Promise.resolve(service.status()),
      upgrade: (attempt, document, signal) => service.upgrade(attempt, document, signal),
      systemUpgrade: (attempt, document) => service.systemUpgrade(attempt, document),
    },
  });
  try {
    const bounds = { timeoutMs: 10_000, maxBytes: SOCKET_MESSAGE_MAX_BYTES };
    await test(
      async (request) => updaterResponse(await exchange(path, { protocol: 1, ...request }, bounds), ""),
      upgrading.resolve,
    );
  } finally {
    stop.abort();
    await finished;
    await Deno.remove(directory, { recursive: true });
  }
}

function codeOf(response: UpdaterResponse): string {
  return response.ok ? "ok" : response.error.code;
}

Deno.test("over the socket: an attempt is answered once it is durable, shown in the status, and excludes an agent upgrade", () =>
  withUpdater(async (ask, goOn) => {
    const attempt = sampleSystemAttempt();
    const before = await ask({ request: "status" });
    assert(before.ok);
    assertEquals(before.state.capabilities, ["https", "AptFullUpgradeV1", "LongStopsV1"]);
    assertEquals([before.state.busy, before.state.systemUpgrade], [false, undefined]);
    const accepted = await ask({ request: "system-upgrade", attempt });
    assert(accepted.ok);
    assertEquals(accepted.systemUpgrade?.attemptId, attempt.attemptId);
    const status = async () => {
      const answer = await ask({ request: "status" });
      return answer.ok ? answer.state : null;
    };
    await waitUntil("the upgrade", async () => (await status())?.systemUpgrade?.phase === "upgrading");
    assertEquals((await status())?.busy, true);
    assertEquals(codeOf(await ask({ request: "upgrade", attempt: sampleAttempt() })), "E_BUSY");
    const other = sampleSystemAttempt({ attemptId: runUid(1) });
    assertEquals(codeOf(await ask({ request: "system-upgrade", attempt: other })), "E_BUSY");
    const again = await ask({ request: "system-upgrade", attempt });
    assertEquals(again.ok && again.systemUpgrade?.phase, "upgrading");
    assertEquals(codeOf(await ask({ request: "system-upgrade", attempt: { ...attempt, note: 1 } })), "E_UUID_REUSED");
    goOn({ ok: false, failure: { reason: "UpgradeFailed", failureClass: "policy", error: "E: it broke" } });
    await waitUntil("the end", async () => (await status())?.systemUpgrade?.reason === "UpgradeFailed");
    assertEquals((await status())?.busy, false);
    const ended = await ask({ request: "system-upgrade", attempt });
    assertEquals(ended.ok && ended.systemUpgrade?.phase, "failed");
  }));

Deno.test("over the socket: an invalid attempt is refused, naming the field", () =>
  withUpdater(async (ask) => {
    const attempt = sampleSystemAttempt();
    for (
      const [wrong, field] of [
        [{ ...attempt, schema: 2 }, "attempt.schema"],
        [{ ...attempt, runId: runUid(1) }, "attempt.attemptId"],
        [{ ...attempt, operation: "AptFullUpgradeV2" }, "attempt.operation"],
        [{ ...attempt, expiresAt: "tomorrow" }, "attempt.expiresAt"],
      ] as const
    ) {
      const answer = await ask({ request: "system-upgrade", attempt: wrong });
      assert(!answer.ok);
      assertEquals([answer.error.code, answer.error.field], ["E_REQUEST_INVALID", field]);
    }
  }));

Deno.test("over the socket: a hold defers new attempts of both kinds, but not one that has started", () => {
  const hold = { reason: "disk", until: "2030-01-01T00:00:00.000Z" };
  let isHeld = true;
  return withUpdater(async (ask) => {
    const system = { request: "system-upgrade", attempt: sampleSystemAttempt() };
    for (const request of [system, { request: "upgrade", attempt: sampleAttempt() }]) {
      const answer = await ask(request);
      assertEquals(!answer.ok && [answer.error.code, answer.error.retryable], ["E_ON_HOLD", true]);
    }
    isHeld = false;
    assertEquals(codeOf(await ask(system)), "ok");
    isHeld = true;
    const again = await ask(system);
    assertEquals(again.ok && again.state.hold, hold);
  }, () => Promise.resolve(isHeld ? hold : undefined));
});
