import { assertEquals, assertRejects } from "@std/assert";
import { runbookCommands } from "./runbook.ts";

Deno.test("the runbooks contain the commands that the lab runs, in the expected steps", async () => {
  assertEquals(await runbookCommands("Quarantined"), [
    ["fleet-updater repair"],
    [],
    ["fleet-updater repair --select previous"],
    ["fleet-updater status"],
  ]);
  assertEquals(await runbookCommands("JournalCorrupt"), [
    ["fleet-updater repair"],
    ["fleet-updater repair --select VERSION"],
    ["systemctl start fleet-updater"],
    [],
  ]);
  assertEquals((await runbookCommands("LedgerCorrupt")).at(-1), [
    "systemctl stop fleet-updater; fleet-updater repair --renew-ledger; systemctl start fleet-updater",
  ]);
});

Deno.test("a section without steps is not a runbook", async () => {
  await assertRejects(() => runbookCommands("LinkUnusable"), Error, "no steps");
  await assertRejects(() => runbookCommands("No such section"), Error, "no steps");
});
