import { assertEquals, assertStringIncludes } from "@std/assert";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { OLDEST_PATCHED_VERSION, PINNED_SERVER_VERSION } from "../fleetctl/nats/server_versions.ts";
import { runProgram, tryProgram } from "../testing/run_program.ts";
import { inTempDir } from "../testing/temp_files.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";

/** Stands in for `./dev build`, which leaves out an architecture whose base runtime it lacks. */
const DEV = "#!/bin/sh\necho $* >arguments\ninstall -D /dev/null dist/release/bin/x86_64/fleet-agent\n";

Deno.test("a release is not cut with a wrong version, an open changelog, changes, an architecture missing, or another nats-server", () =>
  inTempDir(async (dir) => {
    const script = join(dir, "build", "cut_release.sh");
    for (const path of ["build/cut_release.sh", "build/tools", "fleetctl/nats/server_versions.ts"]) {
      cpSync(join(REPOSITORY_ROOT, path), join(dir, path), { recursive: true });
    }
    const write = (name: string, text: string) => Deno.writeTextFile(join(dir, name), text, { mode: 0o755 });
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

    const runtime = `dist/release/runtime/${Deno.build.arch}`;
    for (const folder of ["dist/release/bin/aarch64", runtime]) Deno.mkdirSync(join(dir, folder), { recursive: true });
    await write("dist/release/bin/aarch64/fleet-agent", "");
    await write("dist/release/release.json", "{}");
    await refuses("1.4.0", "its nats-server is missing");
    for (const version of ["2.10.27", OLDEST_PATCHED_VERSION]) {
      await write(`${runtime}/nats-server`, `#!/bin/sh\necho nats-server: v${version}\n`);
      await refuses("1.4.0", `its nats-server is ${version}, and not the pinned ${PINNED_SERVER_VERSION}`);
    }
    await write(`${runtime}/nats-server`, `#!/bin/sh\necho nats-server: v${PINNED_SERVER_VERSION}\n`);
    await write("dev", '#!/bin/sh\n[ "$1" = build ] || { echo "went on to $1" >&2; exit 1; }\n');
    await refuses("1.4.0", "went on to image");
  }));
