/**
 * A fleet whose programs are of two releases: which operator and which `fleetctl` it has, a test says; each device has
 * a container engine in memory.
 *
 * @module
 */
import type { BuiltScript } from "../../build/script_form.ts";
import { keptScript } from "../../testing/builds/kept_script.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import type { AgentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import { serveEngine } from "../../testing/fakes/engine_socket.ts";
import { FakeEngine } from "../../testing/fakes/fake_engine.ts";
import { untilReported } from "../../testing/agent/reported_deployments.ts";
import { type AgentBuild, buildAgent } from "../../testing/builds/agent_builds.ts";
import { Fleet, type FleetOptions } from "../../testing/fleet/fleet.ts";
import type { DeviceSetup } from "../../testing/fleet/fleet_device.ts";
import { FleetOperator } from "../../testing/operator/fleet_operator.ts";
import { succeeds } from "../../testing/fleetctl/run_command.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { waitUntil } from "../../testing/wait_until.ts";

/** The container of the fleet's deployment. */
export const IMAGE = "localhost/app:1";

/** Whose programs the fleet has. Default today's */
export interface MixedFleetOptions {
  /** The devices, with what is different about each. */
  readonly devices: Readonly<Record<string, Partial<DeviceSetup>>>;
  readonly operator?: BuiltScript;
  readonly accounts?: FleetOptions["accounts"];
  readonly fleetctl?: BuiltScript;
}

/** A document as `fleetctl apply` takes it. */
export type Manifest = Readonly<Record<string, unknown>>;

/** Such a fleet. */
export class MixedFleet implements AsyncDisposable {
  readonly fleet: Fleet;
  readonly operator: FleetOperator;
  readonly fleetctl: FleetctlProgram;
  readonly engines: ReadonlyMap<string, FakeEngine>;
  readonly #hasOtherFleetctl: boolean;
  readonly #undo: AsyncDisposableStack;

  private constructor(
    parts: Pick<MixedFleet, "engines" | "fleet" | "fleetctl" | "operator">,
    hasOtherFleetctl: boolean,
    undo: AsyncDisposableStack,
  ) {
    this.fleet = parts.fleet;
    this.operator = parts.operator;
    this.fleetctl = parts.fleetctl;
    this.engines = parts.engines;
    this.#hasOtherFleetctl = hasOtherFleetctl;
    this.#undo = undo;
  }

  /** Starts everything; the operator makes the buckets. */
  static async start({ accounts, devices, fleetctl, operator }: MixedFleetOptions): Promise<MixedFleet> {
    await using undo = new AsyncDisposableStack();
    const sockets = await Deno.makeTempDir({ prefix: "engines-" });
    undo.defer(() => Deno.remove(sockets, { recursive: true }));
    const updater = [await keptScript("fleet-updater")];
    const engines = new Map<string, FakeEngine>();
    const changes: Record<string, Partial<DeviceSetup>> = {};
    for (const [id, change] of Object.entries(devices)) {
      const engine = new FakeEngine();
      engine.images.add(IMAGE);
      engines.set(id, engine);
      const podmanSocket = `${sockets}/${id}.sock`;
      const server = serveEngine(engine, podmanSocket);
      undo.defer(() => server.shutdown());
      changes[id] = { podmanSocket, updater, ...change };
    }
    const fleet = undo.use(
      await Fleet.start({
        deviceIds: [...engines.keys()],
        changes,
        makesBuckets: false,
        ...(accounts === undefined ? {} : { accounts }),
      }),
    );
    const login = operatorLogin(fleet);
    const parts = {
      fleet,
      engines,
      operator: undo.use(
        await FleetOperator.create({
          ...login,
          fleetSize: 10,
          program: operator?.path ?? await keptScript("fleet-operator"),
        }),
      ),
      fleetctl: await FleetctlProgram.create({
        ...login,
        program: fleetctl?.path ?? await keptScript("fleetctl"),
      }),
    };
    parts.operator.start();
    await until("the buckets", () => fleet.bus.bucket(BUCKETS.resources).catch(unlessTransient));
    await fleet.ready();
    return new MixedFleet(parts, fleetctl !== undefined, undo.move());
  }

