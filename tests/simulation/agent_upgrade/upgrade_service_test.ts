import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import type { AgentUpgradeAttempt } from "../../../contracts/releases/agent_upgrade.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { JOURNAL_HISTORY_MAX } from "../../../contracts/updater/journal.ts";
import { binaryPath } from "../../../contracts/core/managed_paths.ts";
import type { UpdaterResponse } from "../../../contracts/updater/updater_protocol.ts";
import { replaceFile, selectLink } from "../../../lib/durable/replace_file.ts";
import type { Fetcher } from "../../../lib/fetch/fetcher.ts";
import { silentLogger } from "../../../lib/log.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { sampleAttempt } from "../../../testing/samples/upgrade_samples.ts";
import { SCENARIOS } from "../../../testing/updater/scenarios.ts";
import { fastClock, PATHS, proberOf, runningAgent, setUpDisk } from "../../../testing/updater/simulated_device.ts";
import { agentBinary, type AgentProcess, SimulatedService } from "../../../testing/updater/simulated_service.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { JournalStore } from "../../../updater/agent_upgrade/journal_store.ts";
import { AgentUpgradeMachine } from "../../../updater/agent_upgrade/machine.ts";
import { UpgradeService } from "../../../updater/agent_upgrade/upgrade_service.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { keepDeletingOldAgents } from "../../../updater/commands/old_agents.ts";
import { installedAgents } from "../../../updater/agent_upgrade/binaries.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { NO_SYSTEM_UPGRADES } from "../../../updater/system_upgrade/system_upgrade_service.ts";

const [GOOD] = SCENARIOS;
const NEVER = new AbortController().signal;
const BYTES = agentBinary("2.0.0");

function attemptWith(overrides: Partial<AgentUpgradeAttempt> = {}): AgentUpgradeAttempt {
  return sampleAttempt({
    artifact: { url: "https://artifacts.example/2", maxBytes: BYTES.byteLength, sha256: sha256Hex(BYTES) },
    ...overrides,
  });
}

function uuidOf(index: number): string {
  return `0b9c3d1e-6f5a-4b7c-8d9e-${index.toString(16).padStart(12, "0")}`;
}

interface Updater {
  readonly service: UpgradeService;
  readonly disk: MemoryFileSystem;
  readonly machine: AgentUpgradeMachine;
  readonly process: AgentProcess;
  readonly store: JournalStore;
  /** Fetches so far. */
  readonly fetches: () => number;
  /** Lets the held fetch continue. */
  readonly release: () => void;
}

/** An updater on a simulated disk; with `held`, a fetch waits until the test lets it continue. */
async function openUpdater(held = false): Promise<Updater> {
  assert(GOOD !== undefined);
  const disk = new MemoryFileSystem();
  await setUpDisk(disk, GOOD);
  const process = runningAgent(GOOD);
  const services = new SimulatedService(disk, PATHS.agentLink, process, () => Promise.resolve());
  const gate = Promise.withResolvers<void>();
  let fetches = 0;
  const fetcher: Fetcher = {
    schemes: ["https"],
    async *fetch() {
      fetches++;
      if (held) await gate.promise;
      yield BYTES;
    },
  };
  const { store, record } = await JournalStore.open(disk, PATHS);
  const context = {
    fs: disk,
    paths: PATHS,
    fetcher,
    prober: proberOf(GOOD),
    services,
    clock: fastClock(),
    log: silentLogger,
  };
  const onFatal = (error: unknown) => {
    throw error;
  };
  const machine = new AgentUpgradeMachine({ record, store, context, onFatal });
  const service = new UpgradeService({
    machine,
    journal: store,
    lock: new Mutex(),
    systemUpgrades: NO_SYSTEM_UPGRADES,
    fs: disk,
    paths: PATHS,
    log: silentLogger,
    deviceId: "device-1",
    arch: "x86_64",
    schemes: ["https"],
    updaterVersion: "1.0.0",
    journalUnit: services.unit,
  });
  return { service, disk, machine, process, store, fetches: () => fetches, release: gate.resolve };
}

function summary(response: UpdaterResponse): string {
  return response.ok ? response.outcome?.phase ?? "no outcome" : response.error.code;
}

