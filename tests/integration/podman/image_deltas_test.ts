/** Pulls with deltas that `fleetctl` has published, with a real Podman and a real registry. */
import { assert, assertEquals, assertLess, assertRejects, assertStringIncludes } from "@std/assert";
import { layerFolder, layersOfImage, storedLayers } from "../../../agent/podman/disk/podman_storage.ts";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import type { PullOptions } from "../../../agent/podman/port.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { createLogger } from "../../../lib/log.ts";
import { pushDeltas } from "../../../testing/fleetctl/push_deltas.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { evolvingLayers } from "../../../testing/samples/layer_samples.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";

const LAYER_BYTES = 1_000_000;
const CHANGE_BYTES = 200_000;
/** What handshakes, manifests and broken TLS records may add. */
const OVERHEAD_BYTES = 90_000;
const ACCEPT = [{ type: "insecureAcceptAnything" }];
const missing = findServer("docker-registry") === null ? "no docker-registry here" : await podmanMissing();

/** A repository with three versions of an image and a delta from 1 to 2, and a device that has version 1. */
class World {
  readonly repository = crypto.randomUUID();
  layers: Uint8Array[] = [];
  digests: string[] = [];
  log = "";
  firstId = "";

  constructor(readonly podman: PodmanService, readonly registry: RealRegistry) {}

  async prepare(format: "oci" | "docker" = "oci"): Promise<void> {
    this.layers = await evolvingLayers("app", 3, LAYER_BYTES, CHANGE_BYTES);
    const options = { format, isIndexed: true, config: { Healthcheck: { Test: ["CMD", "/app"] } } };
    for (const [index, layer] of this.layers.entries()) {
      this.digests.push((await this.registry.push(`${this.repository}:${index + 1}`, [layer], options)).digest);
    }
    await this.publish("2", "1");
    this.firstId = await this.pull("1");
  }

  /** Each call has a new engine, as after a restart of the agent. */
  get engine(): PodmanEngine {
    const log = createLogger({ sink: (line) => this.log += line, format: "json" });
    return new PodmanEngine(this.podman.socket, { downloads: { ...this.podman.downloads, log } });
  }

  get storage() {
    return { root: `${this.podman.directory}/root`, driver: "vfs" };
  }

  image(tag: string): string {
    return `${this.registry.host}/${this.repository}:${tag}`;
  }

  publish(tag: string, from: string) {
    return pushDeltas(this.registry, `${this.repository}:${tag}`, from);
  }

  pull(tag: string, options?: PullOptions): Promise<string> {
    return this.engine.imageStore.pull(this.image(tag), AbortSignal.timeout(60_000), options);
  }

  /** Pulls an image, and checks that the agent has downloaded about so many bytes and has logged this text. */
  async pullFor(tag: string, sizeBytes: number, logged = ""): Promise<string> {
    [this.log, this.registry.link.sentBytes] = ["", 0];
    const id = await this.pull(tag);
    assertStringIncludes(this.log, logged);
    assert(!this.log.includes("leaving a pull to Podman"), this.log);
    assertLess(Math.abs(this.registry.link.sentBytes - sizeBytes), OVERHEAD_BYTES, this.log);
    assertEquals(await this.engine.imageStore.imageId(this.image(tag)), id);
    return id;
  }

  async unpackedFile(id: string): Promise<string> {
    const [layer] = await layersOfImage(this.storage, id);
    return `${layerFolder(this.storage, layer?.id ?? "")}/app`;
  }

  /** Runs a command on each of the registry's files that is as large as a delta. */
  async changeDeltas(...command: string[]): Promise<void> {
    const sizes = ["-size", `+${CHANGE_BYTES}c`, "-size", `-${CHANGE_BYTES + 5_000}c`];
    await runProgram("find", [`${this.podman.directory}/r`, "-name", "data", ...sizes, "-exec", ...command, "{}", "+"]);
  }
}

async function assertSameImage(world: World, format: "oci" | "docker"): Promise<void> {
  const { podman } = world;
  await world.prepare(format);
  const described = async () => {
    const [image] = JSON.parse((await podman.podman("image", "inspect", world.image("2"))).stdout);
    return [image.Id, image.RepoTags, image.ManifestType, image.Config, image.RootFS, image.Healthcheck];
  };
  const layersBefore = await storedLayers(world.storage);
  const id = await world.pullFor("2", CHANGE_BYTES, '"savedBytes":');
  const rebuilt = await described();
  assertEquals(await world.engine.imageStore.imageDigest(id), null);
  assert(await world.engine.imageStore.removeImage(id));
  assertEquals(await storedLayers(world.storage), layersBefore);
  assertEquals([...Deno.readDirSync(podman.downloads.folder)], []);
  await podman.podman("pull", world.image("2"));
  assertEquals(rebuilt, await described());
}