  /** Runs `fleetctl`, which must succeed; today's runs in this process. @returns its standard output */
  async run(...args: string[]): Promise<string> {
    if (this.#hasOtherFleetctl) return await runWell(this.fleetctl, args);
    return await succeeds(["--config", this.fleetctl.configFile, ...args].join(" "));
  }

  /** Applies documents. */
  async apply(...documents: Manifest[]): Promise<string> {
    const file = await Deno.makeTempFile({ dir: this.fleet.directory, suffix: ".yaml" });
    // JSON is YAML.
    await Deno.writeTextFile(file, documents.map((document) => JSON.stringify(document)).join("\n---\n"));
    return await this.run("apply", "--yes", "-f", file);
  }

  /**
   * Puts all devices into the group `edge`, and runs the deployment `web` on them.
   *
   * @param generation How many times it has been changed with this one; the first one makes it
   */
  async place(generation = 1): Promise<void> {
    await this.apply(
      ...[...this.engines.keys()].map((name) => resource("Device", name, { groups: ["edge"] })),
      resource("FleetDeployment", "web", {
        allowedGroups: ["edge"],
        targetSelector: {},
        podmanV0: { containers: [{ name: "app", image: IMAGE, env: { GENERATION: `${generation}` } }] },
      }),
    );
    for (const id of this.engines.keys()) await untilReported(this.fleet.bus, [`web ${generation} ready`], id);
  }

  /** Builds an agent and makes it the release `agent` of all devices. */
  async release(build: AgentBuild): Promise<void> {
    const directory = await Deno.makeTempDir({ dir: this.fleet.directory, prefix: "build-" });
    await this.releaseProgram(build.version, await buildAgent(directory, build));
  }

  /** Makes an agent that is built already the release `agent` of all devices. */
  async releaseProgram(
    version: string,
    { path, sha256, sizeBytes }: BuiltScript,
    settings: Manifest = {},
  ): Promise<void> {
    const url = await this.fleet.publishFile(path);
    await this.apply(resource("AgentRelease", "agent", {
      version,
      artifacts: [{ arch: Deno.build.arch, form: "script", url, sha256, maxBytes: sizeBytes }],
      allowedGroups: ["edge"],
      targetSelector: {},
      soakSeconds: 1,
      ...settings,
    }));
  }

  /** Waits until every device has ended its attempt for a version. @returns `phase reason` of each */
  async ends(version: string): Promise<string[]> {
    const isEnd = ({ phase, targetVersion }: AgentUpgradeStatus) =>
      targetVersion === version && ["complete", "failed", "rollback-failed"].includes(phase);
    const statuses = await Promise.all(
      [...this.engines.keys()].map((id) => this.fleet.waitForStatus(id, `${version} to end`, isEnd)),
    );
    return statuses.map(({ phase, reason = "" }) => `${phase} ${reason}`.trim());
  }

  /** The versions that the devices' links select. */
  async versions(): Promise<string[]> {
    return await Promise.all(this.fleet.devices.map((device) => device.selectedVersion()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#undo.disposeAsync();
  }
}

/** Waits for what another program does; a busy machine gives it its time. */
export function until<T>(what: string, condition: () => T | Promise<T>): Promise<Exclude<T, false | null | undefined>> {
  return waitUntil(what, condition, 60_000);
}

/** Like {@link until}, for a condition that runs `fleetctl`: each look opens a connection and reads whole buckets. */
export async function untilShown(what: string, condition: () => Promise<boolean>): Promise<void> {
  await waitUntil(what, condition, 60_000, 500);
}

function unlessTransient(error: unknown): null {
  if (isFleetError(error) && error.retry === "transient") return null;
  throw error;
}

/** How a program with the operator's rights logs in. */
export function operatorLogin({ directory, operatorPassword, server }: Fleet) {
  return { directory, servers: [server.url], user: "operator", password: operatorPassword };
}

/** Runs a `fleetctl`, which must succeed. @returns its standard output */
export async function runWell(program: FleetctlProgram, args: readonly string[]): Promise<string> {
  const { code, err, out } = await program.run(args);
  if (code !== 0) throw new Error(`fleetctl ${args.join(" ")} ended with ${code}: ${err}`);
  return out;
}

/** A document for `fleetctl apply`. */
export function resource(
  kind: string,
  name: string,
  spec: Manifest,
  labels: Readonly<Record<string, string>> = {},
): Manifest {
  return { apiVersion: API_VERSION, kind, metadata: { name, labels }, spec };
}
