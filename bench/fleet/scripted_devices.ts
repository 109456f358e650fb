/**
 * Devices that only report. They share one connection and one watch of each bucket, so they cost this machine little, and
 * the server and the operator set the pace. They write what agents write, and wait for each acknowledgement.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { DEVICE_SCHEMA, type DeviceInfo } from "../../contracts/devices/device.ts";
import { type DesiredDeployment, GENERATION_TOKEN } from "../../contracts/deployments/fleet_deployment.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import { RELEASE_NUMBER } from "../../contracts/core/release_number.ts";
import type { SystemUpgradeAttempt } from "../../contracts/updater/system_upgrade.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { statusOf } from "../../testing/samples/agent_samples.ts";
import { systemSucceeded } from "../../testing/samples/task_documents.ts";
import { deviceFacts, deviceIds, FIRST_VERSION } from "./simulated_device.ts";
import { forEachInTurn } from "./turns.ts";

/** How often the heartbeats that are due are sent, in ms. */
const TICK_MS = 100;

interface Process {
  readonly agentVersion: string;
  readonly startedAtMs: number;
  sequence: number;
}

/** What devices say of themselves and of a ready deployment, beyond the least that the operator needs. */
export interface DeviceDetails {
  labels(deviceId: string): Record<string, string>;
  info(deviceId: string): Partial<DeviceInfo>;
  report(entry: DesiredDeployment, at: string): object;
}

export const NO_DETAILS: DeviceDetails = { labels: () => ({}), info: () => ({}), report: () => ({}) };

/** Which entries the devices answer, and how fast. */
interface Answering<T> {
  /** Default all */
  readonly isWanted?: (document: T) => boolean;
  /** The answers are spread over at least this time. Default none */
  readonly spreadMs?: number;
}

export class ScriptedDevices {
  readonly #bus: Bus;
  readonly #ids: readonly string[];
  readonly #processes = new Map<string, Process>();
  readonly #details: DeviceDetails;
  #heartbeats = 0;

  constructor(bus: Bus, size: number, details = NO_DETAILS) {
    this.#details = details;
    this.#bus = bus;
    this.#ids = deviceIds(size);
  }

  get size(): number {
    return this.#ids.length;
  }

  /** How many heartbeats the server has acknowledged. */
  get heartbeats(): number {
    return this.#heartbeats;
  }

  async boot(deviceId: string): Promise<void> {
    await this.#start(deviceId, FIRST_VERSION);
    await this.beat(deviceId);
  }

  /** It sends no more heartbeats. */
  switchOff(deviceId: string): void {
    this.#processes.delete(deviceId);
  }

