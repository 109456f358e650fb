import { assertEquals, assertStringIncludes } from "@std/assert";
import { runProgram } from "../run_program.ts";
import { tempFolder } from "../temp_files.ts";
import { buildAgent } from "./agent_builds.ts";

const skipped = Deno.env.has("DENO_DIR") ? "" : " (skipped: DENO_DIR is not set)";

Deno.test({
  name: `an agent that is started without the test's variables writes nothing to the home folder${skipped}`,
  ignore: skipped !== "",
  async fn() {
    await using folder = await tempFolder();
    await using home = await tempFolder();
    const { path } = await buildAgent(folder.dir, { version: "1.0.0" });
    const printed = await runProgram(path, ["--version"], { clearEnv: true, env: { HOME: home.dir } });
    assertStringIncludes(printed, "fleet-agent 1.0.0");
    assertEquals(await Array.fromAsync(Deno.readDir(home.dir)), []);
  },
});
