import { assert, assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { JournalStore } from "../../../updater/agent_upgrade/journal_store.ts";
import { SAMPLE_LEDGERS } from "../../../testing/samples/ledger_samples.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { SAMPLE_PATHS, SAMPLE_RECORDS } from "../../../testing/samples/upgrade_samples.ts";
import { LedgerStore } from "../../../updater/system_upgrade/ledger_store.ts";

Deno.test("a journal that could not be read back is not written, and the previous one stays", async () => {
  const fs = new MemoryFileSystem();
  const record = SAMPLE_RECORDS["committed"];
  assert(record?.transaction);
  const { store } = await JournalStore.open(fs, SAMPLE_PATHS);
  await store.store(record);
  const broken = { ...record, transaction: { ...record.transaction, previousPath: "elsewhere" } };
  await assertRejects(() => store.store(broken), FleetError, "previousPath");
  assertEquals((await JournalStore.open(fs, SAMPLE_PATHS)).record, record);
});

Deno.test("a ledger that could not be read back is not written, and the previous one stays", async () => {
  const fs = new MemoryFileSystem();
  const ledger = Object.values(SAMPLE_LEDGERS).find(({ run }) => run !== null);
  assert(ledger?.run);
  const { store } = await LedgerStore.open(fs, SAMPLE_PATHS);
  await store.store(ledger);
  const kept = { count: 1, names: ["=>"] };
  const broken = { ...ledger, run: { ...ledger.run, summary: { ...ledger.run.summary, kept } } };
  await assertRejects(() => store.store(broken), FleetError, "kept");
  assertEquals((await LedgerStore.open(fs, SAMPLE_PATHS)).record, ledger);
});