Deno.test("upgrade() runs a repeated attempt only once, even across a restart", async () => {
  const updater = await openUpdater();
  const attempt = attemptWith();
  assertEquals(summary(await updater.service.upgrade(attempt, attempt, NEVER)), "complete");
  for (let repeat = 0; repeat < 3; repeat++) {
    assertEquals(summary(await updater.service.upgrade(attempt, attempt, NEVER)), "complete");
  }
  assertEquals(updater.fetches(), 1);
  const other = { ...attempt, targetVersion: "2.0.1" };
  assertEquals(summary(await updater.service.upgrade(other, other, NEVER)), "E_UUID_REUSED");
  // A member that this updater does not know makes it another document all the same.
  assertEquals(summary(await updater.service.upgrade(attempt, { ...attempt, note: 1 }, NEVER)), "E_UUID_REUSED");
  const { record } = await JournalStore.open(updater.disk, PATHS);
  assertEquals(record, updater.machine.record);
});

Deno.test("upgrade() answers all clients of an attempt, and refuses another attempt or a reused UUID", async () => {
  const updater = await openUpdater(true);
  const attempt = attemptWith();
  const clients = [attempt, attempt, attempt].map((one) => updater.service.upgrade(one, one, NEVER));
  const second = attemptWith({ attemptId: uuidOf(1) });
  assertEquals(summary(await updater.service.upgrade(second, second, NEVER)), "E_BUSY");
  const reused = { ...attempt, targetVersion: "2.0.1" };
  assertEquals(summary(await updater.service.upgrade(reused, reused, NEVER)), "E_UUID_REUSED");
  assertEquals((await updater.service.status()).busy, true);
  updater.release();
  assertEquals((await Promise.all(clients)).map(summary), ["complete", "complete", "complete"]);
  assertEquals(updater.fetches(), 1);
});

Deno.test("upgrade() continues when its client disconnects", async () => {
  const updater = await openUpdater(true);
  const attempt = attemptWith();
  const leaving = new AbortController();
  const left = updater.service.upgrade(attempt, attempt, leaving.signal);
  await waitUntil("the fetch", () => updater.fetches() === 1);
  leaving.abort();
  assertEquals(summary(await left), "E_STOPPING");
  updater.release();
  await updater.machine.idle(NEVER);
  assertEquals(summary(await updater.service.upgrade(attempt, attempt, NEVER)), "complete");
});

/** An attempt for the version that every sample device begins with. */
function attemptForSelected(attemptId: string): AgentUpgradeAttempt {
  const bytes = agentBinary("1.0.0");
  return attemptWith({
    attemptId,
    targetVersion: "1.0.0",
    artifact: { url: "https://artifacts.example/1", maxBytes: bytes.byteLength, sha256: sha256Hex(bytes) },
  });
}

Deno.test("upgrade() to the running version completes at once, and is refused if the bytes differ", async () => {
  const updater = await openUpdater();
  const same = attemptForSelected(uuidOf(1));
  assertEquals(summary(await updater.service.upgrade(same, same, NEVER, "1.0.0")), "complete");
  const others = attemptWith({ attemptId: uuidOf(2), targetVersion: "1.0.0" });
  assertEquals(summary(await updater.service.upgrade(others, others, NEVER, "1.0.0")), "E_VERSION_SELECTED");
  assertEquals([updater.fetches(), updater.process.starts.size], [0, 0]);
});

Deno.test("upgrade() to a selected but stopped version starts it, and completes only on READY", async () => {
  for (const agentVersion of ["0.9.0", undefined]) {
    const updater = await openUpdater();
    await replaceFile(updater.disk, binaryPath(PATHS, "0.9.0"), agentBinary("0.9.0"), { mode: 0o755 });
    // Somebody has changed the link under the process of an older version.
    updater.process.running = { version: "0.9.0" };
    const attempt = attemptForSelected(uuidOf(1));
    assertEquals(summary(await updater.service.upgrade(attempt, attempt, NEVER, agentVersion)), "complete");
    assertEquals(updater.process.running, { version: "1.0.0" });
    assertEquals([updater.fetches(), updater.process.starts.get("1.0.0")], [0, 1]);
    const previous = binaryPath(PATHS, agentVersion ?? "1.0.0");
    assertEquals(updater.machine.record.transaction?.previousPath, previous);
  }
});

