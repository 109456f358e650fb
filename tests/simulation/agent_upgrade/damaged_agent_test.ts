import { assertEquals, assertObjectMatch } from "@std/assert";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { statusOf } from "../../../contracts/updater/journal.ts";
import { binaryPath, versionOfBinary } from "../../../contracts/core/managed_paths.ts";
import { errnoError, type LinkedFileSystem } from "../../../lib/durable/file_system.ts";
import { replaceFile, selectLink } from "../../../lib/durable/replace_file.ts";
import { sampleAttempt } from "../../../testing/samples/upgrade_samples.ts";
import {
  attemptOf,
  damageAgent,
  live,
  newDevice,
  PATHS,
  type Scenario,
  type SimulatedDevice,
} from "../../../testing/updater/simulated_device.ts";
import { type AgentBehaviour, agentBinary } from "../../../testing/updater/simulated_service.ts";
import { JournalStore } from "../../../updater/agent_upgrade/journal_store.ts";

const GOOD: Scenario = { name: "good", candidate: "ready", ends: "complete" };
const COMMITTED_PATH = binaryPath(PATHS, "2.0.0");

/** A device that has gone from 1.0.0 to 2.0.0. */
async function upgraded(): Promise<SimulatedDevice> {
  const device = await newDevice(GOOD);
  await live({ ...device, scenario: GOOD, send: true });
  return device;
}

/** Sends an attempt for a version whose file is already in place. */
async function attemptNext(
  device: SimulatedDevice,
  targetVersion: string,
  probe: "passes" | "fails",
  behaviour?: AgentBehaviour,
): Promise<void> {
  const bytes = agentBinary(targetVersion, behaviour);
  await replaceFile(device.disk, binaryPath(PATHS, targetVersion), bytes, { mode: 0o755 });
  const artifact = { ...sampleAttempt().artifact, sha256: sha256Hex(bytes) };
  const attempt = sampleAttempt({ attemptId: "4b9c3d1e-6f5a-4b7c-8d9e-0a1b2c3d4e5f", targetVersion, artifact });
  await live({ ...device, scenario: { ...GOOD, probe }, send: true, attempt });
}

/** Starts the updater next to an agent that does not run. @returns the selected version, the phase and the reason */
async function afterCheck({ disk, process }: SimulatedDevice, view: LinkedFileSystem = disk): Promise<string> {
  process.running = null;
  await live({ disk: view, process, scenario: GOOD, send: false });
  const { transaction } = await JournalStore.read(disk, PATHS);
  const version = versionOfBinary(PATHS, await disk.readLink(PATHS.agentLink) ?? "");
  return `${version} ${transaction?.phase} ${transaction?.finding?.reason ?? ""}`.trim();
}

/** The disk, except that reading the committed agent fails until a new file takes its place. */
function withReadError(disk: LinkedFileSystem, errno: string): LinkedFileSystem {
  let isReplaced = false;
  const changes: Partial<LinkedFileSystem> = {
    readChunks: (path) =>
      path === COMMITTED_PATH && !isReplaced ? Promise.reject(errnoError(errno, "read")) : disk.readChunks(path),
    rename(from, to) {
      isReplaced ||= to === COMMITTED_PATH;
      return disk.rename(from, to);
    },
  };
  return new Proxy(disk, { get: (target, name: keyof LinkedFileSystem) => changes[name] ?? target[name].bind(target) });
}

Deno.test("a damaged agent is replaced by the previous one, as a failure of the upgrade that installed it", async () => {
  const device = await upgraded();
  await damageAgent(device.disk, "2.0.0");
  assertEquals(await afterCheck(device), "1.0.0 failed AgentDamaged");
  assertEquals(device.process.running, { version: "1.0.0" });
  const { transaction } = await JournalStore.read(device.disk, PATHS);
  const { attemptId } = attemptOf(GOOD);
  assertObjectMatch({ ...transaction && statusOf(transaction) }, { attemptId, failureClass: "environment" });
});

Deno.test("an agent whose file is gone is replaced", async () => {
  const device = await upgraded();
  await device.disk.remove(COMMITTED_PATH);
  assertEquals(await afterCheck(device), "1.0.0 failed AgentDamaged");
});

Deno.test("an agent with an unreadable block is replaced, and its version installs again", async () => {
  const device = await upgraded();
  const disk = withReadError(device.disk, "EIO");
  assertEquals(await afterCheck(device, disk), "1.0.0 failed AgentDamaged");
  await live({ disk, process: device.process, scenario: { ...GOOD, next: true }, send: true });
  assertEquals(device.process.running, { version: "2.0.0" });
});

Deno.test("an intact agent stays, also if its file cannot be opened for the moment", async () => {
  const device = await upgraded();
  assertEquals(await afterCheck(device), "2.0.0 committed");
  assertEquals(await afterCheck(device, withReadError(device.disk, "EMFILE")), "2.0.0 committed");
});

Deno.test("a damaged agent is replaced although a later attempt has failed", async () => {
  const device = await upgraded();
  await attemptNext(device, "3.0.0", "fails");
  assertEquals(await afterCheck(device), "2.0.0 failed SelfTestFailed");
  await damageAgent(device.disk, "2.0.0");
  assertEquals(await afterCheck(device), "1.0.0 failed AgentDamaged");
  const { transaction } = await JournalStore.read(device.disk, PATHS);
  assertObjectMatch({ ...transaction?.attempt }, { deviceId: "device-1", targetVersion: "2.0.0" });
});

Deno.test("an agent whose damage first shows in a rollback is replaced, which ends the quarantine", async () => {
  const device = await upgraded();
  await damageAgent(device.disk, "2.0.0");
  await attemptNext(device, "3.0.0", "passes", "exits-1");
  assertEquals((await JournalStore.read(device.disk, PATHS)).transaction?.phase, "rollback-failed");
  assertEquals(await afterCheck(device), "1.0.0 failed AgentDamaged");
  assertEquals(device.process.running, { version: "1.0.0" });
});

Deno.test("a damaged agent stays if the previous one is damaged or gone", async () => {
  const device = await upgraded();
  await attemptNext(device, "3.0.0", "passes");
  for (const version of ["2.0.0", "3.0.0"]) await damageAgent(device.disk, version);
  assertEquals(await afterCheck(device), "3.0.0 committed");
  await device.disk.remove(COMMITTED_PATH);
  assertEquals(await afterCheck(device), "3.0.0 committed");
});

Deno.test("an agent that root has selected by hand stays, whatever has become of the committed one", async () => {
  const device = await upgraded();
  await damageAgent(device.disk, "2.0.0");
  await replaceFile(device.disk, binaryPath(PATHS, "5.0.0"), agentBinary("5.0.0", "exits-1"), { mode: 0o755 });
  await selectLink(device.disk, PATHS.agentLink, binaryPath(PATHS, "5.0.0"));
  assertEquals(await afterCheck(device), "5.0.0 committed");
});
