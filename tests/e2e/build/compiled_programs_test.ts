/**
 * Real compiled programs, built with base runtimes from package registries: both architectures, the foreign one by
 * emulation, and a device that goes from the compiled form to the script form and back. Skipped where the registries are
 * out of reach.
 *
 * @module
 */
import { assert, assertEquals, assertLess, assertMatch } from "@std/assert";
import { join } from "node:path";
import { POLYFILLS_URL } from "../../../build/compiled_form.ts";
import type { ReleaseArtifact } from "../../../build/release_folder.ts";
import { buildScript } from "../../../build/script_form.ts";
import { BUCKETS, deviceKey } from "../../../contracts/buckets.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { ARTIFACT_MAX_BYTES } from "../../../contracts/core/limits.ts";
import { decodeBlockIndex } from "../../../lib/fetch/block_index.ts";
import { FAST_AGENT, FAST_UPDATER, Fleet } from "../../../testing/fleet/fleet.ts";
import { FleetDevice } from "../../../testing/fleet/fleet_device.ts";
import { buildLabProgram } from "../../../testing/builds/lab_program.ts";
import { buildEnvironment, labToolchain } from "../../../testing/builds/lab_toolchain.ts";
import { agentDeno } from "../../../testing/builds/own_cache.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { runProgram, tryProgram } from "../../../testing/run_program.ts";

const BUILD = new URL("../../../build/main.ts", import.meta.url).pathname;
const DEVICE_ID = "device-1";

async function environment(): Promise<Record<string, string> | string> {
  if (Deno.env.get("DEV_NO_NETWORK") === "1") return "DEV_NO_NETWORK is set";
  try {
    return buildEnvironment(await labToolchain(() => {}));
  } catch (error) {
    // CI must not pass by skipping these tests.
    if (Deno.env.has("CI")) throw error;
    return errorText(error).split("\n")[0] ?? "";
  }
}

const ENVIRONMENT = await environment();
const ignore = typeof ENVIRONMENT === "string";
const skipped = ignore ? ` (skipped: ${ENVIRONMENT})` : "";

const DEVICE_PROGRAMS = ["fleet-agent", "fleet-updater", `--arch=${Deno.build.arch}`];

function tryBuild(outDir: string, version: string, ...args: string[]) {
  const command = ["run", "--quiet", "--allow-all", BUILD, "--format=compiled", "--version", version, "--out", outDir];
  return tryProgram(Deno.execPath(), [...command, ...args], { env: ENVIRONMENT as Record<string, string> });
}

async function build(outDir: string, version: string, ...args: string[]): Promise<ReleaseArtifact[]> {
  const { code, err, out } = await tryBuild(outDir, version, ...args);
  assertEquals([code, err], [0, ""]);
  assertEquals(out.includes("has rolled back one agent, and upgraded"), args.includes("--test-upgrade"));
  return JSON.parse(await Deno.readTextFile(join(outDir, "release.json"))).artifacts;
}

Deno.test({
  name: `compiled programs${skipped}`,
  ignore,
  fn: async (t) => {
    await using folder = await tempFolder();
    const release = join(folder.dir, "native");
    const [agent] = await build(release, "1.0.0", ...DEVICE_PROGRAMS, "--test-upgrade");
    assert(agent?.program === "fleet-agent");
    await t.step(
      "an agent of either architecture is below the limit, identifies itself and is reproducible",
      () => checkArchitectures(join(folder.dir, "both"), agent),
    );
    await t.step("they keep nothing in the shared temporary folder", async () => {
      await using shared = await tempFolder();
      await runProgram(join(release, agent.path), ["--version"], { env: { TMPDIR: shared.dir } });
      assertEquals(Array.from(Deno.readDirSync(shared.dir)), []);
    });
    await t.step(
      "a device goes from them to the script form and back",
      () => checkForms(join(release, "bin", Deno.build.arch)),
    );
  },
});

Deno.test({
  name: `the build fails if its updater prints its version, but cannot start${skipped}`,
  ignore,
  fn: async () => {
    await using folder = await tempFolder();
    const prelude = join(folder.dir, "prelude.js");
    await Deno.writeTextFile(prelude, "delete Deno.FsFile.prototype.tryLock;");
    const { code, err } = await tryBuild(
      join(folder.dir, "release"),
      "1.0.0",
      ...DEVICE_PROGRAMS,
      "--prelude",
      prelude,
    );
    assertMatch(err, /^build: Cannot use the compiled programs: the updater has exited.*tryLock is not a function/s);
    assertEquals([code, Array.from(Deno.readDirSync(folder.dir), ({ name }) => name)], [1, ["prelude.js"]]);
  },
});

/** Prints which listeners heard of an abort after a garbage collection, and which signals were never collected. */
const COMBINED_SIGNALS = `
  const [stop, other, lasting] = [new AbortController(), new AbortController(), new AbortController()];
  const heard = [];
  const signals = [];
  function listen(name, sources, isRemoved = false) {
    const signal = AbortSignal.any(sources);
    const listener = () => heard.push(name);
    signal.addEventListener("abort", listener, { once: true });
    if (isRemoved) signal.removeEventListener("abort", listener);
    signals.push([name, new WeakRef(signal)]);
  }
  // A weak reference holds its target until the current task ends.
  const collect = () => new Promise((resolve) => setTimeout(() => resolve(gc())));
  listen("plain", [stop.signal, lasting.signal]);
  (() => listen("nested", [AbortSignal.any([stop.signal])]))();
  listen("removed", [other.signal], true);
  await collect();
  stop.abort();
  await collect();
  const kept = signals.filter(([, signal]) => signal.deref()).map(([name]) => name);
  console.log(JSON.stringify({ heard, kept, areSourcesOpen: !other.signal.aborted && !lasting.signal.aborted }));
`;

