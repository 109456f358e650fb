import { assertEquals } from "@std/assert";
import { COMMAND_REFERENCE, commandReference } from "./command_reference.ts";

Deno.test("the command reference matches the program; if not, run ./dev docs", async () => {
  assertEquals(await Deno.readTextFile(COMMAND_REFERENCE), commandReference());
});
