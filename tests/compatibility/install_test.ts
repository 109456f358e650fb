import { assertEquals } from "@std/assert";
import { dirname, join } from "node:path";
import { DEFAULT_CACHE_DIR, REPOSITORY_ROOT } from "../../build/bundle.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { FIRST_RELEASE, PREVIOUS_RELEASE, RELEASE_0_1_0, testWithRelease } from "./kept_releases.ts";
import { runProgram } from "../../testing/run_program.ts";

let built: Promise<string> | undefined;

/** Once for all earlier releases. */
async function buildToday(): Promise<string> {
  const out = join(DEFAULT_CACHE_DIR, "default-release");
  const args = ["run", "--allow-all", "build/main.ts", "--format", "script", "--out", out];
  await runProgram(Deno.execPath(), args, { cwd: REPOSITORY_ROOT });
  return out;
}

testWithRelease("the default build's installer upgrades a device that an earlier one set up", async (release) => {
  await using folder = await tempFolder();
  const [root, today, deno] = [`${folder.dir}/device`, await (built ??= buildToday()), Deno.execPath()];
  await Deno.mkdir(root);
  const settings = ["--deno", deno, "--device-id", "device-7", "--nats-server", "nats://127.0.0.1:4222"];
  await runProgram("sh", [`${dirname(release.source)}/release/install.sh`, "--root", root, ...settings], { cwd: root });
  await runProgram("sh", [`${today}/install.sh`, "--root", root, "--switch-agent"], { cwd: root });
  const { version } = JSON.parse(await Deno.readTextFile(`${today}/release.json`));
  assertEquals((await Deno.readLink(`${root}/usr/local/bin/fleet-agent`)).split("-v").at(-1), version);
}, { only: [FIRST_RELEASE, RELEASE_0_1_0, PREVIOUS_RELEASE] });
