import { assertEquals } from "@std/assert";
import { join } from "node:path";
import { HELP_TEXT as AGENT_HELP } from "../../agent/command_line.ts";
import { HELP_TEXT as OPERATOR_HELP } from "../../operator/command_line.ts";
import { HELP_TEXT as UPDATER_HELP } from "../../updater/command_line.ts";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { runProgram } from "../../testing/run_program.ts";

Deno.test("the help of the agent, the operator, the updater and the scripts fits 80 columns", async () => {
  const installerHelp = await runProgram(join(REPOSITORY_ROOT, "install.sh"), ["--help"]);
  const copyHelp = await runProgram(join(REPOSITORY_ROOT, "deploy", "copy-docker-data.sh"), ["--help"]);
  const lines = [AGENT_HELP, OPERATOR_HELP, UPDATER_HELP, installerHelp, copyHelp].flatMap((text) => text.split("\n"));
  assertEquals(lines.filter(({ length }) => length > 80), []);
});
