import { assertEquals, assertMatch } from "@std/assert";
import { type ManagedPaths, managedPaths } from "../../contracts/core/managed_paths.ts";
import { osFileSystem as fs } from "../../lib/durable/os_file_system.ts";
import { checkCommand, PACKAGE_PROBLEM_MAX_BYTES, readPackageProblem } from "./takeover.ts";

async function withRoot(test: (paths: ManagedPaths) => Promise<void>): Promise<void> {
  const root = await Deno.makeTempDir();
  const paths = managedPaths(root);
  try {
    for (const folder of [paths.stateDirectory, paths.runDirectory]) await Deno.mkdir(folder, { recursive: true });
    await test(paths);
  } finally {
    await Deno.remove(root, { recursive: true });
  }
}

Deno.test("check writes nothing, and names the account, journal or ledger that it cannot use", () =>
  withRoot(async (paths) => {
    const check = async (changes = {}) => {
      let line = "";
      const config = { deviceId: "d1", services: { kind: "systemd" }, ...changes } as const;
      return `${await checkCommand(paths, fs, config, (text) => line = text)} ${line}`;
    };
    assertMatch(await check(), /^0 ok/);
    assertEquals(await fs.list(paths.stateDirectory), []);
    assertMatch(await check({ socketGroup: "no-such-group" }), /^78 .*no-such-group/);
    await Deno.writeTextFile(paths.journal, "{");
    assertMatch(await check(), /^78 .*journal/);
    await Deno.rename(paths.journal, paths.ledger);
    assertMatch(await check(), /^78 .*ledger/);
  }));

Deno.test("no note on a failed takeover can break the updater's status", () =>
  withRoot(async (paths) => {
    const read = async (text: string) => {
      await Deno.writeTextFile(`${paths.runDirectory}/package-problem`, text);
      return await readPackageProblem(paths, fs);
    };
    assertEquals(await readPackageProblem(paths, fs), undefined);
    assertEquals([await read(""), await read("it crashed\n")], [undefined, "it crashed"]);
    assertMatch(await read("\x1b".repeat(PACKAGE_PROBLEM_MAX_BYTES)) ?? "", /^[ -~]{1023}…$/);
    assertMatch(await read("x".repeat(PACKAGE_PROBLEM_MAX_BYTES + 1)) ?? "", /package-problem/);
  }));