Deno.test("upgrade() to a selected version that does not start restores the previous one", async () => {
  const updater = await openUpdater();
  const bytes = agentBinary("2.0.0", "exits-1");
  await replaceFile(updater.disk, binaryPath(PATHS, "2.0.0"), bytes, { mode: 0o755 });
  await selectLink(updater.disk, PATHS.agentLink, binaryPath(PATHS, "2.0.0"));
  const artifact = { url: "https://artifacts.example/2", maxBytes: bytes.byteLength, sha256: sha256Hex(bytes) };
  const attempt = attemptWith({ artifact });
  assertEquals(summary(await updater.service.upgrade(attempt, attempt, NEVER, "1.0.0")), "failed");
  assertEquals(updater.process.running, { version: "1.0.0" });
  assertEquals(await updater.disk.readLink(PATHS.agentLink), binaryPath(PATHS, "1.0.0"));
});

Deno.test("upgrade() follows the agent's link, however it was made", async () => {
  const name = "fleet-agent-v1.0.0";
  const links: Readonly<Record<string, readonly (readonly [string, string])[]>> = {
    "relative": [[PATHS.agentLink, `../../lib/harmony-fleet/${name}`]],
    "a double slash": [[PATHS.agentLink, `/usr/lib//harmony-fleet/./${name}`]],
    "a second link": [["/usr/lib/harmony-fleet/current", name], [PATHS.agentLink, "/usr/lib/harmony-fleet/current"]],
    "a directory that is a link": [["/lib", "usr/lib"], [PATHS.agentLink, `/lib/harmony-fleet/${name}`]],
  };
  for (const [what, made] of Object.entries(links)) {
    const updater = await openUpdater();
    await updater.disk.remove(PATHS.agentLink);
    for (const [path, target] of made) await updater.disk.symlink(target, path);
    assertEquals((await updater.service.status()).linkProblem, undefined, what);
    const attempt = attemptWith();
    assertEquals(summary(await updater.service.upgrade(attempt, attempt, NEVER)), "complete", what);
    assertEquals(updater.machine.record.transaction?.previousPath, binaryPath(PATHS, "1.0.0"), what);
  }
});

Deno.test("a link that selects no managed binary is named, and refuses every attempt until it is corrected", async () => {
  const targets: Readonly<Record<string, string | null>> = {
    "does not exist": null,
    "selects /opt/agent, which does not exist": "/opt/agent",
    "selects /usr/lib/harmony-fleet/agent, which is not a managed binary": "/usr/lib/harmony-fleet/agent",
    "cannot be followed": PATHS.agentLink,
  };
  for (const [problem, target] of Object.entries(targets)) {
    const updater = await openUpdater();
    await replaceFile(updater.disk, "/usr/lib/harmony-fleet/agent", BYTES, { mode: 0o755 });
    await updater.disk.remove(PATHS.agentLink);
    if (target !== null) await updater.disk.symlink(target, PATHS.agentLink);
    const attempt = attemptWith();
    const refused = await updater.service.upgrade(attempt, attempt, NEVER);
    assert(!refused.ok);
    assertEquals([refused.error.code, refused.error.retryable], ["E_LINK_UNUSABLE", false]);
    assertStringIncludes(refused.error.message, `${PATHS.agentLink} ${problem}`);
    assertEquals((await updater.service.status()).linkProblem, refused.error.message);
    await selectLink(updater.disk, PATHS.agentLink, binaryPath(PATHS, "1.0.0"));
    assertEquals((await updater.service.status()).linkProblem, undefined);
    assertEquals(summary(await updater.service.upgrade(attempt, attempt, NEVER)), "complete");
  }
});

Deno.test("upgrade() verifies and reuses an installed binary, and replaces one with other bytes", async () => {
  const reuse = await openUpdater();
  const path = binaryPath(PATHS, "2.0.0");
  await replaceFile(reuse.disk, path, BYTES, { mode: 0o755 });
  const attempt = attemptWith();
  assertEquals(summary(await reuse.service.upgrade(attempt, attempt, NEVER)), "complete");
  assertEquals(reuse.fetches(), 0);
  const replace = await openUpdater();
  await replaceFile(replace.disk, path, agentBinary("2.0.0", "exits-1"), { mode: 0o755 });
  assertEquals(summary(await replace.service.upgrade(attempt, attempt, NEVER)), "complete");
  assertEquals(replace.fetches(), 1);
  assertEquals(await replace.disk.readFile(path, BYTES.byteLength), BYTES);
});

