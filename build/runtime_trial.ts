/**
 * Runs a compiled agent and updater as a device, against a real nats-server on this machine. `--version` proves little of
 * a base runtime, because it uses no lock, socket or child process.
 *
 * @module
 */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { BUCKETS, deviceKey } from "../contracts/buckets.ts";
import { sha256Hex } from "../contracts/core/digest.ts";
import { errorText } from "../contracts/core/errors.ts";
import { isTerminalPhase } from "../contracts/releases/agent_upgrade.ts";
import { defectPrelude } from "../testing/builds/agent_builds.ts";
import { Fleet } from "../testing/fleet/fleet.ts";
import type { FleetDevice } from "../testing/fleet/fleet_device.ts";
import { waitUntil } from "../testing/wait_until.ts";
import { compileProgram, type Compiler } from "./compiled_form.ts";
import { withProgress, type WriteLine } from "./progress.ts";

const DEVICE_ID = "trial";
/** A step takes a few seconds, and many times that on a busy machine. */
const STEP_TIMEOUT_MS = 120_000;

/** What {@link tryRuntime} takes. */
export interface RuntimeTrial {
  /** The folder with the agent and the updater that were compiled for this machine. */
  readonly binFolder: string;
  readonly version: string;
  /** Whether the device must also roll back a broken agent, and upgrade to a good one. */
  readonly testsUpgrade: boolean;
  readonly compiler: Compiler;
  readonly write: WriteLine;
  readonly signal: AbortSignal;
}

/**
 * Starts the updater, and waits until its agent is READY.
 *
 * @throws {Error} with the last output of both programs, if they do not work
 */
export async function tryRuntime(trial: RuntimeTrial): Promise<void> {
  const { binFolder, signal, version, write } = trial;
  const programs = {
    agent: { version, path: join(binFolder, "fleet-agent") },
    updater: [join(binFolder, "fleet-updater")],
  };
  await using fleet = await Fleet.start({ deviceIds: [DEVICE_ID], changes: { [DEVICE_ID]: programs }, signal });
  try {
    await withProgress("starting the compiled updater and agent", write, () => waitForReady(fleet, version, signal));
    write("the compiled updater runs, and the compiled agent is READY");
    if (!trial.testsUpgrade) return;
    await withProgress("testing a rollback and an upgrade", write, () => rollBackAndUpgrade(fleet, trial));
    write("the compiled updater has rolled back one agent, and upgraded to another");
  } catch (cause) {
    signal.throwIfAborted();
    const problem = `Cannot use the compiled programs: ${
      errorText(cause)
    }; use another base runtime, or --format script`;
    throw new Error([problem, ...lastOutput(fleet.device(DEVICE_ID))].join("\n"), { cause });
  }
}

async function rollBackAndUpgrade(fleet: Fleet, trial: RuntimeTrial): Promise<void> {
  const [broken, good] = ["0.0.0-trial.broken", "0.0.0-trial.good"];
  const rollback = await upgradeTo(fleet, trial, broken, defectPrelude("exits-1", broken));
  if (rollback.phase !== "failed" || rollback.reason !== "ExitedBeforeReady") {
    throw new Error(`the test of a rollback ended as ${rollback.phase}: ${rollback.error}`);
  }
  await waitForReady(fleet, trial.version, trial.signal);
  const upgrade = await upgradeTo(fleet, trial, good);
  if (upgrade.phase !== "complete") {
    throw new Error(`the test of an upgrade ended as ${upgrade.phase}: ${upgrade.error}`);
  }
  await waitForReady(fleet, good, trial.signal);
}

/** Compiles another agent, sends it to the device, and returns the status with which that attempt ends. */
async function upgradeTo(fleet: Fleet, { compiler, signal }: RuntimeTrial, version: string, prelude = "") {
  const outPath = join(fleet.directory, "candidate");
  await compileProgram({ program: "fleet-agent", version, arch: Deno.build.arch, outPath, compiler, prelude, signal });
  const bytes = await Deno.readFile(outPath);
  const url = fleet.host.answer(`/${version}/fleet-agent`, { kind: "file", bytes });
  const attempt = fleet.attempt(DEVICE_ID, version, { url, sha256: sha256Hex(bytes), sizeBytes: bytes.length });
  await fleet.send(attempt);
  return await waitUntil(`the end of the upgrade to ${version}`, async () => {
    throwIfStopped(fleet, signal);
    const status = await fleet.status(DEVICE_ID);
    return status?.attemptId === attempt.attemptId && isTerminalPhase(status.phase) ? status : null;
  }, STEP_TIMEOUT_MS);
}

async function waitForReady(fleet: Fleet, version: string, signal: AbortSignal): Promise<void> {
  const bucket = await fleet.bus.bucket(BUCKETS.deviceInfo);
  await waitUntil(`agent ${version} to be READY`, async () => {
    throwIfStopped(fleet, signal);
    const entry = await bucket.get(deviceKey(DEVICE_ID));
    const info = new TextDecoder().decode(entry?.value);
    if (!info.includes('"step":"ready"') || !info.includes(`"agentVersion":"${version}"`)) return false;
    // The agent's notification must have reached the updater too, as it must reach systemd on a real device.
    const { processRecord } = fleet.device(DEVICE_ID).paths;
    return existsSync(processRecord) && JSON.parse(Deno.readTextFileSync(processRecord)).ready === true;
  }, STEP_TIMEOUT_MS);
}

function throwIfStopped(fleet: Fleet, signal: AbortSignal): void {
  signal.throwIfAborted();
  if (fleet.device(DEVICE_ID).updater?.hasEnded) throw new Error("the updater has exited");
}

function lastOutput({ paths, updaterLog }: FleetDevice): string[] {
  const logs = [updaterLog, paths.agentOutput].filter((path) => existsSync(path));
  return logs.flatMap((path) => Deno.readTextFileSync(path).trimEnd().split("\n").slice(-5));
}
