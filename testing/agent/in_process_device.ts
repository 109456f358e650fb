/**
 * An agent in this process: everything of it is real but the broker, the updater and the service manager.
 *
 * @module
 */
import { type AgentConfig, agentConfig } from "../../agent/config.ts";
import { runAgent } from "../../agent/lifecycle/run_agent.ts";
import type { AgentPorts, Session } from "../../agent/lifecycle/session.ts";
import type { DeviceFacts } from "../../agent/reporting/device_info.ts";
import { updaterClient } from "../../agent/upgrade/updater_client.ts";
import { agentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { BUCKET_SPECS, type BucketName, BUCKETS, systemUpgradeKey } from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import { deviceInfo, heartbeat } from "../../contracts/devices/device.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { systemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import { systemClock } from "../../lib/deadline.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { acquireLock } from "../../lib/durable/process_lock.ts";
import { createLogger, type Logger } from "../../lib/log.ts";
import { bytesOf } from "../bytes.ts";
import { FakeNotifier } from "../fakes/fake_notifier.ts";
import { MemoryBroker, type MemoryBus } from "../fakes/memory_bus.ts";
import { DEVICE_ID } from "../samples/agent_samples.ts";
import { sampleSystemAttempt } from "../samples/ledger_samples.ts";
import { ScriptedUpdater } from "../scripted/scripted_updater.ts";
import { waitUntil } from "../wait_until.ts";

/** Bounds that make a test short and leave a loaded machine room. */
export const SHORT_BOUNDS = {
  natsRetryWindowMs: 60_000,
  startupRetryMs: 20,
  heartbeatIntervalMs: 50,
  updaterPollActiveMs: 20,
  updaterPollIdleMs: 30,
  updaterAwayAfterMs: 100,
  intentRecheckMs: 100,
  natsRequestTimeoutMs: 1_000,
};

/** One life of an agent in this process. */
export interface AgentLife {
  readonly notifier: FakeNotifier;
  readonly bus: () => MemoryBus | undefined;
  /** The session, once READY. */
  readonly session: () => Session | undefined;
  /** Ends as the agent does. */
  readonly ended: Promise<void>;
  readonly lines: string[];
  /** Asks it to end and waits until it has. */
  stop(): Promise<void>;
}

/** A device on which agents live. */
export class InProcessDevice {
  readonly root: string;
  readonly broker = new MemoryBroker();
  readonly operator: MemoryBus = this.broker.connect();
  readonly updater = new ScriptedUpdater();
  updaterAway = false;
  /** What an attempt to connect throws; null when it succeeds. */
  connectError: Error | null = null;
  facts: DeviceFacts = {
    version: "1.0.0",
    form: "script",
    arch: "x86_64",
    os: { name: "debian", version: "12", kernel: "6.1" },
    bootId: "boot-1",
  };
  config: AgentConfig;
  readonly #agents = new AsyncDisposableStack();

  private constructor(root: string) {
    this.root = root;
    const value = { deviceId: DEVICE_ID, nats: { servers: ["nats://127.0.0.1"] }, root, bounds: SHORT_BOUNDS };
    this.config = agentConfig(value, "");
  }

  /** Runs a test on a device with all buckets, and removes the device. */
  static async use(test: (fixture: InProcessDevice) => Promise<void>): Promise<void> {
    const root = await Deno.makeTempDir({ prefix: "agent-" });
    try {
      await Deno.mkdir(`${root}/var/lib/harmony-fleet/agent`, { recursive: true });
      await Deno.mkdir(`${root}/usr/lib/harmony-fleet`, { recursive: true });
      const fixture = new InProcessDevice(root);
      await fixture.operator.ensureBuckets(BUCKET_SPECS, 1, 1);
      // An agent that a failed test has left running would keep writing to the folder, and fail the next tests too.
      await using _agents = fixture.#agents;
      await test(fixture);
    } finally {
      await Deno.remove(root, { recursive: true });
    }
  }

  /** Changes the time that the next agents spend on NATS and Podman. A short one is for those that must give up. */
  setRetryWindow(natsRetryWindowMs = SHORT_BOUNDS.natsRetryWindowMs): void {
    this.config = { ...this.config, bounds: { ...this.config.bounds, natsRetryWindowMs } };
  }

  /** Starts an agent. */
  start(changes: Partial<AgentPorts> = {}): AgentLife {
    const notifier = new FakeNotifier();
    const lines: string[] = [];
    const ending = new AbortController();
    let session: Session | undefined;
    let bus: MemoryBus | undefined;
    const ports: AgentPorts = {
      clock: systemClock,
      log: this.#log(lines),
      notifier,
      connect: async ({ windowMs, signal }) => {
        if (this.connectError !== null) {
          await systemClock.sleep(windowMs, signal);
          throw this.connectError;
        }
        bus = this.broker.connect();
        return bus;
      },
      client: updaterClient(async (document, _timeoutMs, signal) => {
        signal.throwIfAborted();
        if (this.updaterAway) {
          const options = { code: "E_SOCKET_UNREACHABLE", retry: "transient", failureClass: "environment" } as const;
          throw new FleetError("Cannot reach the updater", options);
        }
        const { promise, reject } = Promise.withResolvers<never>();
        promise.catch(() => {});
        signal.addEventListener("abort", () => reject(signal.reason), { once: true });
        return await Promise.race([this.updater.answer(document), promise]);
      }),
      engine: null,
      lock: acquireLock,
      fileSystem: osFileSystem,
      random: () => 0.5,
      watchdogMs: null,
      restarts: undefined,
      ...changes,
    };
    const options = { config: this.config, facts: this.facts, ports, onReady: (ready: Session) => session = ready };
    const ended = runAgent(options, ending.signal);
    const settled = ended.catch(() => {});
    this.#agents.defer(async () => {
      ending.abort(new Error("the test has ended"));
      await settled;
    });
    return {
      notifier,
      lines,
      ended,
      bus: () => bus,
      session: () => session,
      stop: async () => {
        ending.abort(new Error("stop"));
        await ended;
      },
    };
  }

  /** Waits until READY. */
  async ready(life: AgentLife): Promise<Session> {
    return await waitUntil("READY", () => life.session());
  }

  async intendSystemUpgrade(runId: string): Promise<void> {
    const attempt = sampleSystemAttempt({
      attemptId: runId,
      deviceId: DEVICE_ID,
      createdAt: new Date().toISOString(),
      expiresAt: new Date(Date.now() + 3_600_000).toISOString(),
    });
    const intents = await this.operator.bucket(BUCKETS.systemUpgradeIntent);
    await intents.put(systemUpgradeKey(DEVICE_ID, runId), bytesOf(attempt));
  }

  /** A document of the device, or null. */
  async read<T>(bucket: BucketName, decoder: Decoder<T>, key = DEVICE_ID): Promise<T | null> {
    const entry = await (await this.operator.bucket(bucket)).get(key);
    return entry === null ? null : decodeBytes(decoder, entry.value, 65_536);
  }

  readonly info = () => this.read(BUCKETS.deviceInfo, deviceInfo);
  readonly beat = () => this.read(BUCKETS.deviceHeartbeat, heartbeat);
  readonly status = () => this.read(BUCKETS.upgradeStatus, agentUpgradeStatus);
  readonly systemStatus = (runId: string) =>
    this.read(BUCKETS.systemUpgradeStatus, systemUpgradeStatus, systemUpgradeKey(DEVICE_ID, runId));

  #log(lines: string[]): Logger {
    return createLogger({ sink: (line) => lines.push(line), format: "json" });
  }
}
