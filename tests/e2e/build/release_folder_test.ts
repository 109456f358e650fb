import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { createHash } from "node:crypto";
import { join } from "node:path";
import { shippedServerWarning } from "../../../build/release_folder.ts";
import { sourcePaths } from "../../../build/source_tree.ts";
import { offlineCompiler } from "../../../testing/builds/lab_toolchain.ts";
import { findShippedServer, natsServerVersion } from "../../../testing/servers/nats/find_nats_server.ts";
import { inTempDir } from "../../../testing/temp_files.ts";
import { tryProgram } from "../../../testing/run_program.ts";

const MAIN = new URL("../../../build/main.ts", import.meta.url).pathname;

async function build(outDir: string, args: string[], env: Record<string, string> = {}) {
  return await tryProgram(Deno.execPath(), ["run", "--quiet", "--allow-all", MAIN, "--out", outDir, ...args], { env });
}

Deno.test("a release folder matches its manifest and checksums, and is reproducible", () =>
  inTempDir(async (dir) => {
    const sums: string[] = [];
    const natsVersion = await natsServerVersion(await findShippedServer());
    const warning = shippedServerWarning(natsVersion);
    for (const name of ["one", "two"]) {
      const release = join(dir, name);
      const { code, err, out } = await build(release, [
        "--format=script",
        `--arch=${Deno.build.arch}`,
        "--version=1.2.3-rc.1",
      ]);
      assertEquals([code, err], [0, warning === undefined ? "" : `build: ${warning}\n`]);
      assertStringIncludes(out, `release 1.2.3-rc.1: ${release}`);
      const text = await Deno.readTextFile(join(release, "SHA256SUMS"));
      assertStringIncludes(out, `install.sh --sums-sha256 ${createHash("sha256").update(text).digest("hex")}\n`);
      sums.push(text);
    }
    assertEquals(sums[0], sums[1]);

    const release = join(dir, "one");
    const listed = (sums[0] ?? "").trimEnd().split("\n").map((line) => line.split("  "));
    assertEquals(
      listed.map(([, path]) => path ?? ""),
      (await sourcePaths(release)).filter((path) => path !== "SHA256SUMS"),
    );
    for (const [digest, path = ""] of listed) {
      assertEquals(createHash("sha256").update(await Deno.readFile(join(release, path))).digest("hex"), digest, path);
    }
    assertEquals(await Deno.readTextFile(join(release, "VERSION")), "1.2.3-rc.1\n");
    assertStringIncludes(await Deno.readTextFile(join(release, "THIRD-PARTY-NOTICES.txt")), "@nats-io/nats-core@");
    const natsServer = join(release, "runtime", Deno.build.arch, "nats-server");
    assertEquals(await natsServerVersion(natsServer), natsVersion);
    assertMatch(await Deno.readTextFile(`${natsServer}.LICENSE`), /The NATS Authors.*Apache License.*CONDITIONS\n$/s);
    const rules = await Deno.readTextFile(join(release, "deploy/prometheus/rules.yaml"));
    const [runbook = ""] = rules.match(/(?<=runbook: )[^#]+/) ?? [];
    assertStringIncludes(await Deno.readTextFile(join(release, runbook)), "OperatorDown");

    const manifest = JSON.parse(await Deno.readTextFile(join(release, "release.json")));
    assertEquals([manifest.schema, manifest.version], [1, "1.2.3-rc.1"]);
    assertEquals(manifest.artifacts.length, 4);
    for (const { path, run, sha256, sizeBytes } of manifest.artifacts) {
      assertEquals(run, "native");
      assert(sums[0]?.includes(`${sha256}  ${path}\n`));
      const { mode, size } = await Deno.stat(join(release, path));
      assertEquals([size, (mode ?? 0) & 0o777], [sizeBytes, 0o755]);
    }
    for (const script of ["install.sh", "copy-docker-data.sh"]) {
      assertEquals(((await Deno.stat(join(release, script))).mode ?? 0) & 0o777, 0o755, script);
    }
    for (const unit of ["fleet-agent.service", "fleet-updater.service"]) {
      assertMatch(await Deno.readTextFile(join(release, "systemd", unit)), /^Type=notify$/m);
    }
  }));

Deno.test("a failed build leaves the release unchanged", () =>
  inTempDir(async (dir) => {
    const release = join(dir, "release");
    assertEquals((await build(release, ["fleetctl", "--format=script"])).code, 0);
    const before = await Deno.readTextFile(join(release, "SHA256SUMS"));
    const prelude = join(dir, "prelude.js");
    await Deno.writeTextFile(prelude, 'throw new Error("broken at its start");');
    const { code, err } = await build(release, ["fleetctl", "--format=script", "--prelude", prelude]);
    assertEquals(code, 1);
    assertStringIncludes(err, "--version printed");
    assertStringIncludes(err, "broken at its start");
    assertEquals(await Deno.readTextFile(join(release, "SHA256SUMS")), before);
    assertEquals([...Deno.readDirSync(dir)].map(({ name }) => name).sort(), ["prelude.js", "release"]);
  }));

Deno.test("a plain build without a base runtime has scripts and this machine's deno", () =>
  inTempDir(async (dir) => {
    const release = join(dir, "release");
    const env = await offlineCompiler(dir);
    const { code, err } = await build(release, ["fleetctl", "--arch=x86_64"], env);
    assertEquals(code, 0, err);
    assertStringIncludes(err, "the compiled form for x86_64 is left out");
    assertEquals(await sourcePaths(join(release, "bin")), ["script/fleetctl"]);
    const untested = await build(release, ["fleetctl", "--test-upgrade"], env);
    assertStringIncludes(untested.err, "Cannot test an upgrade");
    const path = join(release, "runtime", Deno.build.arch, "deno");
    assertEquals((await Deno.stat(path)).size, (await Deno.stat(Deno.execPath())).size);
    assertMatch(
      await Deno.readTextFile(join(release, "SHA256SUMS")),
      new RegExp(`  runtime/${Deno.build.arch}/deno\n`),
    );
    assertStringIncludes((await build(release, ["--format=script", "--runtime", MAIN])).err, "not a program for");
  }));

Deno.test("a compiled build without base runtimes fails with one message, which suggests scripts", () =>
  inTempDir(async (dir) => {
    const release = join(dir, "release");
    const { code, err } = await build(release, ["fleet-updater", "--format=compiled"], await offlineCompiler(dir));
    assertEquals(code, 1);
    assertEquals(
      err.trimEnd(),
      "build: Cannot compile for x86_64 or aarch64: Deno cannot download a base runtime; " +
        "set DENORT_BIN (./dev build --help), or run ./dev build --format script, which needs no base runtime",
    );
  }));

Deno.test("an invalid command line exits with 64 and says why", async () => {
  const { code, err } = await build("/nonexistent", ["--format=tar"]);
  assertEquals(code, 64);
  assertMatch(err, /^build: --format: "tar" is not one of compiled, script\nusage: /);
});
