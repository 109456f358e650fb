/**
 * The fleet of the demo: broker, artifact host, operator, devices, and `fleetctl` with its configuration.
 *
 * @module
 */
import { bundleProgram } from "../../build/bundle.ts";
import { PROGRAMS } from "../../build/programs.ts";
import { type AgentUpgradeAttempt, agentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { ARCHITECTURES } from "../../contracts/core/formats.ts";
import { ATTEMPT_MAX_BYTES } from "../../contracts/core/limits.ts";
import { openStore } from "../../fleet/access/open_store.ts";
import type { ResourceStore } from "../../fleet/ports/resource_store.ts";
import { type AgentBuild, buildAgent } from "../../testing/builds/agent_builds.ts";
import { FAST_AGENT, FAST_UPDATER, Fleet } from "../../testing/fleet/fleet.ts";
import { FleetOperator } from "../../testing/operator/fleet_operator.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { ApiServer } from "../../testing/servers/kubernetes/api_server.ts";
import {
  adminLogin,
  installCrds,
  type NamespaceLogin,
  operatorLogin,
} from "../../testing/servers/kubernetes/fleet_namespace.ts";
import { isRebooting, SIMULATED_UPDATER, SimulatedMachines } from "../simulation/simulated_machines.ts";
import { type DemoAuth, startDemoAuth } from "./demo_auth.ts";
import { devicesManifest, releaseManifest, type ReleaseText } from "./manifests.ts";
import { killOwnProcesses } from "./own_processes.ts";

/** The devices. */
export const DEVICE_IDS: readonly string[] = ["device-1", "device-2", "device-3", "device-4", "device-5"];
/** The group that authorizes them. */
export const GROUP = "demo";
/** A candidate that never says READY is given up after this, in ms; the product waits four minutes. */
export const START_TIMEOUT_MS = 10_000;
/** A new container counts as started after this, in ms; the product waits five seconds. */
const CONTAINER_PROVEN_MS = 500;

/** What kind of fleet to start. */
export interface DemoFleetOptions {
  readonly auth: boolean;
  readonly kubernetes: boolean;
  /** The version of the agent that the devices begin with. */
  readonly agentVersion: string;
}

/** A release whose artifact stands on the artifact host and whose document stands in {@link DemoFleet.manifests}. */
export interface PublishedRelease {
  readonly file: string;
  readonly text: string;
  readonly artifactBytes: number;
}

/** What a release is made of; what it says of its artifact may be wrong on purpose. */
export interface ReleasePlan {
  readonly name: string;
  readonly build: AgentBuild;
  /** Version that the release names. Default the build's */
  readonly claims?: string;
  /** Default the right one. */
  readonly sha256?: string;
  /** Bytes that the release allows beside those that the artifact has. Default 0 */
  readonly maxBytesChange?: number;
  readonly deviceId?: string;
  readonly priority?: number;
}

/** The API server of `--kubernetes`, and the administrator's login. */
interface DemoCluster extends NamespaceLogin {
  readonly server: ApiServer;
  readonly operator: NamespaceLogin;
}

async function startCluster(directory: string, undo: AsyncDisposableStack): Promise<DemoCluster> {
  const server = undo.adopt(await ApiServer.start(directory), (server) => server.stop());
  await installCrds(server);
  const admin = await adminLogin(server, "harmony-fleet");
  return { ...admin, server, operator: await operatorLogin(server, admin.access.namespace) };
}

/** A running fleet. */
export class DemoFleet {
  readonly fleet: Fleet;
  readonly operator: FleetOperator;
  readonly fleetctl: FleetctlProgram;
  /** Null without `--auth`. */
  readonly auth: DemoAuth | null;
  /** Directory of the documents; commands run in it. */
  readonly manifests: string;
  readonly cluster: DemoCluster | undefined;
  readonly machines: SimulatedMachines;
  readonly store: ResourceStore;

  private constructor(
    parts: Pick<DemoFleet, "fleet" | "machines" | "operator" | "fleetctl" | "store" | "auth" | "cluster">,
  ) {
    this.auth = parts.auth;
    this.cluster = parts.cluster;
    this.fleet = parts.fleet;
    this.machines = parts.machines;
    this.operator = parts.operator;
    this.fleetctl = parts.fleetctl;
    this.manifests = `${parts.fleet.directory}/manifests`;
    this.store = parts.store;
  }

  /**
   * Builds the programs and starts everything. A start that fails stops what it has started.
   *
   * @param directory Where everything goes
   * @param signal Ends a start that is under way
   * @param onStep Told what is done
   */
  static async start(
    directory: string,
    signal: AbortSignal,
    onStep: (what: string) => void,
    { auth: withAuth, kubernetes, agentVersion }: DemoFleetOptions,
  ): Promise<DemoFleet> {
    onStep("building the programs");
    const programs = [...Object.values(PROGRAMS), SIMULATED_UPDATER];
    await Promise.all(programs.map(({ name, entryPoint }) => bundleProgram({ name, entryPoint })));
    signal.throwIfAborted();
    await using undo = new AsyncDisposableStack();
    if (kubernetes) onStep("starting etcd and the Kubernetes API server");
    const cluster = kubernetes ? await startCluster(directory, undo) : undefined;
    onStep("starting nats-server, the artifact host and five devices");
    const auth = withAuth ? await startDemoAuth(directory, DEVICE_IDS) : null;
    undo.use(auth?.plane);
    const updaterBounds = { ...FAST_UPDATER, startTimeoutMs: START_TIMEOUT_MS };
    const machines = undo.use(await SimulatedMachines.start(directory, DEVICE_IDS));
    const changes = Object.fromEntries(DEVICE_IDS.map((id) => [id, { ...machines.setupOf(id), ...auth?.changes[id] }]));
    const fleet = undo.use(
      await Fleet.start({
        deviceIds: DEVICE_IDS,
        baseline: agentVersion,
        agentBounds: { ...FAST_AGENT, containerProvenMs: CONTAINER_PROVEN_MS },
        updaterBounds,
        directory,
        signal,
        changes,
        ...(auth && { broker: auth.broker }),
      }),
    );
    machines.attach(fleet.devices);
    const { server: { url }, operatorPassword: password } = fleet;
    const login = { directory, servers: [url], user: "operator", password };
    const operator = undo.use(
      await FleetOperator.create({
        ...login,
        ...auth?.operatorLogin,
        fleetSize: DEVICE_IDS.length,
        kubeconfig: cluster?.operator.kubeconfig,
      }),
    );
    operator.start();
    const fleetctl = await FleetctlProgram.create({ ...login, ...auth?.adminLogin, kubeconfig: cluster?.kubeconfig });
    const store = await openStore({ bus: fleet.bus, cluster: cluster?.access });
    const world = new DemoFleet({ fleet, machines, operator, fleetctl, store, auth, cluster });
    await Deno.mkdir(world.manifests);
    await Deno.writeTextFile(`${world.manifests}/devices.yaml`, devicesManifest(DEVICE_IDS, GROUP));
    signal.throwIfAborted();
    undo.move();
    return world;
  }

  /** Directory of everything. */
  get directory(): string {
    return this.fleet.directory;
  }

  /** Builds an agent, puts it on the artifact host, and writes the document of its release. */
  async publish(plan: ReleasePlan): Promise<PublishedRelease> {
    const { name, build, claims = build.version, sha256, maxBytesChange = 0, deviceId, priority } = plan;
    const artifact = await this.fleet.publish(build);
    const release: ReleaseText = {
      name,
      version: claims,
      url: artifact.url,
      sha256: sha256 ?? artifact.sha256,
      maxBytes: artifact.sizeBytes + maxBytesChange,
      group: GROUP,
      deviceId,
      priority,
    };
    const file = `${name}.yaml`;
    const text = releaseManifest(release, Deno.build.arch);
    await Deno.writeTextFile(`${this.manifests}/${file}`, text);
    return { file, text, artifactBytes: artifact.sizeBytes };
  }

  /** Writes what `fleetctl release create` reads of a release folder to `releases/VERSION`, and serves it as `/VERSION`. */
  async serveReleaseFolder(build: AgentBuild): Promise<void> {
    const { version } = build;
    const folder = `${this.manifests}/releases/${version}`;
    const path = "bin/script/fleet-agent";
    await Deno.mkdir(`${folder}/bin/script`, { recursive: true });
    const { path: built, sha256, sizeBytes } = await buildAgent(folder, build);
    await Deno.rename(built, `${folder}/${path}`);
    const agent = { program: "fleet-agent", form: "script", architectures: ARCHITECTURES, path, sizeBytes, sha256 };
    await Deno.writeTextFile(`${folder}/release.json`, JSON.stringify({ schema: 1, version, artifacts: [agent] }));
    this.fleet.host.answer(`/${version}/${path}`, { kind: "file", bytes: await Deno.readFile(`${folder}/${path}`) });
  }

  /** The resources of the devices, in order of name. */
  async devices(): Promise<Device[]> {
    return await this.store.list("Device");
  }

  /** The resource of a device, or null. */
  async device(id: string): Promise<Device | null> {
    return await this.store.get("Device", id);
  }

  /** The attempt that the operator has written for a device, or null. */
  async intent(id: string): Promise<AgentUpgradeAttempt | null> {
    const entry = await (await this.fleet.bus.bucket(BUCKETS.upgradeIntent)).get(deviceKey(id));
    return entry === null ? null : decodeBytes(agentUpgradeAttempt, entry.value, ATTEMPT_MAX_BYTES);
  }

  /** A program that has ended although it should run, with its log; null while all run. */
  get ended(): { readonly program: string; readonly logFile: string } | null {
    if (this.operator.child?.hasEnded) return { program: "fleet-operator", logFile: this.operator.logFile };
    if (this.auth?.callout.hasEnded) return { program: "the auth callout", logFile: this.auth.calloutLog };
    const device = this.fleet.devices.find((device) => device.updater?.hasEnded && !isRebooting(device));
    return device === undefined ? null : { program: `fleet-updater of ${device.id}`, logFile: device.updaterLog };
  }

  /** Stops everything; what does not stop is killed. The directory stays. */
  async close(): Promise<void> {
    try {
      await this.machines[Symbol.asyncDispose]();
      await Promise.all([this.operator.stop(), this.fleet.close()]);
      await this.auth?.plane[Symbol.asyncDispose]();
      this.store.close?.();
      await this.cluster?.server.stop();
    } finally {
      await killOwnProcesses(this.directory);
    }
  }
}
