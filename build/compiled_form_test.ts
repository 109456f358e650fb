import { assert, assertEquals, assertFalse, assertRejects } from "@std/assert";
import { zipSync } from "fflate";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { baseRuntimes, compileFlags, compileProgram, NoBaseRuntimeError } from "./compiled_form.ts";
import { elfHead, elfProgram } from "./fixtures/elf_head.ts";
import { largePageProblem } from "./large_pages.ts";
import { PROGRAMS } from "./programs.ts";
import { inTempDir } from "../testing/temp_files.ts";

Deno.test("baseRuntimes() classifies files by their headers", () =>
  inTempDir(async (dir) => {
    const [arm, intel] = [join(dir, "one"), join(dir, "two")];
    await Deno.writeFile(arm, new Uint8Array(elfHead(183)));
    await Deno.writeFile(intel, new Uint8Array(elfHead(62)));
    assertEquals(await baseRuntimes(`${arm}:${intel}`), new Map([["aarch64", arm], ["x86_64", intel]]));
    assertEquals(await baseRuntimes(`:${arm}`), new Map([["aarch64", arm]]));
    assertEquals(await baseRuntimes(""), new Map());
    await assertRejects(() => baseRuntimes(`${arm}:${arm}`), Error, "are both for aarch64");
    await assertRejects(() => baseRuntimes(join(dir, "missing")), Deno.errors.NotFound);
  }));

Deno.test("compileFlags() disables prompts, and grants the script form's permissions", () => {
  const flags = compileFlags(PROGRAMS["fleet-agent"]);
  for (
    const flag of ["--no-prompt", "--no-code-cache", "--no-npm", "--no-config", ...PROGRAMS["fleet-agent"].permissions]
  ) {
    assert(flags.includes(flag), flag);
  }
  assert(flags.some((flag) => flag.startsWith("--v8-flags=--max-semi-space-size=")));
  assertFalse(compileFlags(PROGRAMS.fleetctl).some((flag) => flag.startsWith("--v8-flags")));
});

/** A deno that says what the real one says when it cannot download its base runtime, or something else. */
async function fakeDeno(dir: string, said: string): Promise<string> {
  const path = join(dir, "deno");
  await Deno.writeTextFile(path, `#!/bin/sh\necho '${said}' >&2\nexit 1\n`, { mode: 0o755 });
  return path;
}

Deno.test("compileProgram() reports a missing base runtime in one line", () =>
  inTempDir(async (dir) => {
    const compile = async (said: string) =>
      await compileProgram({
        program: "fleet-updater",
        version: "1.0.0",
        arch: "aarch64",
        outPath: join(dir, "out"),
        compiler: { denoPath: await fakeDeno(dir, said), baseRuntimes: new Map(), cacheDir: dir },
      });
    const url = "https://dl.example/denort-aarch64-unknown-linux-gnu.zip";
    const error = await assertRejects(
      () => compile(`Download ${url}\n 0: Setting up base binary.\n 1: dns error (${url})`),
      NoBaseRuntimeError,
    );
    assertEquals(
      error.message,
      `the compiled form for aarch64 is left out: it needs a base runtime, and ${url} cannot be reached; ` +
        "set DENORT_BIN to one (./dev build --help)",
    );
    await assertRejects(
      () => compile("no space left"),
      Error,
      "Cannot compile fleet-updater for aarch64: no space left",
    );
  }));

const RUNTIME = elfProgram({ start: 0, end: 0x157f8 });
const ARCHIVE = "denort-aarch64-unknown-linux-gnu.zip";

/** Compiles with the real deno, which does not mind that the base runtime has no code. */
async function compileOn(dir: string, base: string | null, denoPath = Deno.execPath()): Promise<Uint8Array> {
  const outPath = join(dir, "out");
  const compiler = { denoPath, baseRuntimes: await baseRuntimes(base ?? ""), cacheDir: join(dir, "cache") };
  await compileProgram({ program: "fleet-updater", version: "1.0.0", arch: "aarch64", outPath, compiler });
  return await Deno.readFile(outPath);
}

Deno.test("compileProgram() pads a copy of the base runtime, whether it was given, downloaded or cached", () =>
  inTempDir(async (dir) => {
    await Deno.writeFile(join(dir, "denort"), RUNTIME);
    const program = await compileOn(dir, join(dir, "denort"));
    assertEquals(largePageProblem(program), null);
    assertEquals(await Deno.readFile(join(dir, "denort")), RUNTIME);

    // The wrapper plays the download. The real deno must then find the archive, which proves the cache's layout.
    const downloads = join(dir, "cache", "dl", "release", `v${Deno.version.deno}`);
    const archive = zipSync({ denort: RUNTIME });
    await Deno.mkdir(downloads, { recursive: true });
    await Deno.writeFile(join(dir, ARCHIVE), archive);
    const wrapper = `#!/bin/sh -e
      [ "$1/$DENORT_BIN" != compile/ ] || mv '${dir}/${ARCHIVE}' '${downloads}'
      exec '${Deno.execPath()}' "$@"`;
    await Deno.writeTextFile(join(dir, "deno"), wrapper, { mode: 0o755 });
    for (const how of ["downloaded", "cached"]) {
      assertEquals(await compileOn(dir, null, join(dir, "deno")), program, how);
    }
    assertEquals(await Deno.readFile(join(downloads, ARCHIVE)), archive);

    await Deno.truncate(join(downloads, ARCHIVE), 50);
    await assertRejects(() => compileOn(dir, null), Error, `Cannot unpack ${join(downloads, ARCHIVE)}: `);
  }));

Deno.test("compileProgram() refuses a damaged base runtime, and a program that large pages would break", () =>
  inTempDir(async (dir) => {
    const base = join(dir, "denort");
    await Deno.writeFile(base, RUNTIME.subarray(0, 70));
    await assertRejects(() => compileOn(dir, base), Error, `Cannot use ${base}: its ELF headers are damaged`);
    await Deno.writeFile(base, elfProgram({ start: 0, end: 0x800 }, { start: 0x1000, end: 0x1800 }));
    await assertRejects(() => compileOn(dir, base), Error, "for aarch64: its segment at 0x1000 shares a 64 KiB page");
    assertFalse(existsSync(join(dir, "out")));
  }));
