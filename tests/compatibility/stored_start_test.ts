/** Today's programs go on from what an earlier release has left, and do nothing twice. */
import { assert, assertEquals, assertObjectMatch } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { JOURNAL_MAX_BYTES } from "../../contracts/updater/journal.ts";
import { SOCKET_MESSAGE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { isTerminalRun } from "../../contracts/tasks/task_run.ts";
import { updaterResponse } from "../../contracts/updater/updater_protocol.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { encodeJournal } from "../../lib/durable/journal_codec.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { exchange } from "../../lib/unix_exchange.ts";
import { buildAgent } from "../../testing/builds/agent_builds.ts";
import { keptScript } from "../../testing/builds/kept_script.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { Fleet } from "../../testing/fleet/fleet.ts";
import { FleetDevice } from "../../testing/fleet/fleet_device.ts";
import { FleetOperator } from "../../testing/operator/fleet_operator.ts";
import {
  bootAgain,
  liveOnMachine,
  MACHINE_SCENARIOS,
  newMachine,
  PATHS,
} from "../../testing/updater/simulated_machine.ts";
import { operatorLogin, until } from "./mixed_fleet.ts";
import { type RecordedJournal, STORED_RELEASES, type StoredRelease } from "./stored_release.ts";

async function startOperator(release: StoredRelease): Promise<void> {
  await using fleet = await Fleet.start({ deviceIds: [] });
  await release.putInto(fleet.bus);
  const program = await keptScript("fleet-operator");
  await using operator = await FleetOperator.create({ ...operatorLogin(fleet), fleetSize: 10, program });
  operator.start();
  const store = new EmbeddedStore(await fleet.bus.bucket(BUCKETS.resources));
  // Its deadline has passed since.
  const run = await until("the run that was under way to end", async () => {
    const found = await store.get("TaskRun", "second");
    return found?.status !== undefined && isTerminalRun(found.status.phase) ? found : null;
  });
  assertEquals([run.status?.phase, run.status?.targets], ["Failed", 3]);
  const device = { name: "device-1", labels: {}, spec: { groups: ["edge", "new"] } };
  await until("a change of device-1", async () => {
    const { metadata } = await store.get("Device", device.name) ?? {};
    return metadata !== undefined && (await store.replace("Device", device, metadata.resourceVersion)).ok;
  });
  await until("the operator to see it", async () => {
    const { metadata, status } = await store.get("Device", device.name) ?? {};
    return metadata !== undefined && status?.observedGeneration === metadata.generation;
  });
  const told: readonly string[] = [BUCKETS.desiredState, BUCKETS.upgradeIntent];
  for (const { bucket, document, key } of (await release.entries()).filter(({ bucket }) => told.includes(bucket))) {
    const entry = await (await fleet.bus.bucket(bucket)).get(key);
    assertEquals(JSON.parse(new TextDecoder().decode(entry?.value)), document, `${bucket} ${key}`);
  }
}

async function startUpdater(release: StoredRelease): Promise<void> {
  const directory = await Deno.makeTempDir({ prefix: "u-" });
  const device = await FleetDevice.create({
    id: "device-1",
    root: directory,
    servers: ["nats://127.0.0.1:1"],
    password: "none",
    agent: { version: "0.2.0", path: (await buildAgent(directory, { version: "0.2.0" })).path },
    updater: [await keptScript("fleet-updater")],
    artifactCaFile: `${directory}/none.pem`,
  });
  const { root, text } = await release.journal();
  // The device has moved to another folder: the checksum is another one then.
  const journal: RecordedJournal = JSON.parse(text.replaceAll(root, directory));
  await Deno.mkdir(device.paths.stateDirectory, { recursive: true, mode: 0o700 });
  await Deno.writeFile(device.paths.journal, encodeJournal(journal, JOURNAL_MAX_BYTES), { mode: 0o600 });
  device.startUpdater();
  try {
    const { attempt } = journal.body.transaction;
    const state = await device.waitForState("the updater", () => true);
    assertEquals([state.transaction?.attemptId, state.transaction?.phase], [attempt.attemptId, "failed"]);
    const bounds = { timeoutMs: 10_000, maxBytes: SOCKET_MESSAGE_MAX_BYTES };
    const request = { protocol: 1, request: "upgrade", attempt };
    const response = updaterResponse(await exchange(device.paths.updaterSocket, request, bounds), "");
    assert(response.ok);
    assertEquals([response.outcome?.phase, response.state.busy], ["failed", false]);
  } finally {
    await device.stop();
    await Deno.remove(directory, { recursive: true });
  }
}

async function bootAfterUpgrade(release: StoredRelease): Promise<void> {
  const scenario = MACHINE_SCENARIOS.find(({ ends }) => ends === "succeeded Upgraded");
  assert(scenario !== undefined);
  const disk = new MemoryFileSystem();
  await disk.makeDirectory(PATHS.stateDirectory, 0o700);
  await replaceFile(disk, PATHS.ledger, await release.read("ledger-rebooting.json"), { mode: 0o600 });
  const machine = bootAgain(newMachine(scenario));
  const end = await liveOnMachine({ disk, machine, scenario, send: true });
  const status = { phase: "succeeded", reason: "Upgraded" };
  assertObjectMatch({ ...end }, { kind: "idle", answer: { ok: true, status } });
  assertEquals(machine.upgradesBegun, 0);
}

for (const release of STORED_RELEASES) {
  Deno.test(`an operator starts from the buckets of ${release.name}: runs continue, and devices see no change`, () =>
    startOperator(release));
  Deno.test(`an updater starts from the journal of ${release.name}, and remembers its history`, () =>
    startUpdater(release));
  Deno.test(`an updater finishes the system upgrade for which ${release.name} rebooted`, () =>
    bootAfterUpgrade(release));
}
