/**
 * The real agent as a process, with a real broker, a real socket to a scripted updater and a real notify socket.
 *
 * @module
 */
import { PROGRAMS } from "../../build/programs.ts";
import { agentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import { deviceInfo, heartbeat } from "../../contracts/devices/device.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import type { BusAdmin } from "../../lib/bus/port.ts";
import type { Notification } from "../../lib/systemd/notification.ts";
import { listenNotifications, type NotifyReceiver } from "../../lib/systemd/notify.ts";
import { type CommandLine, fromBundle } from "../builds/from_bundle.ts";
import { bytesOf } from "../bytes.ts";
import { Child } from "../child_process.ts";
import { FakeUpdater } from "../fakes/fake_updater.ts";
import { DEVICE_ID } from "../samples/agent_samples.ts";
import { type NatsServer, startNatsServer } from "../servers/nats/nats_server.ts";
import { fleetAccountsConfig } from "../servers/nats/server_config.ts";
import { openTestBus, type TestBus } from "../servers/nats/test_bus.ts";
import { waitUntil } from "../wait_until.ts";
import { SHORT_BOUNDS } from "./in_process_device.ts";

/** Login of the operator. */
export const OPERATOR = { user: "operator", password: "operator-password" };
/** Another id that the device can take, with the same password. */
export const SECOND_ID = "device-reborn";
/** Password of the device, which nothing may show. */
export const DEVICE_PASSWORD = "device-password-never-shown";

/** For an agent that must give up. Even on a busy machine, its first try ends in time to name the reason. */
export const SHORT_WINDOW = { natsRetryWindowMs: 5_000, natsReconnectMinMs: 500, natsReconnectMaxMs: 1_000 };

/** The broker's configuration for a device's password. */
export function brokerConfig(password = DEVICE_PASSWORD): string {
  const devices = [DEVICE_ID, SECOND_ID].map((deviceId) => ({ deviceId, password }));
  return fleetAccountsConfig({ programs: [OPERATOR], devices });
}

/** One process of the agent. */
export class AgentProcess extends Child {
  readonly said: Notification[] = [];

  get ready(): boolean {
    return this.said.some(({ ready }) => ready === true);
  }

  get statuses(): string[] {
    return this.said.flatMap(({ status }) => status === undefined ? [] : [status]);
  }

  /** Waits until it is READY; what it printed is in the message when it ends instead. */
  async untilReady(): Promise<void> {
    await waitUntil("READY", async () => {
      await this.requireRunning();
      return this.ready;
    }, 60_000);
  }
}

/** A device with a broker. */
export class ProcessDevice {
  readonly root: string;
  readonly nats: NatsServer;
  readonly updater: FakeUpdater;
  readonly operator: TestBus & BusAdmin;
  /** Variables that agents are started with. */
  environment: Record<string, string> = {};
  /** Permission flags that agents are started with. */
  permissions: readonly string[] = PROGRAMS["fleet-agent"].permissions;
  readonly #commandLine: CommandLine;
  readonly #receiver: NotifyReceiver;
  readonly #agents: AgentProcess[] = [];
  readonly #receiving: Promise<void>;

  private constructor(root: string, nats: NatsServer, operator: TestBus, commandLine: CommandLine) {
    const paths = managedPaths(root);
    this.root = root;
    this.nats = nats;
    this.operator = operator;
    this.#commandLine = commandLine;
    this.updater = new FakeUpdater(paths.updaterSocket);
    this.#receiver = listenNotifications(paths.notifySocket);
    this.#receiving = this.#receive();
  }

  /** Runs a test on a device, and removes everything. */
  static async use(test: (fixture: ProcessDevice) => Promise<void>): Promise<void> {
    const commandLine = await fromBundle("fleet-agent");
    const root = await Deno.makeTempDir({ prefix: "agent-" });
    const paths = managedPaths(root);
    const directories = [
      paths.agentStateDirectory,
      paths.binariesDirectory,
      paths.runDirectory,
      `${root}/etc/harmony-fleet`,
    ];
    for (const directory of directories) await Deno.mkdir(directory, { recursive: true });
    await Deno.writeTextFile(`${root}/etc/harmony-fleet/password`, `${DEVICE_PASSWORD}\n`, { mode: 0o600 });
    const nats = await startNatsServer({ config: brokerConfig() });
    const auth = { kind: "password", user: OPERATOR.user, password: { value: OPERATOR.password } } as const;
    const operator = await openTestBus(nats, { auth });
    await operator.ensureBuckets(BUCKET_SPECS, 10, 1);
    const fixture = new ProcessDevice(root, nats, operator, commandLine);
    fixture.updater.start();
    await fixture.configure();
    try {
      await test(fixture);
    } catch (error) {
      const outputs = fixture.#agents.map((agent) => `--- pid ${agent.pid}, exit ${agent.code}\n${agent.output}`);
      throw new Error(`${error instanceof Error ? error.message : error}\n${outputs.join("\n")}`, { cause: error });
    } finally {
      await fixture.#close();
      await operator.close();
      await nats.stop();
      await Deno.remove(root, { recursive: true });
    }
  }

  get configPath(): string {
    return managedPaths(this.root).agentConfig;
  }

  /** Writes `agent.json`. */
  async configure(
    changes: {
      deviceId?: string;
      nats?: Record<string, unknown>;
      bounds?: Record<string, number>;
      podman?: Record<string, unknown>;
      identity?: object;
    } = {},
  ): Promise<void> {
    const { deviceId = DEVICE_ID } = changes;
    const document = {
      deviceId,
      root: this.root,
      ...(changes.podman === undefined ? {} : { podman: changes.podman }),
      identity: changes.identity,
      nats: {
        servers: [this.nats.url],
        user: deviceId,
        passwordFile: `${this.root}/etc/harmony-fleet/password`,
        ...changes.nats,
      },
      bounds: {
        ...SHORT_BOUNDS,
        natsRetryWindowMs: 30_000,
        natsConnectTimeoutMs: 5_000,
        natsRequestTimeoutMs: 5_000,
        natsReconnectMinMs: 20,
        natsReconnectMaxMs: 200,
        natsWatchHeartbeatMs: 200,
        heartbeatIntervalMs: 200,
        updaterPollIdleMs: 200,
        ...changes.bounds,
      },
    };
    await Deno.writeTextFile(this.configPath, JSON.stringify(document), { mode: 0o640 });
  }

  /** Starts the agent; what it says at the notify socket counts for it when it names its process. */
  start(...args: string[]): AgentProcess {
    const agent = new AgentProcess({
      command: this.#commandLine(["--config", this.configPath, ...args], this.permissions),
      env: { NOTIFY_SOCKET: this.#receiver.address, ...this.environment },
    });
    this.#agents.push(agent);
    return agent;
  }

  /** Starts the agent and waits until it is READY. */
  async startReady(): Promise<AgentProcess> {
    const agent = this.start();
    await agent.untilReady();
    return agent;
  }

  /** Writes a value as the operator. */
  async put(bucket: BucketName, key: string, document: unknown): Promise<void> {
    await (await this.operator.bucket(bucket)).put(key, bytesOf(document));
  }

  /** Writes the intent. */
  async intend(document: unknown): Promise<void> {
    await this.put(BUCKETS.upgradeIntent, DEVICE_ID, document);
  }

  /** Makes the buckets that are missing, as an operator does: a broker that restarts loses those in memory. */
  async ensureBuckets(): Promise<void> {
    await waitUntil("the operator's connection", () => this.operator.connected, 30_000);
    await this.operator.ensureBuckets(BUCKET_SPECS, 10, 1);
  }

  /** A document of the device; null when there is none, or the broker does not answer now. */
  async read<T>(bucket: BucketName, decoder: Decoder<T>): Promise<T | null> {
    try {
      const entry = await (await this.operator.bucket(bucket)).get(DEVICE_ID);
      return entry === null ? null : decodeBytes(decoder, entry.value, 65_536);
    } catch (error) {
      if (isFleetError(error) && error.retry === "transient") return null;
      throw error;
    }
  }

  readonly info = () => this.read(BUCKETS.deviceInfo, deviceInfo);
  readonly beat = () => this.read(BUCKETS.deviceHeartbeat, heartbeat);
  readonly status = () => this.read(BUCKETS.upgradeStatus, agentUpgradeStatus);

  /** Waits until the status has a phase. */
  async untilPhase(attemptId: string, phase: string): Promise<void> {
    await waitUntil(`${attemptId} ${phase}`, async () => {
      const status = await this.status();
      return status?.attemptId === attemptId && status.phase === phase;
    }, 30_000);
  }

  async #receive(): Promise<void> {
    for await (const notification of this.#receiver) {
      const agent = this.#agents.find(({ pid }) => pid === notification.mainPid);
      agent?.said.push(notification);
    }
  }

  async #close(): Promise<void> {
    for (const agent of this.#agents) agent.kill("SIGKILL");
    for (const agent of this.#agents) await agent.end();
    this.#receiver.close();
    await this.#receiving;
    await this.updater.stop();
  }
}
