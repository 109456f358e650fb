import { assertEquals, assertFalse, assertStringIncludes } from "@std/assert";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { runProgram, tryProgram } from "../testing/run_program.ts";
import { inTempDir } from "../testing/temp_files.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { assembleControlPlane, assembleInstaller, writeInstaller } from "./installer.ts";

const SCRIPT = join(REPOSITORY_ROOT, "install.sh");

const REFUSED = {
  code: 1,
  out: "",
  err: "install.sh: this copy is from a clone, and runs only as a file beside its deploy/installer/; " +
    "use the install.sh of a release folder, which ./dev build makes\n",
};

for (const [parts, assemble] of [["installer", assembleInstaller], ["control_plane", assembleControlPlane]] as const) {
  Deno.test(`${assemble.name}() includes every file of deploy/${parts}/ unchanged and once`, async () => {
    const script = await assemble();
    const folder = join(REPOSITORY_ROOT, "deploy", parts);
    for await (const { name } of Deno.readDir(folder)) {
      const part = await Deno.readTextFile(join(folder, name));
      assertEquals(script.split(part).length - 1, 1, name);
    }
    assertFalse(script.includes("$checkout"));
  });
}

Deno.test("the assembled scripts define each function once, since a second definition would win silently", async () => {
  const scripts = await assembleInstaller() + await assembleControlPlane();
  const names: string[] = scripts.match(/^\w+(?=\(\) )/gm) ?? [];
  assertStringIncludes(names.join(" "), "control_uninstall");
  assertEquals(names.filter((name, index) => names.indexOf(name) !== index), []);
});

Deno.test("the assembled install.sh calls main in its last line, so that a truncated download does nothing", async () => {
  const lines = (await assembleInstaller()).trimEnd().split("\n");
  assertEquals(lines.indexOf('main "$@"'), lines.length - 1);
});

Deno.test("the assembled install.sh runs with no other file, also when it is piped", () =>
  inTempDir(async (folder) => {
    await writeInstaller(folder);
    const help = await runProgram(join(folder, "install.sh"), ["--help"], { cwd: folder });
    assertStringIncludes(help, "usage: install.sh");
    const stdin = await assembleInstaller();
    assertEquals(await runProgram("sh", ["-s", "--", "--help"], { cwd: folder, stdin }), help);
  }));

Deno.test("a checkout's install.sh finds its parts from any folder, and through a link", () =>
  inTempDir(async (folder) => {
    await Deno.symlink(SCRIPT, join(folder, "link.sh"));
    for (const [script, cwd] of [["install.sh", REPOSITORY_ROOT], [SCRIPT, folder], ["link.sh", folder]] as const) {
      assertStringIncludes(await runProgram("sh", [script, "--help"], { cwd }), "usage: install.sh");
    }
  }));

Deno.test("a checkout's install.sh says what to use instead when it is copied without its parts", () =>
  inTempDir(async (folder) => {
    cpSync(SCRIPT, join(folder, "install.sh"));
    assertEquals(await tryProgram("sh", ["install.sh", "--help"], { cwd: folder }), REFUSED);
  }));

Deno.test("a checkout's install.sh takes no parts from the current folder when it is piped", async () => {
  const stdin = await Deno.readTextFile(SCRIPT);
  for (const shell of ["sh", "bash"]) {
    assertEquals(await tryProgram(shell, ["-s", "--", "--help"], { cwd: REPOSITORY_ROOT, stdin }), REFUSED);
  }
});
