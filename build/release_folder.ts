/**
 * Makes the release folder that install.sh takes.
 *
 * install.sh must read it from any web server or USB stick, without JSON tools or a package manager. So each version is
 * one plain folder, which has the manual and these files:
 *
 *     VERSION, SHA256SUMS    one line; the digests of all other files
 *     release.json           the version, the Deno that bundled it, and each artifact with its size and digest
 *     install.sh, control-plane.sh, copy-docker-data.sh
 *     bin/ARCH/              compiled programs, if a base runtime was available, and the agent's block index
 *     bin/aarch64/LARGE-PAGES    marks these programs as laid out for pages of up to 64 KiB
 *     bin/script/            script builds, identical on all architectures
 *     runtime/ARCH/          deno for the scripts, and the pinned nats-server
 *     systemd/, containers/  the units; what starts, checks and stops containers
 *     deb/                   Debian packages of the updater and the runtime, only with --deb
 *     oci/                   the agent's artifacts as an OCI image layout
 *
 * @module
 */

import { cpSync, existsSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { type Architecture, ARCHITECTURES } from "../contracts/core/formats.ts";
import { ARTIFACT_MAX_BYTES } from "../contracts/core/limits.ts";
import { isPatched, PINNED_SERVER_VERSION } from "../fleetctl/nats/server_versions.ts";
import { digestFile } from "../lib/durable/sha256_stream.ts";
import { osFileSystem } from "../lib/durable/os_file_system.ts";
import { BLOCK_INDEX_SUFFIX, encodeBlockIndex } from "../lib/fetch/block_index.ts";
import npmPackage from "../package.json" with { type: "json" };
import { findShippedServer, natsServerVersion } from "../testing/servers/nats/find_nats_server.ts";
import type { BuildRequest } from "./build_request.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { compileProgram, type Compiler, NoBaseRuntimeError } from "./compiled_form.ts";
import { CONTAINER_UNIT_FILES } from "./container_units.ts";
import { buildDebianPackages } from "./debian_packages.ts";
import { elfArchitecture } from "./elf_architecture.ts";
import { writeControlPlane, writeInstaller } from "./installer.ts";
import { LARGE_PAGES_MARK } from "./large_pages.ts";
import { natsServerLicense, NOTICES_FILE, thirdPartyNotices } from "./notices.ts";
import { type AgentArtifact, writeOciLayout } from "./oci_layout.ts";
import { type ProgramName, PROGRAMS } from "./programs.ts";
import { withProgress, type WriteLine } from "./progress.ts";
import { replaceFolder } from "./replace_folder.ts";
import { type ArtifactRun, type Emulator, runArtifact } from "./run_artifact.ts";
import { tryRuntime } from "./runtime_trial.ts";
import { buildScript } from "./script_form.ts";
import type { BuildForm } from "./stamp_bundle.ts";
import { sourcePaths } from "./source_tree.ts";

/** The one file that every release folder holds. */
const MARK = "release.json";
const MIB = 1024 * 1024;
/** Go 1.21 is the first that can download the Go of `build/tools/nats_server.sh`. */
const GO_ADVICE = "install Go 1.21 or newer and run ./dev build again";

/** The manual and all that it links to, as the npm package has them. */
export const MANUAL: readonly string[] = npmPackage.files.filter((path) => !path.startsWith("dist/"));

/** A program in the release. */
export interface ReleaseArtifact {
  readonly program: ProgramName;
  readonly form: BuildForm;
  readonly architectures: readonly Architecture[];
  /** Relative to the release folder. */
  readonly path: string;
  readonly sizeBytes: number;
  readonly sha256: string;
  readonly run: ArtifactRun;
}

/** What a release is made with. */
export interface ReleaseTools {
  readonly compiler: Compiler;
  /** For the architectures that are not this machine's. */
  readonly emulators: ReadonlyMap<Architecture, Emulator>;
  /** The pinned nats-server for the architecture that is not this machine's, if `./dev` has built it. */
  readonly crossServerPath?: string | undefined;
  readonly write: WriteLine;
  readonly warn: WriteLine;
  readonly signal: AbortSignal;
}

/** What was built. */
export interface BuiltRelease {
  readonly artifacts: readonly ReleaseArtifact[];
  /** One line for each architecture that was not compiled because Deno lacks its base runtime. */
  readonly leftOut: readonly string[];
}

/**
 * Builds a release.
 *
 * @param request What to build
 * @param tools What with
 * @throws {Error} when a program does not build or does not run, or the agent is too large; the place of
 * the release is then as before
 */
export async function buildRelease(request: BuildRequest, tools: ReleaseTools): Promise<BuiltRelease> {
  let built: BuiltRelease = { artifacts: [], leftOut: [] };
  await replaceFolder(request.outDir, { mark: MARK }, async (folder) => {
    built = await buildPrograms(request, tools, folder);
    if (built.artifacts.length === 0) {
      if (built.leftOut.length === 0) throw new Error("nothing to build");
      throw new Error(
        `Cannot compile for ${request.architectures.join(" or ")}: Deno cannot download a base runtime; ` +
          "set DENORT_BIN (./dev build --help), or run ./dev build --format script, which needs no base runtime",
      );
    }
    await tryCompiledPrograms(request, tools, folder);
    await copyRuntimes(request, tools, folder);
    if (request.programs.includes("fleet-operator")) await copyNatsServers(request.architectures, tools, folder);
    await copySupport(folder);
    await addManual(request, folder);
    if (request.deb) await buildPackages(request, tools, folder);
    const oci = await writeOciLayout(join(folder, "oci"), request.version, agentsOf(folder, built.artifacts));
    await writeManifest(folder, request, built.artifacts, oci);
  });
  return built;
}

async function buildPrograms(request: BuildRequest, tools: ReleaseTools, folder: string): Promise<BuiltRelease> {
  const prelude = request.preludePath === undefined ? {} : { prelude: await Deno.readTextFile(request.preludePath) };
  const artifacts: ReleaseArtifact[] = [];
  const leftOut: string[] = [];
  if (request.forms.includes("script")) {
    await Deno.mkdir(join(folder, "bin", "script"), { recursive: true });
    for (const program of request.programs) {
      tools.signal.throwIfAborted();
      const outPath = join(folder, "bin", "script", program);
      await buildScript({ program, version: request.version, outPath, denoPath: request.scriptDenoPath, ...prelude });
      artifacts.push(
        await finish({ program, form: "script", architectures: ARCHITECTURES, outPath, folder }, request, tools),
      );
    }
  }
  for (const arch of request.forms.includes("compiled") ? request.architectures : []) {
    await Deno.mkdir(join(folder, "bin", arch), { recursive: true });
    try {
      for (const program of request.programs) {
        tools.signal.throwIfAborted();
        const outPath = join(folder, "bin", arch, program);
        await withProgress(
          `compiling ${program} for ${arch}`,
          tools.write,
          () => compileProgram({ ...tools, program, version: request.version, arch, outPath, ...prelude }),
        );
        artifacts.push(
          await finish({ program, form: "compiled", architectures: [arch], outPath, folder }, request, tools),
        );
      }
      if (arch === "aarch64") await Deno.writeTextFile(join(folder, LARGE_PAGES_MARK.path), LARGE_PAGES_MARK.text);
    } catch (error) {
      if (!(error instanceof NoBaseRuntimeError)) throw error;
      await Deno.remove(join(folder, "bin", arch), { recursive: true });
      leftOut.push(error.message);
    }
  }
  return { artifacts, leftOut };
}

interface Unfinished {
  readonly program: ProgramName;
  readonly form: BuildForm;
  readonly architectures: readonly Architecture[];
  readonly outPath: string;
  readonly folder: string;
}

/**
 * Says how much the agent may still grow. Only the agent has a limit, because updaters download no other program.
 *
 * @throws {Error} for an agent above {@link ARTIFACT_MAX_BYTES}
 */
export function headroom(program: ProgramName, sizeBytes: number): string | undefined {
  if (program !== "fleet-agent") return undefined;
  const leftBytes = ARTIFACT_MAX_BYTES - sizeBytes;
  const limit = `the limit of ${ARTIFACT_MAX_BYTES / MIB} MiB`;
  if (leftBytes >= 0) return `${(Math.floor(10 * leftBytes / MIB) / 10).toFixed(1)} MiB below ${limit}`;
  throw new Error(
    `Cannot use fleet-agent: it has ${sizeBytes} bytes, ${-leftBytes} above ${limit} that updaters enforce; ` +
      "compile with a smaller base runtime (DENORT_BIN and HARMONY_DENO), or build with --format script",
  );
}

/** Measures and runs an artifact; only then it counts as built. */
async function finish(
  { program, form, architectures, outPath, folder }: Unfinished,
  { version }: BuildRequest,
  { emulators, write }: ReleaseTools,
): Promise<ReleaseArtifact> {
  const sizeBytes = (await Deno.stat(outPath)).size;
  const left = headroom(program, sizeBytes);
  await Deno.chmod(outPath, 0o755);
  const run = await runOnce();
  const sha256 = await digestOf(outPath);
  if (program === "fleet-agent" && form === "compiled") {
    const index = await encodeBlockIndex(await osFileSystem.readChunks(outPath) ?? [], sha256);
    await Deno.writeFile(outPath + BLOCK_INDEX_SUFFIX, index);
  }
  const path = relative(folder, outPath);
  write(
    `${path.padEnd(28)} ${version}  ${(sizeBytes / MIB).toFixed(1).padStart(5)} MiB  ${run}${left ? `, ${left}` : ""}`,
  );
  return { program, form, architectures, path, sizeBytes, sha256, run };

  async function runOnce(): Promise<ArtifactRun> {
    const check = { path: outPath, program, version, form, denoPath: Deno.execPath() };
    const [foreign] = architectures;
    if (foreign === undefined || architectures.some((arch) => arch === Deno.build.arch)) {
      await runArtifact(check);
      return "native";
    }
    const emulator = emulators.get(foreign);
    if (emulator === undefined) return "not-run";
    await withProgress(
      `running ${program} for ${foreign} by emulation`,
      write,
      () => runArtifact({ ...check, emulator }),
    );
    return "emulated";
  }
}

async function tryCompiledPrograms(request: BuildRequest, tools: ReleaseTools, folder: string): Promise<void> {
  const { testsUpgrade = false, version } = request;
  const binFolder = join(folder, "bin", Deno.build.arch);
  if (["fleet-agent", "fleet-updater"].every((program) => existsSync(join(binFolder, program)))) {
    await tryRuntime({ ...tools, binFolder, testsUpgrade, version });
  } else if (testsUpgrade) {
    throw new Error(`Cannot test an upgrade: the agent and the updater were not both compiled for ${Deno.build.arch}`);
  }
}

async function copyRuntimes({ runtimePaths }: BuildRequest, { write }: ReleaseTools, folder: string): Promise<void> {
  const sources = new Map<Architecture, string>();
  for (const source of runtimePaths) sources.set(await elfArchitecture(source), source);
  for (const [arch, source] of sources) await copyProgram(source, folder, join("runtime", arch, "deno"), write);
}

/**
 * Copies this machine's nats-server, and the one for the other architecture if the release is built for that.
 * Warns of each architecture that gets none.
 */
export async function copyNatsServers(
  architectures: readonly Architecture[],
  { crossServerPath, warn, write }: Pick<ReleaseTools, "crossServerPath" | "warn" | "write">,
  folder: string,
): Promise<void> {
  const sources = new Map<Architecture, string>();
  if (crossServerPath !== undefined) {
    const arch = await elfArchitecture(crossServerPath);
    if (architectures.includes(arch)) sources.set(arch, crossServerPath);
  }
  const shipped = await findShippedServer();
  // A version manager's shim or another wrapper script would not work on a server.
  const shippedArch = await elfArchitecture(shipped).catch(() => null);
  if (shippedArch === null) write(`${shipped} is left out: it is not a binary; set HARMONY_NATS_SERVER to one`);
  else sources.set(shippedArch, shipped);

  for (const [arch, source] of sources) {
    const path = join("runtime", arch, "nats-server");
    // A server for another architecture does not run here.
    const version = arch === Deno.build.arch ? await natsServerVersion(source) : undefined;
    await copyProgram(source, folder, path, (line) => write(version ? `${line} (version ${version})` : line));
    await Deno.writeTextFile(join(folder, `${path}.LICENSE`), await natsServerLicense());
    const warning = version === undefined ? undefined : shippedServerWarning(version);
    if (warning !== undefined) warn(warning);
  }
  for (const arch of architectures.filter((name) => !sources.has(name))) {
    warn(
      `warning: the release has no nats-server for ${arch}; ${GO_ADVICE}, ` +
        `or install nats-server ${PINNED_SERVER_VERSION} or newer on such a server`,
    );
  }
}

/** Says how to get the pinned nats-server, if the release has another version. */
export function shippedServerWarning(version: string): string | undefined {
  if (version === PINNED_SERVER_VERSION) return undefined;
  const isUnpatched = version === "" || !isPatched(version);
  return `warning: the release has ${isUnpatched ? "the unpatched " : ""}nats-server ${version}, ` +
    `and not the pinned ${PINNED_SERVER_VERSION}; ${GO_ADVICE}, or set HARMONY_NATS_SERVER to a server of that version`;
}

async function copyProgram(source: string, folder: string, path: string, write: WriteLine): Promise<void> {
  await Deno.mkdir(join(folder, dirname(path)), { recursive: true });
  await Deno.copyFile(source, join(folder, path));
  await Deno.chmod(join(folder, path), 0o755);
  write(`${path.padEnd(28)} from ${source}`);
}

async function copySupport(folder: string): Promise<void> {
  await Deno.mkdir(join(folder, "systemd"));
  const units = [...Deno.readDirSync(join(REPOSITORY_ROOT, "deploy", "systemd"))].map(({ name }) => name)
    .filter((name) => name.endsWith(".service") || name.endsWith(".timer"));
  for (const name of units) {
    await Deno.copyFile(join(REPOSITORY_ROOT, "deploy", "systemd", name), join(folder, "systemd", name));
    await Deno.chmod(join(folder, "systemd", name), 0o644);
  }
  await Deno.mkdir(join(folder, "containers"));
  for (const name of CONTAINER_UNIT_FILES) {
    await Deno.copyFile(join(REPOSITORY_ROOT, "deploy", "containers", name), join(folder, "containers", name));
    await Deno.chmod(join(folder, "containers", name), 0o644);
  }
  await Deno.copyFile(join(REPOSITORY_ROOT, "deploy", "copy-docker-data.sh"), join(folder, "copy-docker-data.sh"));
  await Deno.chmod(join(folder, "copy-docker-data.sh"), 0o755);
  await writeInstaller(folder);
  await writeControlPlane(folder);
}

/** Copies the manual into a release folder, with the examples and scripts that its commands use. */
export function copyManual(folder: string): void {
  for (const path of MANUAL) cpSync(join(REPOSITORY_ROOT, path), join(folder, path), { recursive: true });
}

async function addManual({ programs }: BuildRequest, folder: string): Promise<void> {
  copyManual(folder);
  await Deno.writeTextFile(join(folder, NOTICES_FILE), await thirdPartyNotices(programs.map((name) => PROGRAMS[name])));
}

async function buildPackages(
  { architectures, version }: BuildRequest,
  { signal, write }: ReleaseTools,
  folder: string,
): Promise<void> {
  for (const arch of architectures) {
    const pack = () => buildDebianPackages({ folder, version, arch, signal });
    for (const path of await withProgress(`packing for ${arch}`, write, pack)) write(path);
  }
}

export async function digestOf(path: string): Promise<string> {
  const digest = await digestFile(osFileSystem, path, { maxBytes: Number.MAX_SAFE_INTEGER });
  if (digest === null) throw new Error(`Cannot read ${path}: it is gone`);
  return digest.sha256;
}

function agentsOf(folder: string, artifacts: readonly ReleaseArtifact[]): AgentArtifact[] {
  return artifacts.filter(({ program }) => program === "fleet-agent").flatMap((artifact) =>
    artifact.architectures.map((arch) => ({ ...artifact, arch, path: join(folder, artifact.path) }))
  );
}

async function writeManifest(
  folder: string,
  { version }: BuildRequest,
  artifacts: readonly ReleaseArtifact[],
  oci: Readonly<Record<string, string>>,
): Promise<void> {
  const manifest = { schema: 1, version, bundledWith: `deno ${Deno.version.deno}`, artifacts, oci };
  await Deno.writeTextFile(join(folder, "VERSION"), `${version}\n`);
  await Deno.writeTextFile(join(folder, MARK), `${JSON.stringify(manifest, null, 2)}\n`);
  const known = new Map(artifacts.map(({ path, sha256 }) => [path, sha256]));
  const lines: string[] = [];
  for (const path of await sourcePaths(folder)) {
    const blob = /^oci\/blobs\/sha256\/([0-9a-f]{64})$/.exec(path)?.[1];
    const digest = known.get(path) ?? blob ??
      await digestOf(join(folder, path));
    lines.push(`${digest}  ${path}\n`);
  }
  await Deno.writeTextFile(join(folder, "SHA256SUMS"), lines.join(""));
}
