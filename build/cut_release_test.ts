import { assertEquals, assertStringIncludes } from "@std/assert";
import { cpSync } from "node:fs";
import { dirname, join } from "node:path";
import { PINNED_SERVER_VERSION } from "../fleetctl/nats/server_versions.ts";
import { runProgram, tryProgram } from "../testing/run_program.ts";
import { inTempDir } from "../testing/temp_files.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { PINNED_GO_VERSION, releaseServerName } from "./fixtures/release_server.ts";

/** Stands in for `./dev build`, which leaves out an architecture whose base runtime it lacks. */
const DEV = "#!/bin/sh\necho $* >arguments\ninstall -D /dev/null dist/release/bin/x86_64/fleet-agent\n";

Deno.test("a release is not cut with a wrong version, an open changelog, changes, an architecture missing, or another nats-server", () =>
  inTempDir(async (dir) => {
    const script = join(dir, "build", "cut_release.sh");
    for (const path of ["build/cut_release.sh", "build/tools", "fleetctl/nats/server_versions.ts"]) {
      cpSync(join(REPOSITORY_ROOT, path), join(dir, path), { recursive: true });
    }
    const write = async (name: string, text: string) => {
      await Deno.mkdir(dirname(join(dir, name)), { recursive: true });
      await Deno.writeTextFile(join(dir, name), text, { mode: 0o755 });
    };
    const refuses = async (version: string, why: string) => {
      const { code, err } = await tryProgram(script, [version]);
      assertStringIncludes(err, why);
      assertEquals(code, 1);
    };
    await write("dev", DEV);
    await write("deno.json", '{ "version": "1.4.0" }');
    await write("CHANGELOG.md", "## 1.4.0 (unreleased)\nNew.\n## 1.3.0\nOld.\n");
    await runProgram("git", ["init", dir]);

    await refuses("1.3.0", "the version in deno.json is not 1.3.0");
    await refuses("1.4.0", 'CHANGELOG.md has no section "## 1.4.0"');
    await write("CHANGELOG.md", "## 1.4.0\nNew.\n");
    await refuses("1.4.0", "not committed");
    await write(".git/info/exclude", "*\n");
    await refuses("1.4.0", "the programs for aarch64 were not compiled");
    assertEquals(await Deno.readTextFile(join(dir, "arguments")), "build --deb --test-upgrade\n");

    await write("dist/release/bin/aarch64/fleet-agent", "");
    await write("dist/release/release.json", "{}");
    for (const arch of ["x86_64", "aarch64"]) {
      const lack = `it lacks nats-server ${PINNED_SERVER_VERSION} for ${arch}, as Go ${PINNED_GO_VERSION} builds it`;
      const shipped = `dist/release/runtime/${arch}/nats-server`;
      await refuses("1.4.0", lack);
      await write(`.tools/bin/${releaseServerName(arch)}`, `pinned for ${arch}`);
      await write(shipped, "another server");
      await refuses("1.4.0", lack);
      await write(shipped, `pinned for ${arch}`);
    }
    await write("dev", '#!/bin/sh\n[ "$1" = build ] || { echo "went on to $1" >&2; exit 1; }\n');
    await refuses("1.4.0", "went on to image");
  }));
