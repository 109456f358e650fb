import { assertEquals } from "@std/assert";
import { existsSync } from "node:fs";
import { systemClock } from "../../lib/deadline.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { systemTool } from "../services/systemd/system_tool.ts";
import { dpkgLockHolder } from "./dpkg_lock.ts";

const SKIPPED = existsSync("/usr/bin/dpkg") ? "" : " (skipped: needs dpkg)";
const NEVER = new AbortController().signal;

Deno.test(`dpkgLockHolder() names a real dpkg while it runs, and nobody before or after${SKIPPED}`, {
  ignore: SKIPPED !== "",
}, async () => {
  await using folder = await tempFolder();
  const holderOf = (...names: string[]) =>
    dpkgLockHolder(systemTool(systemClock), NEVER, names.map((name) => `${folder.dir}/${name}`));
  assertEquals(await holderOf("lock", "lock-frontend"), undefined);

  // It keeps the locks of its own empty database until its input ends.
  const args = [`--admindir=${folder.dir}`, "--force-not-root", "--log=/dev/null", "--set-selections"];
  await Deno.mkdir(`${folder.dir}/updates`);
  await Deno.writeTextFile(`${folder.dir}/status`, "");
  await using dpkg = new Deno.Command("/usr/bin/dpkg", { args, stdin: "piped" }).spawn();
  assertEquals(await waitUntil("dpkg's lock", () => holderOf("lock")), `dpkg (pid ${dpkg.pid})`);
  assertEquals(await holderOf("missing", "status", "lock-frontend"), `dpkg (pid ${dpkg.pid})`);

  await dpkg.stdin.close();
  await dpkg.status;
  assertEquals(await holderOf("lock", "lock-frontend"), undefined);
});