Deno.test({
  name: `the old runtime keeps a combined signal for as long as a listener waits for it${skipped}`,
  ignore,
  fn: async () => {
    await using folder = await tempFolder();
    const script = join(folder.dir, "signals.js");
    await Deno.writeTextFile(script, await Deno.readTextFile(POLYFILLS_URL) + COMBINED_SIGNALS);
    const { denoPath } = await labToolchain(() => {});
    const args = ["run", "--no-config", "--v8-flags=--expose-gc", script];
    const printed = await runProgram(denoPath, args, { env: { DENO_DIR: folder.dir, DENO_NO_UPDATE_CHECK: "1" } });
    assertEquals(JSON.parse(printed), { heard: ["plain", "nested"], kept: [], areSourcesOpen: true });
  },
});

async function checkArchitectures(release: string, builtBefore: ReleaseArtifact): Promise<void> {
  const artifacts = await build(release, "1.0.0", "fleet-agent");
  assertEquals(artifacts.map(({ architectures: [arch] }) => arch), ["x86_64", "aarch64"]);
  for (const { architectures: [arch], path, run, sha256, sizeBytes } of artifacts) {
    const index = await Deno.readFile(join(release, `${path}.blocks`));
    assertEquals(decodeBlockIndex(index, { sha256, maxBytes: sizeBytes }).sizeBytes, sizeBytes);
    assertLess(sizeBytes, ARTIFACT_MAX_BYTES);
    assertEquals(run, arch === Deno.build.arch ? "native" : "emulated");
    assertMatch(path, new RegExp(`^bin/${arch}/`));
  }
  assertMatch(await Deno.readTextFile(join(release, "SHA256SUMS")), / bin\/aarch64\/LARGE-PAGES\n/);
  assertEquals(artifacts.find(({ run }) => run === "native")?.sha256, builtBefore.sha256);
}

/** @param bin Has the agent and the updater of 1.0.0 */
async function checkForms(bin: string): Promise<void> {
  await using fleet = await Fleet.start({ deviceIds: [], foreignDeviceIds: [DEVICE_ID] });
  const outPath = `${fleet.directory}/compiled`;
  await buildLabProgram({
    program: "fleet-agent",
    version: "1.2.0",
    form: "compiled",
    outPath,
    denoPath: Deno.execPath(),
  });
  const script = await buildScript({
    program: "fleet-agent",
    version: "1.1.0",
    outPath: `${fleet.directory}/script`,
    denoPath: agentDeno(),
  });
  const device = await FleetDevice.create({
    id: DEVICE_ID,
    root: `${fleet.directory}/d`,
    servers: [fleet.server.url],
    password: fleet.passwords.get(DEVICE_ID) ?? "",
    agent: { version: "1.0.0", path: `${bin}/fleet-agent` },
    updater: [`${bin}/fleet-updater`],
    artifactCaFile: fleet.artifactCaFile,
    agentBounds: FAST_AGENT,
    updaterBounds: FAST_UPDATER,
  });
  device.startUpdater();
  try {
    await untilRuns(fleet, "1.0.0", "compiled");
    await upgrade(fleet, "1.1.0", script.path);
    await untilRuns(fleet, "1.1.0", "script");
    await upgrade(fleet, "1.2.0", outPath);
    await untilRuns(fleet, "1.2.0", "compiled");
    assertEquals(await device.selectedVersion(), "1.2.0");
  } finally {
    await device.stop();
  }
}

async function untilRuns(fleet: Fleet, version: string, form: string): Promise<void> {
  const bucket = await fleet.bus.bucket(BUCKETS.deviceInfo);
  await waitUntil(`agent ${version} to be ready`, async () => {
    const text = new TextDecoder().decode((await bucket.get(deviceKey(DEVICE_ID)))?.value);
    return ['"step":"ready"', `"agentVersion":"${version}"`, `"form":"${form}"`].every((part) => text.includes(part));
  }, 60_000);
}

async function upgrade(fleet: Fleet, version: string, path: string): Promise<void> {
  const bytes = await Deno.readFile(path);
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
  const sha256 = [...digest].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const url = fleet.host.answer(`/fleet-agent-${version}`, { kind: "file", bytes });
  const attempt = fleet.attempt(DEVICE_ID, version, { url, sha256, sizeBytes: bytes.length });
  await fleet.send(attempt);
  const end = await fleet.waitForStatus(
    DEVICE_ID,
    `the end of the upgrade to ${version}`,
    ({ attemptId, phase }) => attemptId === attempt.attemptId && /^(?:complete|failed|rollback-failed)$/.test(phase),
    120_000,
  );
  assert(end.phase === "complete", `${end.reason}: ${end.error}`);
}
