/**
 * The agent's upgrade loop on a fake clock, a bus in memory and a scripted updater.
 *
 * @module
 */
import { DEFAULT_BOUNDS } from "../../agent/config.ts";
import type { AgentBuckets } from "../../agent/lifecycle/connect_nats.ts";
import { Blockers } from "../../agent/reporting/heartbeat.ts";
import { Rereads } from "../../agent/reporting/rereads.ts";
import type { LastDrain } from "../../agent/upgrade/agent_rules.ts";
import { AgentUpgrades } from "../../agent/upgrade/agent_upgrades.ts";
import { IntentLoop } from "../../agent/upgrade/intent_loop.ts";
import { type UpdaterClient, updaterClient, UpdaterMonitor } from "../../agent/upgrade/updater_client.ts";
import {
  type AgentUpgradeAttempt,
  type AgentUpgradeStatus,
  agentUpgradeStatus,
} from "../../contracts/releases/agent_upgrade.ts";
import { BUCKET_SPECS, BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { silentLogger } from "../../lib/log.ts";
import { bytesOf } from "../bytes.ts";
import { FakeClock } from "../fakes/fake_clock.ts";
import { MemoryBroker, type MemoryBus } from "../fakes/memory_bus.ts";
import { DEVICE_ID } from "../samples/agent_samples.ts";
import { ScriptedUpdater } from "../scripted/scripted_updater.ts";
import { NO_GUARD } from "./no_guard.ts";

/** The broker, the updater and the clock of a device, which outlive an agent. */
export class FakeDevice {
  readonly clock = new FakeClock();
  /** How far the device's clock is ahead of the broker's, in ms. */
  skewMs = 0;
  readonly broker = new MemoryBroker(() => this.clock.nowMs() - this.skewMs);
  readonly script = new ScriptedUpdater(() => this.clock.nowMs());
  /** Connection of the test, as the operator. */
  readonly operator: MemoryBus = this.broker.connect();
  /** When true, the updater does not answer. */
  updaterAway = false;
  freeBytes: number | null = null;
  /** When set, answers are on their way until it resolves: what they say was true when they were asked for. */
  delay: Promise<void> | null = null;
  /** When set, upgrade requests reach the updater when it resolves. */
  hold: Promise<void> | null = null;
  /** When set, a request for a change is answered when it resolves. Otherwise at once, as by an older updater. */
  change: Promise<void> | null = null;
  readonly client: UpdaterClient = updaterClient(async (document, _timeoutMs, signal) => {
    // A real answer comes after the turn that asked.
    await Promise.resolve();
    signal.throwIfAborted();
    if (this.updaterAway) throw unreachable();
    const aborted = new Promise<never>((_, reject) =>
      signal.addEventListener("abort", () => reject(signal.reason), { once: true })
    );
    aborted.catch(() => {});
    const isStatus = JSON.stringify(document).includes('"request":"status"');
    if (!isStatus) await this.hold;
    if (JSON.stringify(document).includes("knownDigest")) await this.change;
    const answer = this.script.answer(document);
    if (isStatus) await this.delay;
    return await Promise.race([answer, aborted]);
  });

  /** Makes all buckets. */
  async prepare(): Promise<this> {
    await this.operator.ensureBuckets(BUCKET_SPECS, 1, 1);
    return this;
  }

  /** Writes the intent unconditionally. */
  async intend(document: AgentUpgradeAttempt | Uint8Array | unknown): Promise<void> {
    const bucket = await this.operator.bucket(BUCKETS.upgradeIntent);
    await bucket.put(deviceKey(DEVICE_ID), document instanceof Uint8Array ? document : bytesOf(document));
  }

  /** Deletes the intent. */
  async withdraw(): Promise<void> {
    await (await this.operator.bucket(BUCKETS.upgradeIntent)).delete(deviceKey(DEVICE_ID));
  }

  /** The status in NATS, or null. */
  async status(): Promise<AgentUpgradeStatus | null> {
    const entry = await (await this.operator.bucket(BUCKETS.upgradeStatus)).get(deviceKey(DEVICE_ID));
    return entry === null ? null : decodeBytes(agentUpgradeStatus, entry.value, STATUS_MAX_BYTES);
  }

  /** Writes a status as an earlier agent process did. */
  async publish(status: AgentUpgradeStatus): Promise<void> {
    await (await this.operator.bucket(BUCKETS.upgradeStatus)).put(deviceKey(DEVICE_ID), bytesOf(status));
  }

  /** What is published from now on, as `UUID's first digit, phase, reason`. */
  published(): string[] {
    const seen: string[] = [];
    this.broker.stream(BUCKETS.upgradeStatus)?.listen({
      onEntry: ({ value }) => {
        const { attemptId, phase, reason } = decodeBytes(agentUpgradeStatus, value, STATUS_MAX_BYTES);
        seen.push(`${attemptId?.[0] ?? "-"} ${phase} ${reason ?? ""}`.trim());
      },
      onEnd: () => {},
    });
    return seen;
  }

  /** Advances time until a condition holds. @throws {Error} when it does not within a minute of fake time */
  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    for (let waitedMs = 0; waitedMs <= 60_000; waitedMs += 100) {
      if (await condition()) return;
      await this.clock.advance(100);
    }
    throw new Error(`not within a minute of fake time: ${what}`);
  }
}

