/**
 * The compiled form of a program: the bundle behind a base runtime, one file of 80 to 90 MiB that needs nothing on the
 * device.
 *
 * @module
 */

import { unzipSync } from "fflate";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { errorText } from "../contracts/core/errors.ts";
import type { Architecture } from "../contracts/core/formats.ts";
import { bundleProgram } from "./bundle.ts";
import { elfArchitecture } from "./elf_architecture.ts";
import { largePageProblem, padForLargePages } from "./large_pages.ts";
import { type Program, type ProgramName, PROGRAMS } from "./programs.ts";
import { stampBundle } from "./stamp_bundle.ts";

/** The code that goes in front of every compiled program, for base runtimes that are older than the pinned Deno. */
export const POLYFILLS_URL: URL = new URL("./old_runtime_polyfills.js", import.meta.url);

/** What compiles. */
export interface Compiler {
  /** The deno that compiles; of the same version as the base runtimes. */
  readonly denoPath: string;
  /** The base runtimes that were given; deno downloads its own for an architecture that is not in here. */
  readonly baseRuntimes: ReadonlyMap<Architecture, string>;
  /** Where deno keeps what it downloads. */
  readonly cacheDir: string;
}

/** What {@link compileProgram} takes. */
export interface CompileOptions {
  readonly program: ProgramName;
  readonly version: string;
  readonly arch: Architecture;
  readonly outPath: string;
  readonly compiler: Compiler;
  /** JavaScript that runs before the program's own modules. */
  readonly prelude?: string;
  readonly signal?: AbortSignal;
}

/** There is no base runtime for an architecture: the compiled form cannot be built here. */
export class NoBaseRuntimeError extends Error {
  override readonly name = "NoBaseRuntimeError";
}

/** Nothing is read, fetched or asked for besides the one bundle that is compiled in. */
const COMPILE_FLAGS = [
  "--quiet",
  "--no-config",
  "--no-lock",
  "--no-npm",
  "--no-remote",
  "--no-check",
  "--no-prompt",
  "--unstable-net",
  // A compiled program would keep its bytecode in the shared temporary folder, and load it whoever owns the file.
  "--no-code-cache",
];

/**
 * Sorts base runtimes by the architecture that their headers name.
 *
 * @param list Paths, separated by colons, as in `DENORT_BIN`
 * @throws {Error} when one is no program, or two are for the same architecture
 */
export async function baseRuntimes(list: string): Promise<Map<Architecture, string>> {
  const found = new Map<Architecture, string>();
  for (const path of list.split(":").filter((part) => part !== "")) {
    const arch = await elfArchitecture(path);
    const other = found.get(arch);
    if (other !== undefined) throw new Error(`Cannot use DENORT_BIN: ${other} and ${path} are both for ${arch}`);
    found.set(arch, path);
  }
  return found;
}

/** The flags of a program that is compiled. */
export function compileFlags({ permissions, v8Flags }: Program): string[] {
  return [...COMPILE_FLAGS, ...permissions, ...(v8Flags.length === 0 ? [] : [`--v8-flags=${v8Flags.join(",")}`])];
}

/**
 * Compiles a program. The same sources, options and base runtime give the same bytes.
 *
 * @throws {NoBaseRuntimeError} when there is none and deno cannot download it
 * @throws {Error} when the program does not bundle or compile, or is for aarch64 and would not load with large pages
 */
