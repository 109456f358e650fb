/**
 * The lab's real stack: nginx, an API, PostgreSQL and Mosquitto, deployed from `compose.yaml` and a real registry.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { type PushedImage, RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP } from "../lab_operator.ts";
import { trustRegistry } from "../lab_podman.ts";
import { buildStackImage, type Service } from "./stack_images.ts";

/** The name of the deployment. */
export const STACK_NAME = "shop";
/** The port on which a device publishes nginx. */
export const STACK_PORT = 8080;
/** The programs of this machine that a scenario needs for the stack. */
export const STACK_TOOLS: readonly string[] = ["curl", "docker-registry", "mmdebstrap"];

const COMPOSE_FILE = fileURLToPath(new URL("compose.yaml", import.meta.url));
const ONLY_SERVERS_FILE = fileURLToPath(new URL("only_servers.yaml", import.meta.url));

/** What a release of the stack consists of. */
interface StackRelease {
  /** Any tag. The version `broken` exits at its start. Default `1` */
  readonly api?: string;
  /** Any tag. Default `1` */
  readonly db?: string;
  /** Whether to leave out nginx and the API. Default no */
  readonly onlyServers?: boolean;
}

/** The stack's registry, and what a team does to release the stack. */
export class RealStack implements AsyncDisposable {
  readonly #manifestFile: string;
  readonly #pushed = new Map<string, PushedImage>();

  private constructor(readonly registry: RealRegistry, directory: string) {
    this.#manifestFile = `${directory}/${STACK_NAME}.yaml`;
  }

  /** Starts the registry, and gives the lab's device its login. Any other device needs `trustRegistry()`. */
  static async start({ device, fleet: { directory }, kind }: LabFleet): Promise<RealStack> {
    await using undo = new AsyncDisposableStack();
    const registry = undo.use(await RealRegistry.start(`${directory}/stack-registry`, kind.hostAddress));
    await trustRegistry(device, registry);
    undo.move();
    return new RealStack(registry, directory);
  }

  /** Builds and pushes a version of a service's image, unless the registry has it already. */
  async push(service: Service, version: string): Promise<PushedImage> {
    const name = `${STACK_NAME}/${service}:${version}`;
    const known = this.#pushed.get(name);
    if (known !== undefined) return known;
    const { config, layers } = await buildStackImage(service, version);
    const image = await this.registry.push(name, layers, { config });
    this.#pushed.set(name, image);
    return image;
  }

  /** Pushes the images of a release, converts the Compose file, and applies the manifest to the lab's group. */
  async apply(fleetctl: Fleetctl, { api = "1", db = "1", onlyServers = false }: StackRelease = {}): Promise<void> {
    await this.push("db", db);
    await this.push("broker", "1");
    await this.push("api", api);
    await this.push("web", "1");
    const files = onlyServers ? [COMPOSE_FILE, ONLY_SERVERS_FILE] : [COMPOSE_FILE];
    const manifest = await fleetctl(
      ...["deployment", "from-compose", ...files, "--name", STACK_NAME, "--group", GROUP],
      ...["--env", `REGISTRY=${this.registry.host}`, "--env", `API_VERSION=${api}`, "--env", `DB_VERSION=${db}`],
    );
    await Deno.writeTextFile(this.#manifestFile, manifest);
    await fleetctl("apply", "-f", this.#manifestFile);
  }

  /** Applies a release, and waits until every device has it. Fails if the rollout is held. */
  async release(fleetctl: Fleetctl, release: StackRelease = {}): Promise<void> {
    await this.apply(fleetctl, release);
    await untilStackIs(fleetctl, "Ready");
  }

  /**
   * Deploys the first version in a way that works with every agent. The servers go first, because an agent of 0.2.0 takes
   * the API's exits for a failure while the database is being created.
   */
  async install(fleetctl: Fleetctl): Promise<void> {
    await this.release(fleetctl, { onlyServers: true });
    await this.release(fleetctl);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.registry[Symbol.asyncDispose]();
  }
}

/** Waits for a condition of the stack's deployment, as a pipeline does. */
export async function untilStackIs(fleetctl: Fleetctl, condition: "Ready" | "Held" | "Degraded"): Promise<void> {
  await fleetctl("wait", `deployment/${STACK_NAME}`, "--for", `condition=${condition}`, "--timeout", "300");
}