function unreachable(): FleetError {
  return new FleetError("Cannot reach the updater", {
    code: "E_SOCKET_UNREACHABLE",
    retry: "transient",
    failureClass: "environment",
  });
}

type Hearing = "all" | "beginning" | "nothing";

/** A bucket whose watch delivers only some events. */
function heard(bucket: KvBucket, hears: Hearing): KvBucket {
  if (hears === "all") return bucket;
  return {
    name: bucket.name,
    get: (key) => bucket.get(key),
    put: (key, value) => bucket.put(key, value),
    create: (key, value) => bucket.create(key, value),
    update: (key, value, revision) => bucket.update(key, value, revision),
    delete: (key, revision) => bucket.delete(key, revision),
    snapshot: (filter, onEntry, from) => bucket.snapshot(filter, onEntry, from),
    async *watch(filter, signal) {
      for await (const event of bucket.watch(filter, signal)) {
        if (hears === "nothing") break;
        yield event;
        if (event.kind === "current") break;
      }
      if (!signal.aborted) {
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      }
    },
  };
}

/** The intent loop of one agent process, handling agent upgrades. */
export class UpgradeLife {
  readonly bus: MemoryBus;
  readonly loop: IntentLoop;
  readonly blockers = new Blockers();
  readonly updater: UpdaterMonitor;
  readonly #ending = new AbortController();
  readonly #running: Promise<unknown>;

  private constructor(
    device: FakeDevice,
    bus: MemoryBus,
    buckets: Pick<AgentBuckets, "upgradeIntent" | "upgradeStatus">,
    lastDrain: LastDrain | null,
  ) {
    const { clock, client } = device;
    const common = { bounds: DEFAULT_BOUNDS, blockers: this.blockers, client, clock, log: silentLogger };
    const rereads = new Rereads({ intervalMs: DEFAULT_BOUNDS.statusRereadMs, clock });
    const upgrades = new AgentUpgrades({
      ...common,
      guard: NO_GUARD,
      rereads,
      deviceId: DEVICE_ID,
      facts: { arch: "x86_64", bootId: "boot-1" },
      bus,
      buckets,
      lastDrain,
      space: { freeFor: () => Promise.resolve(device.freeBytes) },
      wake: () => this.loop.wake(),
    });
    const updater = new UpdaterMonitor({ ...common, awayAfterMs: DEFAULT_BOUNDS.updaterAwayAfterMs });
    this.bus = bus;
    this.updater = updater;
    this.loop = new IntentLoop({ ...common, reconcilers: [upgrades], updater, onChange() {}, onProgress() {} });
    bus.onStatus(({ kind }) => {
      if (kind === "disconnected") rereads.onDisconnected();
      if (kind !== "connected") return;
      rereads.onReconnected(0.5);
      this.loop.wake();
    });
    this.#running = this.loop.run(this.#ending.signal);
  }

  /** @param hears What the intent watch delivers: everything, only the initial listing, or nothing */
  static async start(
    device: FakeDevice,
    lastDrain: LastDrain | null = null,
    hears: Hearing = "all",
  ): Promise<UpgradeLife> {
    const bus = device.broker.connect({ nowMs: () => device.clock.nowMs() });
    const upgradeIntent = heard(await bus.bucket(BUCKETS.upgradeIntent), hears);
    const upgradeStatus = await bus.bucket(BUCKETS.upgradeStatus);
    return new UpgradeLife(device, bus, { upgradeIntent, upgradeStatus }, lastDrain);
  }

  /** Stops it as a kill would, without a drain. */
  async kill(): Promise<void> {
    this.#ending.abort(new Error("killed"));
    await this.#running;
    await this.bus.close();
  }
}

/** Runs a test on a new device whose upgrade loop has started. */
export async function onDevice(test: (device: FakeDevice, life: UpgradeLife) => Promise<void>): Promise<void> {
  const device = await new FakeDevice().prepare();
  const life = await UpgradeLife.start(device);
  try {
    await test(device, life);
  } finally {
    await life.kill();
  }
}