export async function compileProgram(options: CompileOptions): Promise<void> {
  const { arch, compiler, version } = options;
  const program = PROGRAMS[options.program];
  const bundle = await bundleProgram({ name: program.name, entryPoint: program.entryPoint });
  const prelude = options.prelude === undefined ? "" : `${options.prelude}\n`;
  const polyfills = await Deno.readTextFile(POLYFILLS_URL);
  // A folder of its own: whatever lies beside the bundle may be compiled in too.
  const folder = await Deno.makeTempDir({ prefix: "compile-" });
  try {
    const source = join(folder, "main.js");
    await Deno.writeTextFile(source, polyfills + prelude + stampBundle(bundle, version, "compiled"));
    // The file's time is compiled in too.
    await Deno.utime(source, 0, 0);
    if (arch === "aarch64") await compileForLargePages(options, source);
    else await runCompiler(options, source, compiler.baseRuntimes.get(arch));
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

/** Compiles on a padded copy of the base runtime, and checks the result. */
async function compileForLargePages(options: CompileOptions, source: string): Promise<void> {
  const { arch, compiler, outPath, program } = options;
  const given = compiler.baseRuntimes.get(arch);
  const padded = padForLargePages(
    await (given === undefined ? downloadRuntime(options, source) : Deno.readFile(given)),
  );
  if (padded === null) throw new Error(`Cannot use ${given ?? "deno's base runtime"}: its ELF headers are damaged`);
  const copy = await Deno.makeTempFile({ prefix: "denort-" });
  try {
    await Deno.writeFile(copy, padded);
    await runCompiler(options, source, copy);
  } finally {
    await Deno.remove(copy);
  }
  const problem = largePageProblem(await Deno.readFile(outPath));
  if (problem === null) return;
  await Deno.remove(outPath);
  throw new Error(`Cannot use ${program} for ${arch}: ${problem}; use another base runtime, or --format script`);
}

/** Reads deno's own base runtime from its cache. Only compiling makes deno download it. */
async function downloadRuntime(options: CompileOptions, source: string): Promise<Uint8Array> {
  const { arch, compiler: { cacheDir, denoPath } } = options;
  const { stdout } = await new Deno.Command(denoPath, { args: ["--version"], stdin: "null" }).output();
  const [, version] = new TextDecoder().decode(stdout).split(/\s/);
  const archive = join(cacheDir, "dl", "release", `v${version}`, `denort-${arch}-unknown-linux-gnu.zip`);
  if (!existsSync(archive)) {
    await runCompiler(options, source, undefined);
    await Deno.remove(options.outPath);
  }
  try {
    const { denort } = unzipSync(await Deno.readFile(archive));
    if (denort === undefined) throw new Error("it contains no denort");
    return denort;
  } catch (cause) {
    throw new Error(`Cannot unpack ${archive}: ${errorText(cause)}; run ./dev clean, or set DENORT_BIN`, { cause });
  }
}

async function runCompiler(options: CompileOptions, source: string, base: string | undefined): Promise<void> {
  const { arch, compiler, outPath, program, signal } = options;
  const output = await new Deno.Command(compiler.denoPath, {
    args: [
      "compile",
      ...compileFlags(PROGRAMS[program]),
      `--target=${arch}-unknown-linux-gnu`,
      `--output=${outPath}`,
      source,
    ],
    cwd: dirname(source),
    env: compilerEnvironment(compiler.cacheDir, base),
    clearEnv: true,
    stdin: "null",
    ...(signal === undefined ? {} : { signal }),
  }).output();
  signal?.throwIfAborted();
  if (!output.success) throw compileError(program, arch, new TextDecoder().decode(output.stderr));
}

/* Our DENORT_BIN may be a list, and deno's is one path. */
function compilerEnvironment(cacheDir: string, base: string | undefined): Record<string, string> {
  const { DENORT_BIN: _list, ...inherited } = Deno.env.toObject();
  return { ...inherited, DENO_DIR: cacheDir, NO_COLOR: "1", ...(base === undefined ? {} : { DENORT_BIN: base }) };
}

function compileError(program: string, arch: Architecture, said: string): Error {
  if (!said.includes("Setting up base binary")) {
    return new Error(`Cannot compile ${program} for ${arch}: ${said.trim()}`);
  }
  const url = /https:\/\/\S+?\.zip/.exec(said)?.[0] ?? "its download host";
  return new NoBaseRuntimeError(
    `the compiled form for ${arch} is left out: it needs a base runtime, and ${url} cannot be reached; ` +
      `set DENORT_BIN to one (./dev build --help)`,
  );
}
