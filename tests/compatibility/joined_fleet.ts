/**
 * A control plane with join tokens and real agents, all in one folder. `record_joined_fleet.ts` brings it to the middle
 * of its rollouts with a release's programs, and tests go on from that record with the programs that they choose.
 *
 * @module
 */
import { dirname } from "node:path";
import type { ContainerSpec, EngineContainer } from "../../agent/podman/port.ts";
import { BUCKET_SPECS, BUCKETS, deploymentStatusKey } from "../../contracts/buckets.ts";
import type { DeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { joinFile } from "../../contracts/membership/joining.ts";
import { managedPaths } from "../../contracts/core/managed_paths.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { reportedDeployments } from "../../testing/agent/reported_deployments.ts";
import { ownCache } from "../../testing/builds/own_cache.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { type Child, startChild } from "../../testing/child_process.ts";
import { serveEngine } from "../../testing/fakes/engine_socket.ts";
import { FakeEngine } from "../../testing/fakes/fake_engine.ts";
import { FakeUpdater } from "../../testing/fakes/fake_updater.ts";
import { FAST_AGENT } from "../../testing/fleet/fleet.ts";
import { asAdmin, succeeds } from "../../testing/fleetctl/run_command.ts";
import { freePort } from "../../testing/free_port.ts";
import { startNatsServer } from "../../testing/servers/nats/nats_server.ts";
import { openTestBus, type TestBus } from "../../testing/servers/nats/test_bus.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import type { StoredRelease } from "./stored_release.ts";

/** Every engine has them, so that nothing is pulled. */
export const IMAGES = { local: "localhost/app:1", private: "registry.example/app:1" } as const;

/** What stands in a record for the folder and the server's port. */
export const RECORDED = { base: "/recorded", port: 4222 } as const;

export const FLEET_SIZE = 30;

/** A folder's files by their paths. */
export type RecordedFiles = Readonly<Record<string, string>>;

/** A device with a real agent. */
export interface RecordedMachine {
  readonly files: RecordedFiles;
  readonly secrets: readonly string[];
  readonly containers: readonly { readonly container: EngineContainer; readonly spec: ContainerSpec }[];
}

export class JoinedFleet implements AsyncDisposable {
  readonly base: string;
  /** The control plane's folder. */
  readonly dir: string;
  readonly port = freePort();
  readonly #engines = new Map<string, FakeEngine>();
  readonly #undo = new AsyncDisposableStack();
  #bus: TestBus | undefined;

  private constructor(folder: AsyncDisposable & { readonly dir: string }) {
    this.base = this.#undo.use(folder).dir;
    this.dir = `${this.base}/control`;
  }

  /** Nothing runs yet, and the folder is empty. */
  static async create(): Promise<JoinedFleet> {
    return new JoinedFleet(await tempFolder());
  }

  /** The administrator's connection. */
  get bus(): TestBus {
    if (this.#bus === undefined) throw new Error("Cannot use the bus: the server has not been started");
    return this.#bus;
  }

  async store(): Promise<EmbeddedStore> {
    return new EmbeddedStore(await this.bus.bucket(BUCKETS.resources));
  }

  /** Runs today's `fleetctl` as the administrator. */
  run(line: string): Promise<string> {
    return succeeds(`${asAdmin(this)} ${line}`);
  }

  async startServer(): Promise<void> {
    const config = "include nats-1/nats.conf";
    const server = await startNatsServer({ directory: this.dir, jetStream: false, config });
    this.#undo.defer(() => server.stop());
    const password = { file: `${this.dir}/admins/admin/password` };
    const bus = await openTestBus({ url: `tls://127.0.0.1:${this.port}` }, {
      tls: { caFile: `${this.dir}/ca.pem` },
      auth: { kind: "password", user: "admin@admins", password },
    });
    this.#bus = this.#undo.adopt(bus, () => bus.close());
  }

  /** Starts the operator and the auth callout. @returns what stops both */
  async startControlPlane(program: string): Promise<() => Promise<unknown>> {
    const start = (...args: string[]) =>
      this.#undo.use(startChild({ command: [program, ...args], env: ownCache("fleet-operator") }));
    const operator = start("--config", `${this.dir}/operator/operator.json`);
    const callout = start("auth-callout", "--config", `${this.dir}/callout/callout.json`);
    await callout.printed(/auth callout started/);
    return () => Promise.all([operator.stop(), callout.stop()]);
  }

  rootOf(machine: string): string {
    return `${this.base}/${machine}`;
  }

  engineOf(machine: string): FakeEngine {
    const known = this.#engines.get(machine);
    if (known !== undefined) return known;
    const engine = new FakeEngine();
    for (const image of Object.values(IMAGES)) engine.images.add(image);
    const server = serveEngine(engine, this.#socketOf(machine));
    this.#undo.defer(() => server.shutdown());
    this.#engines.set(machine, engine);
    return engine;
  }

  /** Sets a machine up as `install.sh --join` does. */
  async install(machine: string, joinText: string): Promise<void> {
    const { ca = "", fleetId, servers, token } = joinFile(JSON.parse(joinText), "");
    const root = this.rootOf(machine);
    const paths = managedPaths(root);
    const caFile = `${dirname(paths.agentConfig)}/ca.pem`;
    const config = {
      join: { fleetId },
      root,
      nats: { servers, caFile },
      podman: { enabled: true, socket: this.#socketOf(machine) },
      bounds: { ...FAST_AGENT, containerProvenMs: 100 },
    };
    await writePrivate(caFile, ca);
    await writePrivate(paths.agentConfig, JSON.stringify(config));
    await writePrivate(`${paths.agentStateDirectory}/join-token`, `${token}\n`);
  }

  /** The machine's updater is a fake that has never had anything to do. */
  startAgent(machine: string, program: string): Child {
    const paths = managedPaths(this.rootOf(machine));
    Deno.mkdirSync(paths.runDirectory, { recursive: true });
    this.#undo.adopt(new FakeUpdater(paths.updaterSocket), (updater) => updater.stop()).start();
    this.engineOf(machine);
    const command = [program, "--config", paths.agentConfig];
    return this.#undo.use(startChild({ command, env: ownCache("fleet-agent") }));
  }

  /** Lets a scripted device end the change of a deployment, if it is at one. */
  async endPending(deviceId: string, name: string, outcome: Partial<DeploymentStatus>): Promise<void> {
    const report = (await reportedDeployments(this.bus, deviceId)).find((one) => one.name === name);
    if (report?.phase !== "pending") return;
    const now = new Date().toISOString();
    const ended = { ...report, ...outcome, since: now, updatedAt: now };
    const statuses = await this.bus.bucket(BUCKETS.deploymentStatus);
    await statuses.put(deploymentStatusKey(deviceId, report.deploymentId), bytesOf(ended));
  }

  /** A recorded file, for this folder and this server. The server's earlier name leads nowhere. */
  async recorded(stored: StoredRelease, file: string): Promise<string> {
    return this.#relocated(await Deno.readTextFile(stored.path(file)));
  }

  /** Puts the recorded folder back, renews it with today's `fleetctl` as an upgrade does, and fills the server. */
  async restoreServer(stored: StoredRelease): Promise<void> {
    await writeFiles(this.dir, JSON.parse(await this.recorded(stored, "control-plane.json")));
    await succeeds(`nats init --dir ${this.dir}`);
    await this.startServer();
    await this.bus.ensureBuckets(BUCKET_SPECS, FLEET_SIZE, 1);
    await stored.putInto(this.bus, (text) => this.#relocated(text));
  }

  /** Puts a recorded machine back, with its containers running. */
  async restoreMachine(stored: StoredRelease, machine: string): Promise<FakeEngine> {
    const { containers, files, secrets }: RecordedMachine = JSON.parse(await this.recorded(stored, `${machine}.json`));
    await writeFiles(this.rootOf(machine), files);
    const engine = this.engineOf(machine);
    for (const name of secrets) engine.secrets.add(name);
    for (const { container, spec } of containers) engine.restore(container, spec);
    return engine;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#undo.disposeAsync();
  }

  #socketOf(machine: string): string {
    return `${this.base}/${machine}.sock`;
  }

  #relocated(text: string): string {
    return text
      .replaceAll(RECORDED.base, this.base)
      .replaceAll(`localhost:${RECORDED.port}`, "localhost:1")
      .replaceAll(portPattern(RECORDED.port), `${this.port}`);
  }
}

/** Finds a port in an address or a setting, and not the same digits in a key or a time. */
export function portPattern(port: number): RegExp {
  return new RegExp(`(?<=127\\.0\\.0\\.1:|localhost:|port\\\\?": ?)${port}\\b`, "g");
}

async function writeFiles(folder: string, files: RecordedFiles): Promise<void> {
  for (const [path, text] of Object.entries(files)) await writePrivate(`${folder}/${path}`, text);
}

async function writePrivate(path: string, text: string): Promise<void> {
  await Deno.mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await Deno.writeTextFile(path, text, { mode: 0o600 });
}
