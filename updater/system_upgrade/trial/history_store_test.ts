import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { upgradeTrial } from "../../../contracts/devices/upgrade_trial.ts";
import { silentLogger } from "../../../lib/log.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { HistoryStore } from "./history_store.ts";
import { reportOf, withNewTask, withTaskChange, withVerdict } from "./trial_history.ts";
import { UNDONE_VERSIONS_MAX } from "./undone_versions.ts";
import { parseUpgradeRecord } from "./upgrade_guard.ts";

async function emptyStore() {
  const options = { fs: new MemoryFileSystem(), paths: { stateDirectory: "/state" }, log: silentLogger };
  await options.fs.makeDirectory("/state", 0o700);
  return { options, store: await HistoryStore.open(options) };
}

Deno.test("the largest history is read back, and its report fits the wire", async () => {
  const { options, store } = await emptyStore();
  const longest = (index: number) => ({ name: `${index}`.padEnd(128, "p"), version: "1".repeat(128) });
  const brought = Array.from({ length: UNDONE_VERSIONS_MAX }, (_, index) => longest(index));
  const record = { ...parseUpgradeRecord(`task=1\ncause=${"x".repeat(5_000)}`), brought };
  await store.update((empty) =>
    withTaskChange(withVerdict(empty, record), { heldBack: brought, substitutes: brought })
  );
  const { history } = await HistoryStore.open(options);
  assertEquals(history, store.history);
  assertEquals(upgradeTrial(reportOf(history), "").undone?.count, UNDONE_VERSIONS_MAX);
});

Deno.test("a change that a full disk refuses is written later", async () => {
  const { options, store } = await emptyStore();
  options.fs.setFreeBlocks(0);
  await store.update((history) => withNewTask(history, "1", true));
  await assertRejects(() => store.flush(), FleetError);
  options.fs.setFreeBlocks(undefined);
  await store.update((history) => history);
  assertEquals((await HistoryStore.open(options)).history.task?.attemptId, "1");
});
