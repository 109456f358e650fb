import { assertEquals } from "@std/assert";
import { dirname } from "node:path";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { testWithRelease } from "./kept_releases.ts";
import { runProgram } from "../../testing/run_program.ts";

testWithRelease("the default build's installer upgrades a device that an earlier one set up", async (release) => {
  await using folder = await tempFolder();
  const [root, today, deno] = [`${folder.dir}/device`, `${folder.dir}/release`, Deno.execPath()];
  await Deno.mkdir(root);
  await runProgram(deno, ["run", "--allow-all", "build/main.ts", "--format", "script", "--out", today], {
    cwd: REPOSITORY_ROOT,
  });
  const settings = ["--deno", deno, "--device-id", "device-7", "--nats-server", "nats://127.0.0.1:4222"];
  await runProgram("sh", [`${dirname(release.source)}/release/install.sh`, "--root", root, ...settings], { cwd: root });
  await runProgram("sh", [`${today}/install.sh`, "--root", root, "--switch-agent"], { cwd: root });
  const { version } = JSON.parse(await Deno.readTextFile(`${today}/release.json`));
  assertEquals((await Deno.readLink(`${root}/usr/local/bin/fleet-agent`)).split("-v").at(-1), version);
});
