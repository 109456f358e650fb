/**
 * The agent's loop for system upgrades on a fake clock, a bus in memory and an updater that a test moves.
 *
 * @module
 */
import { DEFAULT_BOUNDS } from "../../agent/config.ts";
import { Blockers } from "../../agent/reporting/heartbeat.ts";
import { Rereads } from "../../agent/reporting/rereads.ts";
import { IntentLoop } from "../../agent/upgrade/intent_loop.ts";
import { SystemUpgrades } from "../../agent/upgrade/system_upgrades.ts";
import { updaterClient, UpdaterMonitor } from "../../agent/upgrade/updater_client.ts";
import { BUCKET_SPECS, BUCKETS, systemUpgradeKey } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { SYSTEM_STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import { type SystemUpgradeStatus, systemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import { silentLogger } from "../../lib/log.ts";
import { bytesOf } from "../bytes.ts";
import { FakeClock } from "../fakes/fake_clock.ts";
import { FakeLedger } from "../fakes/fake_ledger.ts";
import { MemoryBroker, type MemoryBus } from "../fakes/memory_bus.ts";
import { DEVICE_ID } from "../samples/agent_samples.ts";
import { runUid, sampleSystemAttempt } from "../samples/ledger_samples.ts";
import { NO_GUARD } from "./no_guard.ts";

const HOUR_MS = 3_600_000;

/** The broker, the updater and the clock of a device, which outlive an agent. */
export class FakeSystemDevice {
  readonly clock = new FakeClock();
  /** How far the device's clock is ahead of the broker's, in ms. */
  skewMs = 0;
  readonly broker = new MemoryBroker(() => this.clock.nowMs() - this.skewMs);
  readonly ledger = new FakeLedger(() => this.clock.nowMs());
  readonly operator: MemoryBus = this.broker.connect();
  /** The log of the agents that start from now on. */
  log = silentLogger;
  updaterAway = false;
  free: { usr: number | null; var: number | null } = { usr: null, var: null };
  /** Heartbeats that the broker has acknowledged: when they were sent, by the monotonic clock. */
  beats: number[] = [];
  /** Whether heartbeats come as soon as they are asked for. */
  beating = true;
  /** When set, a request for a change is answered when it resolves. Otherwise at once, as by an older updater. */
  change: Promise<void> | null = null;
  /** Answers in place of the ledger, if set. */
  updater: ((request: unknown) => Promise<unknown>) | null = null;
  uptimeMs = (): number | null => Infinity;
  /** How many requests the updater has answered. */
  answers = 0;

  readonly client = updaterClient(async (document) => {
    await Promise.resolve();
    if (this.updaterAway) {
      const options = { code: "E_SOCKET_UNREACHABLE", retry: "transient", failureClass: "environment" } as const;
      throw new FleetError("Cannot reach the updater", options);
    }
    if (JSON.stringify(document).includes("knownDigest")) await this.change;
    this.answers++;
    return this.updater === null ? this.ledger.answer(document) : await this.updater(document);
  });

  /** Makes all buckets. */
  async prepare(): Promise<this> {
    await this.operator.ensureBuckets(BUCKET_SPECS, 1, 1);
    return this;
  }

  /** Writes an intent of a run, which expires in an hour. */
  async intend(index: number, overrides: Record<string, unknown> = {}): Promise<void> {
    const { nowMs } = this.broker;
    const attempt = sampleSystemAttempt({
      attemptId: runUid(index),
      deviceId: DEVICE_ID,
      createdAt: new Date(nowMs).toISOString(),
      expiresAt: new Date(nowMs + HOUR_MS).toISOString(),
    });
    await this.write(index, bytesOf({ ...attempt, ...overrides }));
  }

  /** Writes any bytes as the intent of a run. */
  async write(index: number, bytes: Uint8Array): Promise<void> {
    const bucket = await this.operator.bucket(BUCKETS.systemUpgradeIntent);
    await bucket.put(systemUpgradeKey(DEVICE_ID, runUid(index)), bytes);
  }

  /** Deletes the intent of a run. */
  async withdraw(index: number): Promise<void> {
    await (await this.operator.bucket(BUCKETS.systemUpgradeIntent)).delete(systemUpgradeKey(DEVICE_ID, runUid(index)));
  }

  /** The status of a run in NATS, or null. */
  async status(index: number): Promise<SystemUpgradeStatus | null> {
    const bucket = await this.operator.bucket(BUCKETS.systemUpgradeStatus);
    const entry = await bucket.get(systemUpgradeKey(DEVICE_ID, runUid(index)));
    return entry === null ? null : decodeBytes(systemUpgradeStatus, entry.value, SYSTEM_STATUS_MAX_BYTES);
  }

  /** Advances time until a run's status has a phase, and a reason where one is given. */
  async untilStatus(index: number, phase: string, reason?: string): Promise<SystemUpgradeStatus> {
    for (let waitedMs = 0; waitedMs <= 120_000; waitedMs += 100) {
      const status = await this.status(index);
      if (status?.phase === phase && (reason === undefined || status.reason === reason)) return status;
      await this.clock.advance(100);
    }
    const last = await this.status(index);
    throw new Error(`run ${index} is ${last?.phase} ${last?.reason ?? ""} after two minutes, not ${phase}`);
  }

  /** Advances time until a condition holds. */
  async until(what: string, condition: () => boolean): Promise<void> {
    for (let waitedMs = 0; waitedMs <= 120_000; waitedMs += 100) {
      if (condition()) return;
      await this.clock.advance(100);
    }
    throw new Error(`not within two minutes of fake time: ${what}`);
  }
}

/** The loop of one agent process. */
export class SystemUpgradeLife {
  readonly bus: MemoryBus;
  readonly loop: IntentLoop;
  readonly blockers: Blockers;
  readonly #ending = new AbortController();
  readonly #running: Promise<unknown>;

  /**
   * @param device Where
   * @param bootId The boot ID in its heartbeats
   */
  constructor(device: FakeSystemDevice, bootId = "boot-1") {
    const { client, clock } = device;
    this.bus = device.broker.connect({ nowMs: () => clock.nowMs() });
    this.blockers = new Blockers();
    const { blockers, bus } = this;
    const common = { bounds: DEFAULT_BOUNDS, blockers, client, clock, log: device.log };
    const rereads = new Rereads({ intervalMs: DEFAULT_BOUNDS.statusRereadMs, clock });
    const upgrades = new SystemUpgrades({
      ...common,
      guard: NO_GUARD,
      rereads,
      deviceId: DEVICE_ID,
      bus,
      heartbeats: {
        acknowledgedSince(sinceMs) {
          const index = device.beats.findIndex((sentMs) => sentMs >= sinceMs);
          return index < 0 ? null : { sequence: index + 1, bootId, at: new Date(clock.nowMs()).toISOString() };
        },
        wake() {
          if (device.beating) device.beats.push(clock.monotonicMs());
        },
      },
      bootId,
      uptimeMs: () => device.uptimeMs(),
      freeBytes: () => Promise.resolve(device.free),
      wake: () => this.loop.wake(),
    });
    const updater = new UpdaterMonitor({ ...common, awayAfterMs: DEFAULT_BOUNDS.updaterAwayAfterMs });
    this.loop = new IntentLoop({ ...common, reconcilers: [upgrades], updater, onChange() {}, onProgress() {} });
    bus.onStatus(({ kind }) => {
      if (kind === "disconnected") rereads.onDisconnected();
      if (kind !== "connected") return;
      rereads.onReconnected(0.5);
      this.loop.wake();
    });
    this.#running = this.loop.run(this.#ending.signal);
  }

  /** Stops it as a kill would, without a drain. */
  async kill(): Promise<void> {
    this.#ending.abort(new Error("killed"));
    await this.#running;
    await this.bus.close();
  }
}