  /** Each device that has booted sends a heartbeat at the usual interval. They are spread evenly over it. */
  async keepAlive(signal: AbortSignal): Promise<void> {
    const [ids, startedMs] = [this.#ids, performance.now()];
    for (let sent = 0; !signal.aborted; await sleep(TICK_MS)) {
      const due = Math.floor((performance.now() - startedMs) / HEARTBEAT_INTERVAL_MS * ids.length);
      const batch = Array.from({ length: due - sent }, () => ids[sent++ % ids.length] ?? "");
      await Promise.all(batch.map((deviceId) => this.beat(deviceId)));
    }
  }

  /** Answers each device's intent with three statuses and new info. Resolves when all have upgraded. */
  upgrade(signal: AbortSignal): Promise<void> {
    return this.#answer<AgentUpgradeAttempt>(BUCKETS.upgradeIntent, signal, async (deviceId, attempt) => {
      const { artifact, releaseIdentity, targetVersion } = attempt;
      const at = new Date().toISOString();
      const first = statusOf(attempt, "preparing", { startedAt: at, updatedAt: at, artifactSha256: artifact.sha256 });
      const transitions = [];
      for (const phase of ["preparing", "starting", "complete"]) {
        if (phase === "complete") await this.#start(deviceId, targetVersion);
        transitions.push({ phase, at });
        await this.#put(BUCKETS.upgradeStatus, deviceId, { ...first, releaseIdentity, phase, transitions });
      }
    });
  }

  /** Answers each device's entry with two statuses. Resolves when all are ready. */
  deploy(signal: AbortSignal, answering?: Answering<DesiredDeployment>): Promise<void> {
    return this.#answer<DesiredDeployment>(BUCKETS.desiredState, signal, async (key, entry) => {
      const { generation, name } = entry;
      const [deviceId, deploymentId] = key.split(".");
      const at = new Date().toISOString();
      const status = { schema: 1, deviceId, deploymentId, name, generation, since: at, updatedAt: at };
      await this.#put(BUCKETS.deploymentStatus, key, { ...status, phase: "pending", containers: [] });
      const containers = [{ name: "app", state: "running" }];
      const details = this.#details.report(entry, at);
      await this.#put(BUCKETS.deploymentStatus, key, { ...status, phase: "ready", containers, ...details });
    }, answering);
  }

  /** Answers each device's system upgrade with its last status. Resolves when all have succeeded. */
  upgradeSystems(signal: AbortSignal): Promise<void> {
    return this.#answer<SystemUpgradeAttempt>(BUCKETS.systemUpgradeIntent, signal, async (key, attempt) => {
      const { attemptId, deviceId, runId } = attempt;
      const [at, { bootId }] = [new Date().toISOString(), deviceFacts(FIRST_VERSION)];
      await this.#put(BUCKETS.systemUpgradeStatus, key, {
        ...systemSucceeded,
        attemptId,
        deviceId,
        runId,
        attemptDigest: canonicalDigest(attempt),
        startedAt: at,
        updatedAt: at,
        completedAt: at,
        transitions: systemSucceeded.transitions.map(({ phase }) => ({ phase, at })),
        summary: { ...systemSucceeded.summary, bootIdAfter: bootId },
        firstHeartbeat: { sequence: 1, bootId, at },
      });
      await this.beat(deviceId);
    });
  }

  async #answer<T>(
    name: BucketName,
    signal: AbortSignal,
    answer: (key: string, document: T) => Promise<void>,
    { isWanted = () => true, spreadMs = 0 }: Answering<T> = {},
  ): Promise<void> {
    const [answered, done] = [new Set<string>(), new AbortController()];
    const watch = (await this.#bus.bucket(name)).watch(">", AbortSignal.any([signal, done.signal]));
    const decoder = new TextDecoder();
    let [left, dueMs] = [this.size, 0];
    await forEachInTurn(watch, async (event) => {
      if (event.kind !== "entry") return;
      const { deleted, key, value } = event.entry;
      if (deleted || key.endsWith(`.${GENERATION_TOKEN}`) || answered.has(key)) return;
      const document: T = JSON.parse(decoder.decode(value));
      if (!isWanted(document)) return;
      answered.add(key);
      if (spreadMs > 0) {
        dueMs = Math.max(dueMs, performance.now()) + spreadMs / this.size;
        await sleep(dueMs - performance.now());
      }
      await answer(key, document);
      if (--left === 0) done.abort();
    });
  }

  #start(deviceId: string, agentVersion: string): Promise<void> {
    this.#processes.set(deviceId, { agentVersion, startedAtMs: Date.now(), sequence: 0 });
    const { version: _, ...facts } = deviceFacts(agentVersion);
    const at = new Date().toISOString();
    const updater = { version: FIRST_VERSION, releaseNumber: RELEASE_NUMBER, capabilities: ["https"] };
    const state = { updater, step: "ready", startedAt: at, updatedAt: at };
    return this.#put(BUCKETS.deviceInfo, deviceId, {
      schema: DEVICE_SCHEMA,
      deviceId,
      agentVersion,
      releaseNumber: RELEASE_NUMBER,
      ...facts,
      ...state,
      ...this.#details.info(deviceId),
    });
  }

  /** Does nothing for a device that has not booted. */
  async beat(deviceId: string): Promise<void> {
    const process = this.#processes.get(deviceId);
    if (process === undefined) return;
    const { agentVersion, startedAtMs } = process;
    await this.#put(BUCKETS.deviceHeartbeat, deviceId, {
      schema: DEVICE_SCHEMA,
      deviceId,
      agentVersion,
      bootId: deviceFacts(agentVersion).bootId,
      sequence: ++process.sequence,
      at: new Date().toISOString(),
      uptimeMs: Date.now() - startedAtMs,
      vitals: { freeBytes: {} },
    });
    this.#heartbeats++;
  }

  async #put(name: BucketName, key: string, document: object): Promise<void> {
    await (await this.#bus.bucket(name)).put(key, bytesOf(document));
  }
}
