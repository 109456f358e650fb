import { assertEquals, assertMatch } from "@std/assert";
import { cpSync } from "node:fs";
import { dirname, join } from "node:path";
import { PINNED_SERVER_VERSION } from "../fleetctl/nats/server_versions.ts";
import { tempFolder } from "../testing/temp_files.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";

/** Stand-ins for the sources of a nats-server, each of which fails. */
const NO_DOWNLOADS = Object.fromEntries(
  ["micromamba", "go", "apt-get", "apt-cache", "nats-server"].map((name) => [`bin/${name}`, "false"]),
);
const TEST_SERVERS = Object.fromEntries(
  ["nginx", "docker-registry", "promtool", "amtool"].map((name) => [`.tools/bin/${name}`, "true"]),
);
const DENO_VERSION = 'sed -n "s/^readonly DENO_VERSION=/deno /p" "${0%/*}/../../build/tools/deno.sh"';

/** Runs a command in a copy of the repository's scripts. The stand-ins are shell scripts, and `bin/` leads the `PATH`. */
async function runWith(standIns: Record<string, string>, program: string, ...args: string[]) {
  await using root = await tempFolder();
  for (const path of ["dev", ".ci", "build/tools", "deno.lock", "fleetctl/nats/server_versions.ts"]) {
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
  const standIns = {
    ...TEST_SERVERS,
    ".tools/bin/deno": DENO_VERSION,
    ".tools/bin/nats-server": "echo nats-server: v2.12.0",
    ...NO_DOWNLOADS,
  };
  assertEquals((await runWith(standIns, "dev", "setup")).code, 0);
  const { code, output } = await runWith(standIns, "dev", "setup", "--all");
  assertEquals(code, 1);
  assertMatch(
    output,
    /dev: cannot install these programs, which some tests need: .*nats-server-oldest nats-server-pinned node22.*\n$/,
  );
});

Deno.test("./dev build builds the pinned nats-server, and ships the newest one here if it cannot", async () => {
  const tools = {
    ...NO_DOWNLOADS,
    ".tools/bin/deno": `case $1 in --version) ${DENO_VERSION} ;; run) "$HARMONY_SHIPPED_NATS_SERVER" --version ;; esac`,
    ".tools/bin/nats-server": "echo nats-server: v2.10.27",
  };
  // This Go makes a server of whichever version it is asked for.
  const go = `for module; do :; done; mkdir -p "$GOBIN"
    printf '#!/bin/sh\\necho nats-server: %s\\n' "\${module#*@}" >"$GOBIN/nats-server"`;
  const newer = { ".tools/bin/nats-server-cluster": "echo nats-server: v2.14.9" };
  const shipped = async (standIns: Record<string, string>, command = "build") => {
    const { code, output } = await runWith({ ...tools, ...standIns }, "dev", command);
    assertEquals(code, 0, output);
    return /^nats-server: v(.*)/m.exec(output)?.[1];
  };
  assertEquals(await shipped({ ...newer, "bin/go": go }), PINNED_SERVER_VERSION);
  assertEquals(
    await shipped({ "bin/nats-server": `echo nats-server: v${PINNED_SERVER_VERSION}` }),
    PINNED_SERVER_VERSION,
  );
  assertEquals(await shipped(newer), "2.14.9");
  assertEquals(await shipped({}), "2.10.27");
  // The commands of the README must not wait for Go.
  assertEquals(await shipped({ ...newer, ...TEST_SERVERS, "bin/go": go }, "test"), "2.14.9");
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
