/**
 * A whole fleet on this machine: a real nats-server with the accounts of a fleet, an HTTPS host for artifacts, and
 * devices with the real updater and agent as processes. The operator is started where a test asks for it.
 *
 * @module
 */
import {
  type AgentUpgradeAttempt,
  type AgentUpgradeStatus,
  agentUpgradeStatus,
} from "../../contracts/releases/agent_upgrade.ts";
import { BUCKET_SPECS, BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import { buildScript, type BuiltScript } from "../../build/script_form.ts";
import { type NatsServer, startNatsServer } from "../servers/nats/nats_server.ts";
import { fleetAccountsConfig } from "../servers/nats/server_config.ts";
import { openTestBus, STEADY_WATCH, type TestBus } from "../servers/nats/test_bus.ts";
import { numberedTempDir } from "../temp_files.ts";
import { waitUntil } from "../wait_until.ts";
import { type ArtifactHost, startArtifactHost } from "../servers/https/artifact_host.ts";
import { createTestAuthority } from "../servers/https/test_authority.ts";
import { type AgentBuild, buildAgent } from "../builds/agent_builds.ts";
import { type DeviceSetup, FleetDevice } from "./fleet_device.ts";

/** Times of the agents: the product's own, lowered so that a test need not wait for them. */
export const FAST_AGENT = {
  heartbeatIntervalMs: 1_000,
  natsReconnectMinMs: 50,
  natsReconnectMaxMs: 500,
  startupRetryMs: 100,
  updaterPollActiveMs: 100,
  updaterPollIdleMs: 1_000,
  intentRecheckMs: 300,
} as const;

/** Times of the updaters, lowered likewise. A good agent stays within the timeouts even on a busy machine. */
export const FAST_UPDATER = {
  startTimeoutMs: 40_000,
  stopTimeoutMs: 20_000,
  restartDelayMs: 200,
  rollbackRetryMinMs: 100,
  rollbackRetryMaxMs: 500,
} as const;

/** What a fleet is made of. */
export interface FleetOptions {
  readonly deviceIds: readonly string[];
  /** Devices that are set up elsewhere, such as in the lab: they have accounts, and nothing else here. */
  readonly foreignDeviceIds?: readonly string[];
  /** Devices that are set up, but stay off until the test starts them. */
  readonly unstartedIds?: readonly string[];
  /** Version of the agent that the devices begin with. Default `1.0.0` */
  readonly baseline?: string;
  /** JavaScript in front of that agent. */
  readonly prelude?: string;
  readonly agentBounds?: Readonly<Record<string, number>>;
  readonly updaterBounds?: Readonly<Record<string, number>>;
  /** What is different about a device, by its id: other programs, for example. */
  readonly changes?: Readonly<Record<string, Partial<DeviceSetup>>>;
  /** False where an operator makes the buckets. Default true */
  readonly makesBuckets?: boolean;
  /** What writes the server's accounts, and with them what a device may do. Default today's */
  readonly accounts?: typeof fleetAccountsConfig;
  /** A running server and an administrator's connection, which the fleet takes over. Devices need a `login` for it. */
  readonly broker?: { readonly server: NatsServer; readonly bus: TestBus };
  /** Starts another version of the server. Default {@link startNatsServer} */
  readonly startServer?: typeof startNatsServer;
  /** Under which devices that are set up elsewhere reach this machine's `127.0.0.1`. Default the same */
  readonly address?: string;
  /** Default a temporary one, which {@link Fleet.close} removes. Short: Unix socket paths are. */
  readonly directory?: string;
  /** Ends a start that is under way: what was started is stopped again, and its reason is thrown. */
  readonly signal?: AbortSignal;
}

/** A running fleet. */
export class Fleet implements AsyncDisposable {
  readonly directory: string;
  readonly server: NatsServer;
  readonly host: ArtifactHost;
  readonly devices: readonly FleetDevice[];
  /** Connection with the operator's rights. */
  readonly bus: TestBus;
  readonly operatorPassword: string;
  readonly artifactCaFile: string;
  /** Passwords of all devices by id. */
  readonly passwords: ReadonlyMap<string, string>;
  /** What the server is told of the fleet's accounts. */
  readonly accountsConfig: string;
  readonly #keep: boolean;

  private constructor(parts: {
    readonly directory: string;
    readonly server: NatsServer;
    readonly host: ArtifactHost;
    readonly devices: readonly FleetDevice[];
    readonly bus: TestBus;
    readonly operatorPassword: string;
    readonly artifactCaFile: string;
    readonly passwords: ReadonlyMap<string, string>;
    readonly accountsConfig: string;
    readonly keep: boolean;
  }) {
    this.directory = parts.directory;
    this.server = parts.server;
    this.host = parts.host;
    this.devices = parts.devices;
    this.bus = parts.bus;
    this.operatorPassword = parts.operatorPassword;
    this.artifactCaFile = parts.artifactCaFile;
    this.passwords = parts.passwords;
    this.accountsConfig = parts.accountsConfig;
    this.#keep = parts.keep;
  }

  /**
   * Sets a fleet up and starts its devices. A start that fails leaves nothing behind but a directory that was given.
   *
   * @param options What it is made of
   */
  static async start(options: FleetOptions): Promise<Fleet> {
    const directory = options.directory ?? await numberedTempDir("test-fleet");
    const keep = options.directory !== undefined;
    const { address, startServer = startNatsServer } = options;
    await using undo = new AsyncDisposableStack();
    undo.defer(() => keep ? Promise.resolve() : Deno.remove(directory, { recursive: true }));
    const operatorPassword = crypto.randomUUID();
    const ids = [...options.deviceIds, ...options.foreignDeviceIds ?? []];
    const passwords = new Map(ids.map((id) => [id, crypto.randomUUID() as string]));
    const accountsConfig = (options.accounts ?? fleetAccountsConfig)({
      programs: [{ user: "operator", password: operatorPassword }],
      devices: Array.from(passwords, ([deviceId, password]) => ({ deviceId, password })),
    });
    const server = options.broker?.server ??
      await startServer({ directory: `${directory}/nats`, config: accountsConfig });
    undo.defer(() => server.stop());
    options.signal?.throwIfAborted();
    const bus = options.broker?.bus ?? await openTestBus(server, {
      auth: { kind: "password", user: "operator", password: { value: operatorPassword } },
      bounds: STEADY_WATCH,
    });
    undo.defer(() => bus.close());
    if (options.makesBuckets !== false) await bus.ensureBuckets(BUCKET_SPECS, ids.length, 1);
    const authority = await createTestAuthority();
    const artifactCaFile = `${directory}/artifact-ca.pem`;
    await Deno.writeTextFile(artifactCaFile, authority.caCert);
    const host = startArtifactHost({
      certificate: await authority.issue(address === undefined ? {} : { names: [address, "127.0.0.1"] }),
      ...(address === undefined ? {} : { urlHost: address }),
    });
    undo.defer(() => host.close());
    const devices = await setUpDevices(options, { directory, servers: [server.url], passwords, artifactCaFile });
    options.signal?.throwIfAborted();
    for (const device of devices) if (!options.unstartedIds?.includes(device.id)) device.startUpdater();
    undo.move();
    return new Fleet({
      directory,
      server,
      host,
      devices,
      bus,
      operatorPassword,
      artifactCaFile,
      passwords,
      accountsConfig,
      keep,
    });
  }

  /** A device by its id. */
  device(id: string): FleetDevice {
    const found = this.devices.find((device) => device.id === id);
    if (found === undefined) throw new RangeError(`no device ${id}`);
    return found;
  }

  /** Waits until every device's agent has said that it is ready. */
  async ready(timeoutMs = 60_000): Promise<void> {
    const bucket = await this.bus.bucket(BUCKETS.deviceInfo);
    for (const { id } of this.devices) {
      await waitUntil(`${id}: the agent to be ready`, async () => {
        const entry = await bucket.get(deviceKey(id));
        return entry !== null && new TextDecoder().decode(entry.value).includes('"step":"ready"');
      }, timeoutMs);
    }
  }

  /**
   * Builds an agent and puts it on the artifact host.
   *
   * @param build Version and defect
   */
  async publish(build: AgentBuild): Promise<BuiltScript & { readonly url: string }> {
    const directory = await Deno.makeTempDir({ dir: this.directory, prefix: "build-" });
    const built = await buildAgent(directory, build);
    return { ...built, url: await this.publishFile(built.path) };
  }

  /** Puts a file on the artifact host. @returns its URL */
  async publishFile(path: string): Promise<string> {
    const name = `/${crypto.randomUUID()}/${path.slice(path.lastIndexOf("/") + 1)}`;
    return this.host.answer(name, { kind: "file", bytes: await Deno.readFile(path) });
  }

  /**
   * An attempt for a device.
   *
   * @param deviceId The device
   * @param targetVersion The version that it claims
   * @param artifact The bytes
   * @param overrides Members that differ
   */
  attempt(
    deviceId: string,
    targetVersion: string,
    artifact: { readonly url: string; readonly sha256: string; readonly sizeBytes: number },
    overrides: Partial<AgentUpgradeAttempt> = {},
  ): AgentUpgradeAttempt {
    return {
      schema: 1,
      attemptId: crypto.randomUUID(),
      deviceId,
      targetVersion,
      arch: Deno.build.arch,
      artifact: { url: artifact.url, sha256: artifact.sha256, maxBytes: artifact.sizeBytes },
      ...overrides,
    };
  }

  /** Writes an intent, as an operator would. @returns the revision */
  async send(attempt: Record<string, unknown> & { readonly deviceId: string }): Promise<number> {
    const bucket = await this.bus.bucket(BUCKETS.upgradeIntent);
    return await bucket.put(deviceKey(attempt.deviceId), new TextEncoder().encode(JSON.stringify(attempt)));
  }

  /** The status that a device has published; null while there is none, or no connection. */
  async status(deviceId: string): Promise<AgentUpgradeStatus | null> {
    try {
      const entry = await (await this.bus.bucket(BUCKETS.upgradeStatus)).get(deviceKey(deviceId));
      return entry === null ? null : decodeBytes(agentUpgradeStatus, entry.value, STATUS_MAX_BYTES);
    } catch (error) {
      if (isFleetError(error) && error.retry === "transient") return null;
      throw error;
    }
  }

  /** Waits until a device has published a status that matches. */
  waitForStatus(
    deviceId: string,
    what: string,
    matches: (status: AgentUpgradeStatus) => boolean,
    timeoutMs = 60_000,
    intervalMs?: number,
  ): Promise<AgentUpgradeStatus> {
    return waitUntil(
      `${deviceId}: ${what}`,
      async () => {
        const status = await this.status(deviceId);
        return status !== null && matches(status) ? status : null;
      },
      timeoutMs,
      intervalMs,
    );
  }

  /** Stops everything; removes what it made unless the directory was given. */
  async close(): Promise<void> {
    await Promise.all(this.devices.map((device) => device.stop()));
    await this.bus.close();
    await this.server.stop();
    await this.host.close();
    if (!this.#keep) await Deno.remove(this.directory, { recursive: true });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

async function setUpDevices(
  options: FleetOptions,
  parts: {
    readonly directory: string;
    readonly servers: readonly string[];
    readonly passwords: ReadonlyMap<string, string>;
    readonly artifactCaFile: string;
  },
): Promise<FleetDevice[]> {
  const { directory, servers, passwords, artifactCaFile } = parts;
  const baseline = options.baseline ?? "1.0.0";
  const agent = await buildAgent(directory, { version: baseline, prelude: options.prelude ?? "" });
  const updater = await buildScript({
    program: "fleet-updater",
    version: baseline,
    outPath: `${directory}/fleet-updater`,
  });
  const devices: FleetDevice[] = [];
  for (const [index, id] of options.deviceIds.entries()) {
    // Short names: a Unix socket's path has at most 107 bytes.
    const root = `${directory}/d${index + 1}`;
    await Deno.mkdir(root);
    devices.push(
      await FleetDevice.create({
        id,
        root,
        servers,
        password: passwords.get(id) ?? "",
        agent: { version: baseline, path: agent.path },
        updater: [updater.path],
        artifactCaFile,
        agentBounds: options.agentBounds ?? FAST_AGENT,
        updaterBounds: options.updaterBounds ?? FAST_UPDATER,
        ...options.changes?.[id],
      }),
    );
  }
  return devices;
}
