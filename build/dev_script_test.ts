import { assertEquals, assertMatch } from "@std/assert";
import { cpSync } from "node:fs";
import { dirname, join } from "node:path";
import { tempFolder } from "../testing/temp_files.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";

/** Runs a command in a copy of the repository's scripts. The stand-ins are shell scripts, and `bin/` leads the `PATH`. */
async function runWith(standIns: Record<string, string>, program: string, ...args: string[]) {
  await using root = await tempFolder();
  for (const path of ["dev", ".ci", "build/tools", "deno.lock"]) {
    cpSync(join(REPOSITORY_ROOT, path), join(root.dir, path), { recursive: true });
  }
  cpSync(join(root.dir, "deno.lock"), join(root.dir, ".tools/packages.lock"));
  for (const [path, script] of Object.entries(standIns)) {
    await Deno.mkdir(dirname(join(root.dir, path)), { recursive: true });
    await Deno.writeTextFile(join(root.dir, path), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }
  const env = { PATH: `${root.dir}/bin:/usr/bin:/bin` };
  const result = await new Deno.Command(join(root.dir, program), { args, env, clearEnv: true }).output();
  const decoder = new TextDecoder();
  return { code: result.code, output: decoder.decode(result.stdout) + decoder.decode(result.stderr) };
}

Deno.test("./dev says at once that it needs Linux", async () => {
  assertEquals(await runWith({ "bin/uname": "echo Darwin" }, "dev", "test"), {
    code: 1,
    output: "dev: needs Linux, and this is Darwin; use a Linux virtual machine or container\n",
  });
});

Deno.test("./dev setup --all fails and names the programs that it cannot install", async () => {
  const servers = ["nginx", "docker-registry", "promtool", "amtool"].map((name) => [`.tools/bin/${name}`, "true"]);
  const standIns = {
    ...Object.fromEntries(servers),
    ".tools/bin/deno": 'sed -n "s/^readonly DENO_VERSION=/deno /p" "${0%/*}/../../build/tools/deno.sh"',
    ".tools/bin/nats-server": "echo nats-server: v2.12.0",
    "bin/micromamba": "false",
  };
  assertEquals((await runWith(standIns, "dev", "setup")).code, 0);
  const { code, output } = await runWith(standIns, "dev", "setup", "--all");
  assertEquals(code, 1);
  assertMatch(output, /dev: cannot install these programs, which some tests need: .*node22.*\n$/);
});

Deno.test("CI fails without running the tests if a tool does not install or the lab's image does not build", async () => {
  const runFailing = (step: string) => {
    const dev = `case $1 in ${step}) exit 1 ;; test) echo "tests with lab $HARMONY_LAB" ;; esac`;
    return runWith({ dev, "bin/dpkg-query": "echo installed" }, ".ci/run");
  };
  assertEquals(await runFailing("nothing"), { code: 0, output: "tests with lab short\n" });
  for (const step of ["setup", "lab"]) {
    const { code, output } = await runFailing(step);
    assertEquals(code, 1);
    assertMatch(output, new RegExp(`^./dev ${step} .* failed; the test suites were not run\n0 passed, 1 failed\n$`));
  }
});