const STEPS: Readonly<Record<string, (world: World) => Promise<void>>> = {
  "a rebuilt OCI image equals the pulled one, and its removal leaves nothing": (world) => assertSameImage(world, "oci"),
  "a rebuilt Docker image equals the pulled one": (world) => assertSameImage(world, "docker"),

  async "later updates start from a rebuilt layer, with or without a delta"(world) {
    await world.prepare();
    await world.publish("3", "2");
    await world.publish("3", "1");
    await world.pullFor("2", CHANGE_BYTES);
    await world.pullFor("3", CHANGE_BYTES);
    const layers = [...world.layers.slice(2), ...await evolvingLayers("more", 1, CHANGE_BYTES, 0)];
    for (const tag of ["4", "stable"]) await world.registry.push(`${world.repository}:${tag}`, layers);
    const id = await world.pullFor("4", CHANGE_BYTES, "none is published");
    assertEquals(await world.pullFor("stable", 0), id);
    assertEquals(await world.engine.imageStore.imageId(world.image("4")), id);
  },

  async "more layers than Podman asks for at once are all rebuilt"(world) {
    const files = await Promise.all([..."abcdefg"].map((name) => evolvingLayers(name, 2, CHANGE_BYTES, 1)));
    for (const index of [0, 1]) {
      await world.registry.push(`${world.repository}:${index + 1}`, files.flatMap((layers) => layers[index] ?? []));
    }
    await world.publish("2", "1");
    await world.pull("1");
    await world.pullFor("2", 0, "with deltas");
  },

  async "a delta resumes after an outage, a restart and a retry"(world) {
    const { registry } = world;
    await world.prepare();
    registry.cutEvery(LAYER_BYTES, 170_000);
    await assertRejects(() => world.pull("2", { generation: 1 }), FleetError);
    registry.endOutage();
    await world.pullFor("2", CHANGE_BYTES - 150_000, "with deltas");
  },

  async "a rebuilt image that a power cut has damaged is repaired by its delta"(world) {
    await world.prepare();
    const id = await world.pull("2");
    await Deno.truncate(await world.unpackedFile(id));
    assertEquals([await world.pull("2"), await world.engine.imageStore.imageId(id)], [id, null]);
    assert(await world.engine.imageStore.removeImage(id));
    assertEquals(await world.pullFor("2", CHANGE_BYTES), id);
  },

  async "the plain pull follows if an old file is damaged, and its next try skips the delta"(world) {
    await world.prepare();
    await Deno.writeFile(await world.unpackedFile(world.firstId), new Uint8Array(LAYER_BYTES));
    world.registry.cutEvery(LAYER_BYTES, 2 * CHANGE_BYTES);
    await assertRejects(() => world.pull("2"), FleetError);
    assertStringIncludes(world.log, "an old file is damaged");
    world.registry.link.plan = () => ({ kind: "none" });
    assert(await world.engine.imageStore.imageDigest(await world.pullFor("2", LAYER_BYTES + 30_000)));
  },

  async "the plain pull follows if a delta is damaged or gone, or starts from another image"(world) {
    await world.prepare();
    await world.publish("3", "2");
    await world.pullFor("3", LAYER_BYTES + 2 * CHANGE_BYTES, "none starts from a layer that the device has");
    await world.changeDeltas("shred", "--exact", "--iterations=1");
    await world.engine.imageStore.removeImage(
      await world.pullFor("2", LAYER_BYTES + 2 * CHANGE_BYTES, "does not have the digest"),
    );
    await world.changeDeltas("rm");
    await world.pullFor("2", LAYER_BYTES + CHANGE_BYTES, "status 404");
  },

  async "an image that is named by digest is pulled plainly"(world) {
    await world.prepare();
    await world.pullFor(`2@${world.digests[1]}`, LAYER_BYTES + CHANGE_BYTES, "named by its digest");
  },

  async "a delta does not get an unsigned image past a policy that wants signatures"(world) {
    await world.prepare();
    const docker = { [world.registry.host]: [{ type: "signedBy", keyType: "GPGKeys", keyData: "AAAA" }] };
    await world.podman.writeUserFile("policy.json", JSON.stringify({ default: ACCEPT, transports: { docker } }));
    await assertRejects(() => world.pull("2"), FleetError, "signature");
    assertStringIncludes(world.log, "policy.json is not known to accept");
    assertEquals(await world.engine.imageStore.imageId(world.image("2")), null);
  },
};

Deno.test({
  name: `Podman: pulls with deltas${missing === undefined ? "" : ` (skipped: ${missing})`}`,
  ignore: missing !== undefined,
  fn: async (t) => {
    await using stack = new AsyncDisposableStack();
    const podman = stack.adopt(await PodmanService.start(), (service) => service.close());
    const registry = stack.use(await RealRegistry.start(`${podman.directory}/r`));
    await podman.writeUserFile(`certs.d/${registry.host}/ca.crt`, registry.caCert);
    await podman.writeUserFile("auth.json", registry.authFile);
    for (const [name, run] of Object.entries(STEPS)) {
      registry.link.plan = () => ({ kind: "none" });
      await podman.writeUserFile("policy.json", JSON.stringify({ default: ACCEPT }));
      await t.step(name, () => run(new World(podman, registry)));
    }
  },
});
