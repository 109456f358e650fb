import { assert, assertEquals } from "@std/assert";
import { runProgram } from "../../../testing/run_program.ts";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";

Deno.test("the fleet benchmark takes a tiny fleet through a release and a server restart", async () => {
  const command = ["run", "--allow-all", `${REPOSITORY_ROOT}/bench/main.ts`, "fleet"];
  const options = ["--agents=3", "--scripted=3", "--rest=1", "--heartbeat=1"];
  const output = await runProgram(Deno.execPath(), [...command, ...options]);
  const results = JSON.parse(output.trimEnd().split("\n").at(-1) ?? "");
  assertEquals(Object.keys(results), ["agents", "scripted"]);
  assert(results.agents[3]["release: stored per device, KiB"] > 0, output);
  assert(results.agents[3]["restart: server peak RSS, MiB"] > 0, output);
  assert(results.scripted[3]["operator private memory, MiB"] > 0, output);
});
