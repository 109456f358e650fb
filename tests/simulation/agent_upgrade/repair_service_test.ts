import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import type { UpdaterRecord } from "../../../contracts/updater/journal.ts";
import { binaryPath } from "../../../contracts/core/managed_paths.ts";
import { replaceFile, selectLink } from "../../../lib/durable/replace_file.ts";
import { silentLogger } from "../../../lib/log.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { SAMPLE_RECORDS } from "../../../testing/samples/upgrade_samples.ts";
import {
  fetcherOf,
  PATHS,
  proberOf,
  runningAgent,
  type Scenario,
  setUpDisk,
} from "../../../testing/updater/simulated_device.ts";
import { type AgentBehaviour, agentBinary, SimulatedService } from "../../../testing/updater/simulated_service.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { JournalStore } from "../../../updater/agent_upgrade/journal_store.ts";
import { AgentUpgradeMachine } from "../../../updater/agent_upgrade/machine.ts";
import { updaterStateOf } from "../../../updater/agent_upgrade/upgrade_service.ts";
import { type RepairResponse, RepairService } from "../../../updater/repair/repair_service.ts";
import type { StartOutcome, StopOutcome } from "../../../updater/services/service_manager.ts";

/** A previous agent that never gets READY. */
const SCENARIO: Scenario = { name: "repair", candidate: "exits-1", previous: "never-ready", ends: "failed" };

/** A unit whose start ends with its stop only, as that of an agent which waits and waits. */
class WaitingService extends SimulatedService {
  #cancel: ((outcome: StartOutcome) => void) | undefined;
  waits = false;

