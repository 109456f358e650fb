import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { cpSync } from "node:fs";
import { dirname, join } from "node:path";
import { PINNED_SERVER_VERSION } from "../fleetctl/nats/server_versions.ts";
import { tempFolder } from "../testing/temp_files.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { PINNED_GO_VERSION } from "./fixtures/release_server.ts";

/** Stand-ins for the sources of a nats-server, each of which fails. */
const NO_DOWNLOADS = Object.fromEntries(
  ["micromamba", "go", "apt-get", "apt-cache", "nats-server"].map((name) => [`bin/${name}`, "false"]),
);
const TEST_SERVERS = Object.fromEntries(
  ["nginx", "docker-registry", "promtool", "amtool"].map((name) => [`.tools/bin/${name}`, "true"]),
);
const DENO_VERSION = 'sed -n "s/^readonly DENO_VERSION=/deno /p" "${0%/*}/../../build/tools/deno.sh"';
/** This Go makes a server that prints its version, its architecture and the Go that was asked to build it. */
const GO = `[ -z "$GOBIN" ] && ! grep -q ^GOBIN= "$GOENV" || exit 1
  for module; do :; done; mkdir -p "$GOPATH/bin/linux_$GOARCH"
  printf '#!/bin/sh\\necho nats-server: %s\\n' "\${module#*@} $GOARCH \${GOTOOLCHAIN:-local}" >"$GOPATH/bin/linux_$GOARCH/nats-server"`;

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
  const env = { PATH: `${root.dir}/bin:/usr/bin:/bin`, GOBIN: `${root.dir}/bin`, GOENV: `${root.dir}/go.env` };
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
  const newer = { ".tools/bin/nats-server-cluster": "echo nats-server: v2.14.9" };
  const shipped = async (standIns: Record<string, string>, command = "build") => {
    const { code, output } = await runWith({ ...tools, ...standIns }, "dev", command);
    assertEquals(code, 0, output);
    return /^nats-server: v(\S*)/m.exec(output)?.[1];
  };
  assertEquals(await shipped({ ...newer, "bin/go": GO }), PINNED_SERVER_VERSION);
  assertEquals(
    await shipped({ "bin/nats-server": `echo nats-server: v${PINNED_SERVER_VERSION}` }),
    PINNED_SERVER_VERSION,
  );
  assertEquals(await shipped(newer), "2.14.9");
  assertEquals(await shipped({}), "2.10.27");
  // The commands of the README must not wait for Go.
  assertEquals(await shipped({ ...newer, ...TEST_SERVERS, "bin/go": GO }, "test"), "2.14.9");
});

Deno.test("./dev build builds a server for each architecture of the release, with the pinned Go", async () => {
  const servers = '"$HARMONY_SHIPPED_NATS_SERVER" --version; ${HARMONY_CROSS_NATS_SERVER:-true}';
  const tools = {
    ...NO_DOWNLOADS,
    ".tools/bin/deno": `case $1 in --version) ${DENO_VERSION} ;; run) ${servers} ;; esac`,
    ".tools/bin/nats-server": "echo nats-server: v2.10.27",
    "bin/uname": "case $1 in -s) echo Linux ;; -m) echo x86_64 ;; esac",
    "bin/go": GO,
    "go.env": "GOBIN=/home/me/bin",
  };
  const built = async (standIns: Record<string, string>, ...args: string[]) => {
    const { code, output } = await runWith({ ...tools, ...standIns }, "dev", "build", ...args);
    assertEquals(code, 0, output);
    return output.match(/(?<=^nats-server: v).*|(?<=^dev: )cannot .*/gm);
  };
  const [native, cross] = ["amd64", "arm64"].map((arch) => `${PINNED_SERVER_VERSION} ${arch} go${PINNED_GO_VERSION}`);
  for (const args of [[], ["--arch", "aarch64"], ["fleetctl", "fleet-operator", "--arch=x86_64,aarch64"]]) {
    assertEquals(await built({}, ...args), [native, cross], args.join(" "));
  }
  for (const args of [["--arch", "x86_64"], ["fleet-agent"]]) assertEquals(await built({}, ...args), [native]);
  const ofAnotherGo = { ".tools/bin/nats-server-pinned": `echo nats-server: v${PINNED_SERVER_VERSION}` };
  assertEquals(await built(ofAnotherGo), [native, cross]);

  const condaGo = `while [ "$1" != --prefix ]; do shift; done; install -D "\${0%/*}/conda-go" "$2/bin/go"`;
  assertEquals(await built({ "bin/go": "false", "bin/micromamba": condaGo, "bin/conda-go": GO }), [native, cross]);
  assertEquals(await built({ "bin/go": `[ -z "$GOTOOLCHAIN" ] || exit 1\n${GO}` }), [
    `${PINNED_SERVER_VERSION} amd64 local`,
    `cannot build nats-server for x86_64 with Go ${PINNED_GO_VERSION}`,
    `cannot build nats-server for aarch64 with Go ${PINNED_GO_VERSION}`,
  ]);
});

Deno.test("the production guide names the Go that builds the servers", async () => {
  const page = await Deno.readTextFile(join(REPOSITORY_ROOT, "docs/start/production.md"));
  assertStringIncludes(page, `Go ${PINNED_GO_VERSION}`);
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
