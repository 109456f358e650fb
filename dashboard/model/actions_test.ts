import { assertEquals } from "@std/assert";
import { commandLine, shellText, START_RUN } from "./actions.ts";

Deno.test("typed text never becomes an option, and is quoted for the shell", () => {
  const form = new URLSearchParams({
    operand: "--yes",
    group: " a, --yes,",
    selector: "",
    deadline: "it's $x",
    yes: "1",
  });
  assertEquals(
    shellText(commandLine(START_RUN, undefined, form, ["--dry-run"]).argv),
    `fleetctl task run --dry-run --group=a --group=--yes '--deadline=it'\\''s $x' -- --yes`,
  );
});
