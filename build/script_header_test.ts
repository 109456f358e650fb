import { assertEquals, assertMatch } from "@std/assert";
import { dirname, join } from "node:path";
import { findProgram } from "../testing/find_program.ts";
import { PROGRAMS } from "./programs.ts";
import { packageHeader, scriptHeader } from "./script_header.ts";

const NO_DENO = /^127 fleetctl: Cannot find deno: install Deno 2\.9 .* FLEET_DENO to its path$/;

/** A script that is started through a link, and stand-ins for deno that print where they are. */
function machine(script: string, header: (root: string) => string, denos: readonly string[]) {
  const root = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "it's here " }));
  const write = (path: string, text: string) => {
    Deno.mkdirSync(dirname(join(root, path)), { recursive: true });
    Deno.writeTextFileSync(join(root, path), text, { mode: 0o755 });
  };
  write(script, header(root));
  for (const path of denos) write(path, `#!/bin/sh\necho ${path}\n`);
  for (const tool of ["readlink", "uname"]) {
    write(`path/${tool}`, `#!/bin/sh\nexec ${findProgram(tool)} "$@"\n`);
  }
  Deno.symlinkSync(join(root, script), join(root, "link"));
  return {
    root,
    run(env: Record<string, string> = {}): string {
      const options = { env: { PATH: join(root, "path"), ...env }, clearEnv: true };
      const { code, stdout, stderr } = new Deno.Command(join(root, "link"), options).outputSync();
      return `${code} ${new TextDecoder().decode(code === 0 ? stdout : stderr).trim()}`;
    },
    [Symbol.dispose]: () => Deno.removeSync(root, { recursive: true }),
  };
}

const releaseHeader = (root: string) => scriptHeader(PROGRAMS.fleetctl, join(root, "device/deno"));

function assertOrder(script: string, header: (root: string) => string, denos: readonly string[]): void {
  using host = machine(script, header, ["chosen", ...denos]);
  assertEquals(host.run({ FLEET_DENO: join(host.root, "chosen") }), "0 chosen");
  assertMatch(host.run({ FLEET_DENO: join(host.root, "typo") }), /^127 .*FLEET_DENO is .*typo, which does not exist$/);
  for (const path of denos) {
    assertEquals(host.run(), `0 ${path}`);
    Deno.removeSync(join(host.root, path));
  }
  assertMatch(host.run(), NO_DENO);
}

Deno.test("a release's program looks for deno on the device, beside itself, in its release, and in PATH", () => {
  const denos = ["device/deno", "r/bin/script/deno", `r/runtime/${Deno.build.arch}/deno`, "path/deno"];
  assertOrder("r/bin/script/fleetctl", releaseHeader, denos);
});

Deno.test("a packaged command looks for deno in its own dependencies, among the hoisted ones, and in PATH", () => {
  const home = "node_modules/@nationtech/harmony-fleet";
  const denos = [
    `${home}/node_modules/deno/deno`,
    "node_modules/deno/deno",
    "node_modules/@deno/linux/deno",
    "path/deno",
  ];
  assertOrder(`${home}/dist/package/bin/fleetctl.js`, () => packageHeader(PROGRAMS.fleetctl), denos);
});

Deno.test("a program that is installed on a device never falls back to the deno in PATH", () => {
  using host = machine("device/fleetctl", releaseHeader, ["path/deno"]);
  assertMatch(host.run(), /^127 .*device\/deno is missing; run install\.sh/);
});

Deno.test("a program in a shared folder ignores a deno beside it", () => {
  using host = machine("tmp/fleetctl", releaseHeader, ["tmp/deno"]);
  Deno.chmodSync(join(host.root, "tmp"), 0o1777);
  assertMatch(host.run(), NO_DENO);
});