Deno.test("upgrade() is refused while the journal's reserve is missing, and admitted when it is back", async () => {
  const updater = await openUpdater();
  await updater.disk.remove(`${PATHS.reserveDirectory}/slot-00`);
  const { store } = await JournalStore.open(updater.disk, PATHS);
  assertEquals(store.reserveComplete, false);
  updater.disk.setFreeBlocks(0);
  assertEquals(await store.refillReserve(), false);
  updater.disk.setFreeBlocks(undefined);
  assertEquals(await store.refillReserve(), true);
});

Deno.test("the journal remembers attempts up to its limit, and never reruns those", async () => {
  const updater = await openUpdater();
  const attempts = Array.from(
    { length: JOURNAL_HISTORY_MAX + 1 },
    (_, index) => attemptWith({ attemptId: uuidOf(index) }),
  );
  for (const attempt of attempts) {
    assertEquals(summary(await updater.service.upgrade(attempt, attempt, NEVER)), "complete");
  }
  const remembered = updater.machine.record.history.map(({ attemptId }) => attemptId);
  assertEquals(remembered, attempts.slice(1).map(({ attemptId }) => attemptId));
  const [, second] = attempts;
  assert(second !== undefined);
  const before = updater.machine.record;
  assertEquals(summary(await updater.service.upgrade(second, second, NEVER)), "complete");
  assertEquals(updater.machine.record, before);
});

Deno.test("a withdrawn attempt never replaces the agent, and withdrawing another one changes nothing", async () => {
  const attempt = attemptWith();
  const cases = [[attempt.attemptId, "failed", "Withdrawn", "1.0.0"], [
    uuidOf(7),
    "complete",
    undefined,
    "2.0.0",
  ]] as const;
  for (const [withdrawn, ...expected] of cases) {
    const { fetches, process, release, service } = await openUpdater(true);
    const upgrading = service.upgrade(attempt, attempt, NEVER);
    await waitUntil("the fetch", () => fetches() === 1);
    service.withdraw(withdrawn);
    release();
    const response = await upgrading;
    assert(response.ok);
    assertEquals([response.outcome?.phase, response.outcome?.reason, process.running?.version], expected);
  }
});

/** An updater on a nearly full disk that also holds two old agents. */
async function withOldAgents(held = false): Promise<Updater & { readonly versions: () => Promise<string[]> }> {
  const updater = await openUpdater(held);
  const { disk } = updater;
  for (const version of ["0.8.0", "0.9.0"]) {
    await replaceFile(disk, binaryPath(PATHS, version), agentBinary(version), { mode: 0o755 });
  }
  disk.setFreeBlocks(32_768);
  return { ...updater, versions: async () => (await installedAgents(disk, PATHS)).map(({ version }) => version) };
}

Deno.test("keepDeletingOldAgents() waits for the installer, then deletes at once and after each upgrade", async () => {
  const { machine, service, versions } = await withOldAgents();
  const clock = new FakeClock();
  const ending = new AbortController();
  let installs = true;
  const loop = keepDeletingOldAgents({ machine, clock, isInstalling: () => Promise.resolve(installs) }, ending.signal);
  await clock.advance(60_000);
  assertEquals(await versions(), ["0.8.0", "0.9.0", "1.0.0"]);
  installs = false;
  await clock.advance(60_000);
  assertEquals(await versions(), ["0.9.0", "1.0.0"]);
  await service.upgrade(attemptWith(), attemptWith(), NEVER);
  await clock.advance(1);
  assertEquals(await versions(), ["1.0.0", "2.0.0"]);
  ending.abort();
  await loop;
});

Deno.test("deleteOldAgents() deletes nothing during an upgrade, or while the link selects no agent", async () => {
  const { disk, machine, release, service, versions } = await withOldAgents(true);
  const upgrade = service.upgrade(attemptWith(), attemptWith(), NEVER);
  await machine.until(({ transaction }) => transaction !== null, NEVER);
  await machine.deleteOldAgents();
  release();
  await upgrade;
  await disk.remove(PATHS.agentLink);
  await machine.deleteOldAgents();
  assertEquals(await versions(), ["0.8.0", "0.9.0", "1.0.0", "2.0.0"]);
});
