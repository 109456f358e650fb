/**
 * Shuts the agent down gracefully, which is called a drain. Every part has a timeout, so the total stays below the
 * service manager's stop timeout even if a change to the device hangs and NATS is down.
 *
 * @module
 */
import type { AgentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { TransactionView } from "../../contracts/updater/updater_protocol.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import type { Logger } from "../../lib/log.ts";
import type { Notifier } from "../../lib/systemd/notify.ts";
import type { OwnDocument } from "../reporting/own_document.ts";
import { LAST_DRAIN_SCHEMA, type LastDrain, lastDrain, stoppingStatus } from "../upgrade/agent_rules.ts";
import type { UpdaterClient } from "../upgrade/updater_client.ts";
import type { MutationGate } from "../workloads/mutation_gate.ts";

/** Maximum size of `last-drain.json`, in bytes. */
export const LAST_DRAIN_MAX_BYTES = 4 * 1_024;
/** How long the agent waits for the updater's status while shutting down, in ms. */
export const DRAIN_STATUS_TIMEOUT_MS = 3_000;
/** How long a graceful shutdown (a drain) waits for NATS to acknowledge the upgrade status `stopping`, in ms. */
export const DRAIN_PUBLISH_TIMEOUT_MS = 5_000;
/** How long the agent waits for `last-drain.json` to reach the disk while shutting down, in ms. */
export const DRAIN_RECORD_TIMEOUT_MS = 2_000;
/** How long the agent waits for pending NATS messages to be sent while shutting down, in ms. */
export const DRAIN_FLUSH_TIMEOUT_MS = 2_000;

interface DrainOptions {
  readonly deviceId: string;
  readonly gate: MutationGate;
  readonly client: UpdaterClient;
  readonly bus: Pick<Bus, "connected" | "flush">;
  readonly status: OwnDocument<AgentUpgradeStatus>;
  /** Durably replaces `last-drain.json`. */
  readonly record: (drain: LastDrain) => Promise<void>;
  readonly notifier: Pick<Notifier, "notify">;
  readonly mutationTimeoutMs: number;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Runs one step of the agent's shutdown. If the step fails, logs the error and lets the shutdown continue. */
async function attempt<T>(
  { clock, log }: DrainOptions,
  timeoutMs: number,
  what: string,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T | undefined> {
  try {
    return await withDeadline(timeoutMs, what, work, { clock });
  } catch (error) {
    log.warn("drain step failed", { part: what, error: errorText(error) });
    return undefined;
  }
}

/**
 * Returns the agent upgrade for which the updater is stopping this agent. Undefined for any other shutdown, or if the
 * updater does not answer.
 */
async function findActivatingUpgrade(options: DrainOptions): Promise<TransactionView | undefined> {
  const { client, deviceId } = options;
  const state = await attempt(
    options,
    DRAIN_STATUS_TIMEOUT_MS,
    "ask the updater",
    (signal) => client.status(DRAIN_STATUS_TIMEOUT_MS, signal),
  );
  const transaction = state?.transaction;
  if (transaction?.phase !== "activating" || transaction.status.deviceId !== deviceId) return undefined;
  return transaction;
}

async function publishStopping({ clock, status }: DrainOptions, transaction: TransactionView): Promise<void> {
  // Try twice, because the first write can conflict with a status that the agent's upgrade loop was still writing.
  for (let tries = 0; tries < 2; tries++) {
    if (await status.write(stoppingStatus(transaction.status, clock.nowMs()))) return;
  }
}

/**
 * Shuts the agent down gracefully: blocks new changes to the device, waits for those in progress, flushes NATS and
 * sends `STOPPING=1` to systemd. If the updater is stopping this agent to start a new release, the function also
 * publishes the upgrade status `stopping` and saves how long the shutdown took. Ordinary restarts skip that, to avoid
 * wearing the disk.
 */
export async function drain(options: DrainOptions): Promise<void> {
  const { bus, clock, gate, log, mutationTimeoutMs, notifier, record } = options;
  const startedMs = clock.monotonicMs();
  gate.close();
  await attempt(options, mutationTimeoutMs, "wait for the mutation", () => gate.idle());
  const transaction = await findActivatingUpgrade(options);
  if (transaction !== undefined) {
    if (bus.connected) {
      await attempt(options, DRAIN_PUBLISH_TIMEOUT_MS, "publish stopping", () => publishStopping(options, transaction));
    }
    const drainMs = Math.round(clock.monotonicMs() - startedMs);
    const at = new Date(clock.nowMs()).toISOString();
    const last = { schema: LAST_DRAIN_SCHEMA, attemptId: transaction.attemptId, drainMs, at };
    await attempt(options, DRAIN_RECORD_TIMEOUT_MS, "record the drain", () => record(last));
  }
  if (bus.connected) {
    await attempt(options, DRAIN_FLUSH_TIMEOUT_MS, "flush NATS", () => bus.flush(DRAIN_FLUSH_TIMEOUT_MS));
  }
  const durationMs = Math.round(clock.monotonicMs() - startedMs);
  log.info("drained", { durationMs, attemptId: transaction?.attemptId });
  await notifier.notify({ stopping: true, status: "drained" });
}

/**
 * Reads `last-drain.json`. Returns null if the file is missing or unreadable. The upgrade's status then does not say
 * how long the previous agent took to shut down.
 */
export async function readLastDrain(fs: FileSystem, path: string, log: Logger): Promise<LastDrain | null> {
  try {
    const bytes = await fs.readFile(path, LAST_DRAIN_MAX_BYTES);
    return bytes === null ? null : decodeBytes(lastDrain, bytes, LAST_DRAIN_MAX_BYTES);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    log.warn("cannot read the last drain time", { path, error: errorText(error) });
    return null;
  }
}

/**
 * Durably replaces `last-drain.json`.
 *
 * @throws {FleetError} `E_FS_*`
 */
export async function writeLastDrain(fs: FileSystem, path: string, drain: LastDrain): Promise<void> {
  await replaceFile(fs, path, new TextEncoder().encode(`${canonicalJson(drain)}\n`), { mode: 0o640 });
}
