/**
 * Devices that only report. They share one connection and one watch of each bucket, so they cost this machine little, and
 * the server and the operator set the pace. They write what agents write, and wait for each acknowledgement.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { DEVICE_SCHEMA } from "../../contracts/devices/device.ts";
import { type DesiredDeployment, GENERATION_TOKEN } from "../../contracts/deployments/fleet_deployment.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import { RELEASE_NUMBER } from "../../contracts/core/release_number.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { statusOf } from "../../testing/samples/agent_samples.ts";
import { deviceFacts, deviceIds, FIRST_VERSION } from "./simulated_device.ts";
import { forEachInTurn } from "./turns.ts";

/** How often the heartbeats that are due are sent, in ms. */
const TICK_MS = 100;

interface Process {
  readonly agentVersion: string;
  readonly startedAtMs: number;
  sequence: number;
}

export class ScriptedDevices {
  readonly #bus: Bus;
  readonly #ids: readonly string[];
  readonly #processes = new Map<string, Process>();
  #heartbeats = 0;

  constructor(bus: Bus, size: number) {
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
  deploy(signal: AbortSignal): Promise<void> {
    return this.#answer<DesiredDeployment>(BUCKETS.desiredState, signal, async (key, { generation, name }) => {
      const [deviceId, deploymentId] = key.split(".");
      const at = new Date().toISOString();
      const status = { schema: 1, deviceId, deploymentId, name, generation, since: at, updatedAt: at };
      await this.#put(BUCKETS.deploymentStatus, key, { ...status, phase: "pending", containers: [] });
      const containers = [{ name: "app", state: "running" }];
      await this.#put(BUCKETS.deploymentStatus, key, { ...status, phase: "ready", containers });
    });
  }

  async #answer<T>(
    name: BucketName,
    signal: AbortSignal,
    answer: (key: string, document: T) => Promise<void>,
  ): Promise<void> {
    const [answered, done] = [new Set<string>(), new AbortController()];
    const watch = (await this.#bus.bucket(name)).watch(">", AbortSignal.any([signal, done.signal]));
    const decoder = new TextDecoder();
    let left = this.size;
    await forEachInTurn(watch, async (event) => {
      if (event.kind !== "entry") return;
      const { deleted, key, value } = event.entry;
      if (deleted || key.endsWith(`.${GENERATION_TOKEN}`) || answered.has(key)) return;
      answered.add(key);
      await answer(key, JSON.parse(decoder.decode(value)));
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
