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
const LONG_STOPS_FILE = fileURLToPath(new URL("long_stops.yaml", import.meta.url));

/** What a release of the stack consists of. */
interface StackRelease {
  /** Any tag. The version `broken` exits at its start. Default `1` */
  readonly api?: string;
  /** Any tag. Default `1` */
  readonly db?: string;
  /** Whether nginx and the API get the time to finish a payment. Default no */
  readonly hasLongStops?: boolean;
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
  async apply(fleetctl: Fleetctl, { api = "1", db = "1", hasLongStops = false }: StackRelease = {}): Promise<void> {
    await this.push("db", db);
    await this.push("broker", "1");
    await this.push("api", api);
    await this.push("web", "1");
    const files = hasLongStops ? [COMPOSE_FILE, LONG_STOPS_FILE] : [COMPOSE_FILE];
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

  async [Symbol.asyncDispose](): Promise<void> {
    await this.registry[Symbol.asyncDispose]();
  }
}

/** Waits for a condition of the stack's deployment, as a pipeline does. */
export async function untilStackIs(fleetctl: Fleetctl, condition: "Ready" | "Held" | "Degraded"): Promise<void> {
  await fleetctl("wait", `deployment/${STACK_NAME}`, "--for", `condition=${condition}`, "--timeout", "300");
}
