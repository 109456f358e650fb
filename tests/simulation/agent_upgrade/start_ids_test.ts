import { assert, assertEquals } from "@std/assert";
import type { Transaction } from "../../../contracts/updater/journal.ts";
import { silentLogger } from "../../../lib/log.ts";
import { JournalStore } from "../../../updater/agent_upgrade/journal_store.ts";
import { AgentUpgradeMachine } from "../../../updater/agent_upgrade/machine.ts";
import { FakeServiceManager } from "../../../testing/fakes/fake_service_manager.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { SAMPLE_RECORDS } from "../../../testing/samples/upgrade_samples.ts";
import { SCENARIOS } from "../../../testing/updater/scenarios.ts";
import { fastClock, fetcherOf, PATHS, proberOf, setUpDisk } from "../../../testing/updater/simulated_device.ts";

/** Boot and invocation in the journal once an updater of another boot has brought the previous agent back. */
async function idsAfterBoot(state: string, bootId: string | undefined): Promise<Partial<Transaction>> {
  const [scenario] = SCENARIOS;
  const sample = SAMPLE_RECORDS[state]?.transaction;
  assert(scenario !== undefined && sample !== undefined && sample !== null);
  const disk = new MemoryFileSystem();
  await setUpDisk(disk, scenario);
  const { store } = await JournalStore.open(disk, PATHS);
  const machine = new AgentUpgradeMachine({
    record: { transaction: { ...sample, bootId: "the boot before", invocationId: "of the boot before" }, history: [] },
    store,
    context: {
      fs: disk,
      paths: PATHS,
      fetcher: fetcherOf(scenario),
      prober: proberOf(scenario),
      services: new FakeServiceManager({ program: () => ({ does: "ready" }) }),
      clock: fastClock(),
      log: silentLogger,
      ...(bootId === undefined ? {} : { bootId }),
    },
    onFatal: (error) => {
      throw error;
    },
  });
  (await machine.recover())();
  await machine.settled();
  const { transaction } = machine.record;
  assertEquals(transaction?.phase, "failed");
  return { ...transaction };
}

Deno.test("a status names the boot and the invocation of the same start", async () => {
  for (const state of ["preparing", "activating (starting)", "rolling-back", "failed (restart)"]) {
    const { bootId, invocationId } = await idsAfterBoot(state, "this boot");
    assertEquals([bootId, invocationId], ["this boot", "1".padStart(32, "0")], state);
    const unknown = await idsAfterBoot(state, undefined);
    assertEquals([unknown.bootId, unknown.invocationId], [undefined, "1".padStart(32, "0")], state);
  }
});