  override async start(): Promise<StartOutcome> {
    const outcome = await super.start();
    if (outcome.kind !== "failed" || outcome.result !== "timeout" || !this.waits) return outcome;
    return await new Promise((resolve) => this.#cancel = resolve);
  }

  override stop(): Promise<StopOutcome> {
    this.#cancel?.({ kind: "no-verdict", why: "canceled", message: "a stop came" });
    return super.stop();
  }
}

interface Device {
  readonly machine: AgentUpgradeMachine;
  readonly disk: MemoryFileSystem;
  readonly services: WaitingService;
  /** Versions that were started, and how often. */
  readonly starts: ReadonlyMap<string, number>;
  select(version: string, joinedAs?: string): Promise<RepairResponse>;
}

/** An updater in the middle of something, with a frozen clock: what it waits for does not come by itself. */
async function device(record: UpdaterRecord | undefined, waits: boolean): Promise<Device> {
  assert(record !== undefined);
  const disk = new MemoryFileSystem();
  await setUpDisk(disk, SCENARIO);
  const process = { ...runningAgent(SCENARIO), running: null };
  const services = new WaitingService(disk, PATHS.agentLink, process, () => Promise.resolve());
  services.waits = waits;
  const { store } = await JournalStore.open(disk, PATHS);
  await store.store(record);
  const machine = new AgentUpgradeMachine({
    record,
    store,
    context: {
      fs: disk,
      paths: PATHS,
      fetcher: fetcherOf(SCENARIO),
      prober: proberOf(SCENARIO),
      services,
      clock: new FakeClock(),
      log: silentLogger,
    },
    onFatal: (error) => {
      throw error;
    },
  });
  const facts = { updaterVersion: "1.0.0", capabilities: ["https"] };
  const state = () => Promise.resolve(updaterStateOf(machine.record, facts));
  const repairs = new RepairService({
    machine,
    services,
    fs: disk,
    paths: PATHS,
    deviceId: "device-1",
    arch: "x86_64",
    state,
  });
  return {
    machine,
    disk,
    services,
    starts: process.starts,
    select: (version, joinedAs) => repairs.handle({ request: "select", version, ...(joinedAs && { joinedAs }) }),
  };
}

async function install({ disk }: Device, version: string, behaviour: AgentBehaviour): Promise<void> {
  await replaceFile(disk, binaryPath(PATHS, version), agentBinary(version, behaviour), { mode: 0o755 });
}

for (const state of ["rolling-back", "failed (restart)", "activating (stopping)", "activating (starting)"]) {
  for (const waits of [false, true]) {
    const what = waits ? "a start that waits for READY" : "a pause before the next try";
    Deno.test(`root steps in during ${what}: ${state}`, async () => {
      const one = await device(SAMPLE_RECORDS[state], waits);
      (await one.machine.recover())();
      await waitUntil("the previous agent to be started", () => one.starts.get("1.0.0") === 1);
      if (!waits) await waitUntil("the pause", () => one.machine.record.transaction?.detail !== undefined);
      await install(one, "0.9.0", "ready");
      const repaired = await one.select("0.9.0");
      assert(repaired.ok, JSON.stringify(repaired));
      assertEquals(repaired.report.selectedPath, binaryPath(PATHS, "0.9.0"));
      assertEquals(repaired.report.state.transaction?.phase, "failed");
      assertEquals([one.starts.get("1.0.0"), one.starts.get("0.9.0")], [1, 1]);
      const { record } = await JournalStore.open(one.disk, PATHS);
      assertEquals(record, one.machine.record);
    });
  }
}

Deno.test("a selected binary that does not become ready is retried, and root may select again", async () => {
  const one = await device(SAMPLE_RECORDS["rolling-back"], false);
  (await one.machine.recover())();
  await install(one, "0.8.0", "never-ready");
  await install(one, "0.9.0", "ready");
  const first = await one.select("0.8.0");
  assert(!first.ok);
  assertStringIncludes(first.error.message, "version 0.8.0 is not ready yet; retrying");
  assertEquals(one.machine.record.transaction?.phase, "rolling-back");
  assertEquals((await one.select("0.9.0")).ok, true);
});

Deno.test("a selected binary that exits leaves the device waiting for the next selection", async () => {
  const one = await device(SAMPLE_RECORDS["rolling-back"], false);
  (await one.machine.recover())();
  await install(one, "0.8.0", "exits-1");
  await install(one, "0.9.0", "ready");
  const first = await one.select("0.8.0");
  assert(!first.ok);
  assertStringIncludes(first.error.message, "version 0.8.0 did not start");
  assertEquals(one.machine.record.transaction?.phase, "rollback-failed");
  assertEquals((await one.select("0.9.0")).ok, true);
});

Deno.test("there is nothing to repair while an agent runs", async () => {
  for (const state of ["no transaction", "preparing", "committed", "failed"]) {
    const one = await device(SAMPLE_RECORDS[state], false);
    one.services.show = () => Promise.resolve({ active: "active", restarts: 0 });
    const refused = await one.select("1.0.0");
    assert(!refused.ok, state);
    assertStringIncludes(refused.error.message, "there is nothing to repair");
    assertEquals(one.starts.size, 0, state);
  }
});

/** A device whose selected agent, 2.0.0, no longer starts. */
async function broken(state: string): Promise<Device> {
  const one = await device(SAMPLE_RECORDS[state], false);
  await install(one, "2.0.0", "exits-1");
  await install(one, "0.9.0", "ready");
  await selectLink(one.disk, PATHS.agentLink, binaryPath(PATHS, "2.0.0"));
  return one;
}

Deno.test("root replaces an agent that no longer starts, and the journal blames its version", async () => {
  for (const state of ["committed", "failed", "no transaction"]) {
    const one = await broken(state);
    const repaired = await one.select("0.9.0");
    assert(repaired.ok, JSON.stringify(repaired));
    assertEquals(repaired.report.selectedPath, binaryPath(PATHS, "0.9.0"));
    const { attemptId, failureClass, phase, reason, targetVersion } = repaired.report.state.transaction?.status ?? {};
    assertEquals([phase, reason, failureClass, targetVersion], ["failed", "RepairRequested", "version", "2.0.0"]);
    assertEquals(attemptId === SAMPLE_RECORDS[state]?.transaction?.attempt.attemptId, state === "committed");
    const { record } = await JournalStore.open(one.disk, PATHS);
    assertEquals(record, one.machine.record);
    assertEquals(record.history.filter((one) => one.attemptId === attemptId).map(({ phase }) => phase), ["failed"]);
  }
});

Deno.test("the journal of a repair names the id under which the device has joined", async () => {
  const one = await broken("no transaction");
  assert((await one.select("0.9.0", "edge-1")).ok);
  assertEquals(one.machine.record.transaction?.attempt.deviceId, "edge-1");
});

Deno.test("root replaces an agent that keeps crashing after READY, or whose binary is gone", async () => {
  const crashing = await broken("committed");
  crashing.services.show = () => Promise.resolve({ active: "active", restarts: 12 });
  assert((await crashing.select("0.9.0")).ok);
  const gone = await broken("committed");
  await gone.disk.remove(binaryPath(PATHS, "2.0.0"));
  assert((await gone.select("0.9.0")).ok);
});

Deno.test("selecting the broken agent itself changes nothing", async () => {
  const one = await broken("committed");
  const refused = await one.select("2.0.0");
  assert(!refused.ok);
  assertStringIncludes(refused.error.message, "version 2.0.0 is already selected");
  assertEquals(one.machine.record, SAMPLE_RECORDS["committed"]);
});
