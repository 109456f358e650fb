/**
 * A release for `install.sh --control-plane` in the sandbox, with the real `fleetctl`, and what its tests share.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { createHash } from "node:crypto";
import { writeControlPlane } from "../../../build/installer.ts";
import { keptScript } from "../../../testing/builds/kept_script.ts";
import { ownCache } from "../../../testing/builds/own_cache.ts";
import { runProgram, shellQuote } from "../../../testing/run_program.ts";
import type { InstallSandbox } from "./install_sandbox.ts";

const DEPLOY = new URL("../../../deploy/", import.meta.url);
const FILES = [
  ...["nats", "operator", "callout", "dashboard", "backup"].map((name) => `systemd/fleet-${name}.service`),
  "systemd/fleet-backup.timer",
];

/** Makes the release, with a stand-in for nats-server if its version is given. */
export async function controlPlaneRelease(world: InstallSandbox, natsVersion?: string): Promise<string> {
  const release = await world.release("1.0.0");
  await writePrinting(world, `${release}/bin/x86_64/fleet-operator`, "fleet-operator 1.0.0");
  await world.write(`${release}/bin/x86_64/fleetctl`, await realFleetctl(world));
  for (const name of FILES) await Deno.copyFile(new URL(name, DEPLOY), `${release}/${name}`);
  await writeControlPlane(release);
  if (natsVersion !== undefined) {
    await writePrinting(world, `${release}/runtime/x86_64/nats-server`, `nats-server: v${natsVersion}`);
  }
  await world.sign(release);
  return release;
}

/** Writes a program that prints one line. */
export function writePrinting(world: InstallSandbox, path: string, line: string): Promise<void> {
  return world.write(path, `#!/bin/sh\necho '${line}'\n`, 0o755);
}

/** A script that runs the real program. Every run of install.sh asks for its version, so it repeats the first answer. */
async function realFleetctl(world: InstallSandbox): Promise<string> {
  const { DENO_DIR: cache = world.path("cache") } = ownCache("fleetctl");
  const run = `FLEET_DENO= DENO_DIR=${shellQuote(cache)} exec ${shellQuote(await keptScript("fleetctl"))}`;
  const version = await runProgram("sh", ["-c", `${run} --version`]);
  return `#!/bin/sh\n[ "$*" = --version ] || ${run} "$@"\nprintf %s ${shellQuote(version)}\n`;
}

/** Asserts that the installer ends with this exit code and a one-line message. */
export async function refuses(
  world: InstallSandbox,
  args: readonly string[],
  exitCode: number,
  message: string,
): Promise<void> {
  const { code, err } = await world.live(args);
  assertStringIncludes(err, message);
  assertEquals([code, err.trim().split("\n").length], [exitCode, 1], err);
}

/** Writes a backup without keys, whose only archive matches its checksum. */
export async function writeBackup(world: InstallSandbox, folder: string, archive = "archive"): Promise<void> {
  const sha256 = createHash("sha256").update(archive).digest("hex");
  const buckets = [{ name: "task-plan", config: {}, state: {}, sha256 }];
  await world.write(world.path(folder, "task-plan.tar.s2"), archive);
  await world.write(world.path(folder, "backup.json"), JSON.stringify({ schema: 1, createdAt: new Date(), buckets }));
}
