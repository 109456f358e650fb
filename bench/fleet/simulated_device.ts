/**
 * One of many devices in a process. The agent and its connection are real; the updater, the service manager and the disk
 * are fakes, which the broker never sees.
 *
 * @module
 */
import { type AgentConfig, agentConfig } from "../../agent/config.ts";
import type { DeviceFacts } from "../../agent/reporting/device_info.ts";
import { runAgent } from "../../agent/lifecycle/run_agent.ts";
import type { AgentPorts } from "../../agent/lifecycle/session.ts";
import { runSelfTestChecks } from "../../agent/lifecycle/self_test_run.ts";
import type { ContainerEngine } from "../../agent/podman/port.ts";
import { updaterClient } from "../../agent/upgrade/updater_client.ts";
import { defined } from "../../contracts/core/defined.ts";
import { connectBusWithin } from "../../lib/bus/client/connect.ts";
import type { BusOptions } from "../../lib/bus/nats_settings.ts";
import { systemClock } from "../../lib/deadline.ts";
import { createLogger } from "../../lib/log.ts";
import { silentNotifier } from "../../lib/systemd/notify.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { ScriptedUpdater } from "../../testing/scripted/scripted_updater.ts";
import type { WatchTally } from "./watch_tally.ts";

/** The password of every user of the benchmark's server. */
export const PASSWORD = "bench-password";
export const FIRST_VERSION = "1.0.0";

/** Polling the updater costs the broker nothing, but thousands of agents doing it would take a whole core. */
const UPDATER_POLL_MS = 30_000;
/** A real updater's readings make each heartbeat longer. */
const MACHINE = { memMiB: 1_400, tempC: 48 };

/** As long as the id of a device that has joined the group `edge`, since each heartbeat carries it twice. */
export function deviceIds(count: number, first = 0): string[] {
  return Array.from({ length: count }, (_, index) => `device-${String(first + index).padStart(10, "0")}`);
}

export function deviceFacts(version: string): DeviceFacts {
  const os = { name: "debian", version: "12", kernel: "6.1.0-18-amd64" };
  return { version, form: "script", arch: "x86_64", os, bootId: "0c0f6a3e-58d1-4c0b-9a57-3b1f7e2d4a90" };
}

export function deviceLogin(url: string, deviceId: string): BusOptions {
  const auth = { kind: "password", user: deviceId, password: { value: PASSWORD } } as const;
  return { servers: [url], name: `fleet-agent ${deviceId}`, auth, deviceId };
}

interface DeviceOptions {
  readonly deviceId: string;
  readonly url: string;
  /** With one, heartbeats say when it expires, as those of a real device do. */
  readonly caFile?: string;
  /** A real directory with the managed directories in it: heartbeats report its free space. */
  readonly root: string;
  readonly heartbeatIntervalMs: number;
  /** Runs a start of the agent when the process has time for it. */
  readonly inTurn: (start: () => Promise<void>) => Promise<void>;
  readonly watches: WatchTally;
  /** Without one, the device runs no deployments. */
  readonly engine?: ContainerEngine;
  readonly onWarning: (message: string) => void;
}

export class SimulatedDevice {
  readonly #options: DeviceOptions;
  readonly #config: AgentConfig;
  readonly #updater = new ScriptedUpdater();
  readonly #disk = new MemoryFileSystem();
  #stop = () => Promise.resolve();

  constructor(options: DeviceOptions) {
    const { deviceId, heartbeatIntervalMs, root, url } = options;
    const podman = { enabled: options.engine !== undefined, socket: `${root}/unused.sock` };
    const config = agentConfig(
      {
        deviceId,
        nats: defined({ servers: [url], caFile: options.caFile }),
        root,
        podman,
        bounds: { heartbeatIntervalMs },
      },
      "",
    );
    const bounds = { ...config.bounds, updaterPollActiveMs: UPDATER_POLL_MS, updaterPollIdleMs: UPDATER_POLL_MS };
    this.#options = options;
    this.#config = { ...config, bounds };
    this.#updater.onUpgrade = () => {
      // There is one release, but the agent may repeat its request.
      if (this.#updater.requests === 1) void options.inTurn(() => this.#upgrade());
    };
  }

  /** Resolves at READY. */
  async boot(): Promise<void> {
    let path = "";
    for (const name of this.#config.paths.agentStateDirectory.split("/").slice(1)) {
      await this.#disk.makeDirectory(path += `/${name}`, 0o755);
    }
    await this.#options.inTurn(() => this.#start(FIRST_VERSION));
  }

  async #upgrade(): Promise<void> {
    const { transaction } = this.#updater.state;
    if (transaction?.phase !== "preparing") return;
    await this.#selfTest(transaction.targetVersion);
    this.#updater.move("activating");
    await this.#stop();
    await this.#start(transaction.targetVersion);
  }

  async #selfTest(version: string): Promise<void> {
    const { client, clock, connect, engine } = this.#ports(version);
    const { checks } = await runSelfTestChecks({
      facts: deviceFacts(version),
      clock,
      loadConfig: () => Promise.resolve(this.#config),
      connector: () => connect,
      updater: () => client,
      engine: () => engine,
    }, new AbortController().signal);
    const failed = checks.find(({ result }) => result === "failed");
    if (failed === undefined) return;
    if (failed.failureClass !== "environment") throw new Error(`Cannot pass the self-test: ${failed.reason}`);
    this.#options.onWarning(`repeating a self-test whose ${failed.name} check failed`);
    await this.#selfTest(version);
  }

  /** An agent that fails is an unhandled rejection, which ends the process and so the benchmark. */
  #start(version: string): Promise<void> {
    const stopping = new AbortController();
    const ready = Promise.withResolvers<void>();
    const running = runAgent({
      config: this.#config,
      facts: deviceFacts(version),
      ports: this.#ports(version),
      onReady: (session) => {
        if (this.#updater.phase === "activating") this.#updater.move("committed");
        session.upgrades.wake();
        ready.resolve();
      },
    }, stopping.signal);
    this.#stop = () => {
      stopping.abort();
      return running;
    };
    return ready.promise;
  }

  #ports(version: string): AgentPorts {
    const { deviceId, onWarning, url, watches } = this.#options;
    const sink = (line: string) => {
      const { message, error, why } = JSON.parse(line);
      onWarning([message, error, why].filter(Boolean).join(": ").replaceAll(deviceId, "DEVICE"));
    };
    return {
      clock: systemClock,
      log: createLogger({ level: "warn", format: "json", sink }),
      notifier: silentNotifier,
      connect: async (window) => watches.observe(await connectBusWithin(deviceLogin(url, deviceId), window)),
      client: updaterClient(
        async (request) => ({ ...await this.#updater.answer(request) as object, machine: MACHINE }),
        version,
      ),
      engine: this.#options.engine ?? null,
      lock: (path) => Promise.resolve({ path, release() {} }),
      fileSystem: this.#disk,
      random: Math.random,
      watchdogMs: null,
      restarts: 1,
    };
  }
}
