/** What failed and aborted pulls leave in a real Podman's storage, and how it comes back. */
import { assertEquals, assertRejects } from "@std/assert";
import { DownloadFolder } from "../../../agent/podman/pull/download_folder.ts";
import { IMAGE_WRITE_MS } from "../../../agent/podman/pull/incomplete_images.ts";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import type { OnPulled } from "../../../agent/podman/port.ts";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { SkippingClock } from "../../../testing/fakes/skipping_clock.ts";
import { interruptImage } from "../../../testing/servers/podman/interrupted_image.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { noiseLayer } from "../../../testing/servers/podman/real_registry.ts";

const UNPACK_MS = 60 * 60_000;
const missing = await podmanMissing();
/** Podman fails to unpack this, as it fails on a full disk: after it has kept the layers below. */
const NO_ARCHIVE = bytesOf("not an archive".repeat(100));

interface StoredImage {
  readonly id: string;
}

/** A clock on which the engine's wait for an image that is being written passes at once. */
class TestClock extends SkippingClock {
  /** What happens during that wait. */
  meanwhile = () => Promise.resolve();

  override sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return ms === IMAGE_WRITE_MS ? this.meanwhile() : super.sleep(ms, signal);
  }
}

class World {
  readonly clock = new TestClock();
  /** What the engine has reported as its own. */
  readonly pulled = new Set<string>();
  readonly #onPulled: OnPulled = (_, image) => Promise.resolve(void this.pulled.add(image));

  constructor(readonly podman: PodmanService) {}

  /** Each call has a new engine, as after a restart of the agent. */
  get engine(): PodmanEngine {
    const downloads = { ...this.podman.downloads, clock: this.clock };
    return new PodmanEngine(this.podman.socket, { downloads, pullTimeoutMs: UNPACK_MS });
  }

  pull(image: string, signal = AbortSignal.timeout(60_000)): Promise<string> {
    return this.engine.imageStore.pull(image, signal, { onPulled: this.#onPulled });
  }

  async failToPull(image: string): Promise<void> {
    await assertRejects(() => this.pull(image), FleetError);
  }

  discard(...wanted: string[]): Promise<void> {
    return this.engine.imageStore.discardDownloads((image) => wanted.includes(image), this.#onPulled);
  }

  noise(): Promise<Uint8Array> {
    return noiseLayer(this.podman.directory, 1_000);
  }

  /** Those of the layers that Podman has. */
  has(...layers: Uint8Array[]): boolean[] {
    const stored = Deno.readTextFileSync(`${this.podman.directory}/root/vfs-layers/layers.json`);
    return layers.map((layer) => stored.includes(sha256Hex(layer)));
  }

  downloads(): string[] {
    return Array.from(Deno.readDirSync(this.podman.downloads.folder), ({ name }) => name);
  }

  /** Puts Podman's list of images in the state in which a crash can leave it. */
  async editImages(edit: (images: StoredImage[]) => StoredImage[]): Promise<void> {
    const path = `${this.podman.directory}/root/vfs-images/images.json`;
    await Deno.writeTextFile(path, JSON.stringify(edit(JSON.parse(await Deno.readTextFile(path)))));
    await this.podman.restart();
  }

  /** Leaves an image as a crash does after Podman has stored only so many of its items. */
  async interrupt(id: string, items: number): Promise<void> {
    await interruptImage(`${this.podman.directory}/root/vfs-images`, id, items);
    await this.podman.restart();
  }

  /** The agent then leaves every download to Podman, and never sees a manifest. */
  refuseAgent(): void {
    this.podman.registry.intercept = ({ headers }) =>
      headers.get("user-agent") === "harmony-fleet-agent" ? new Response(null, { status: 403 }) : undefined;
  }

  /** Aborts a pull when Podman asks for its manifest. */
  async abortPodmansPull(image: string): Promise<void> {
    const { registry } = this.podman;
    const stop = new AbortController();
    registry.intercept = ({ headers, url }) => {
      if (headers.get("user-agent") === "harmony-fleet-agent" || !url.includes("/manifests/")) return undefined;
      stop.abort();
      return new Response(null, { status: 404 });
    };
    await assertRejects(() => this.pull(image, stop.signal));
    registry.intercept = () => undefined;
  }
}

const STEPS: Readonly<Record<string, (world: World) => Promise<void>>> = {
  async "the layers of a failed pull go once it is unwanted, and those of images and other pulls stay"(world) {
    const { podman, podman: { registry } } = world;
    const [base, own, foreign] = [await world.noise(), await world.noise(), await world.noise()];
    await world.pull(registry.add("running", base));
    await podman.podman("pull", registry.add("foreign", [base, foreign, NO_ARCHIVE]));
    const image = registry.add("failing", [base, own, NO_ARCHIVE]);
    await world.failToPull(image);
    await world.discard(image);
    assertEquals(world.has(base, own, foreign), [true, true, true]);
    await world.discard();
    assertEquals([world.has(base, own, foreign), world.downloads()], [[true, false, true], []]);
    assertEquals((await podman.podman("images", "--all", "--quiet")).stdout.trim().split("\n").length, 2);
  },

  async "someone else's failed pull stays although it ends in a layer that ours has too"(world) {
    const { podman, podman: { registry } } = world;
    const [foreign, own, common] = [await world.noise(), await world.noise(), await world.noise()];
    await podman.podman("pull", registry.add("theirs", [foreign, common, NO_ARCHIVE]));
    await world.failToPull(registry.add("ours", [own, common, NO_ARCHIVE]));
    await world.discard();
    assertEquals(world.has(foreign, own, common), [true, false, true]);
  },

  async "the layers go also if Podman has downloaded them by itself"(world) {
    const layers = [await world.noise(), await world.noise()];
    world.refuseAgent();
    await world.failToPull(world.podman.registry.add("unseen", [...layers, NO_ARCHIVE]));
    assertEquals(world.has(...layers), [true, true]);
    await world.discard();
    assertEquals([world.has(...layers), world.downloads()], [[false, false], []]);
  },

  async "a layer stays while another unfinished pull wants it"(world) {
    const layer = await world.noise();
    const images = ["one", "other"].map((name) => world.podman.registry.add(name, [layer, NO_ARCHIVE]));
    for (const image of images) await world.failToPull(image);
    await world.discard(...images.slice(1));
    assertEquals(world.has(layer), [true]);
    await world.discard();
    assertEquals(world.has(layer), [false]);
  },

  async "a pull that gives its layers back keeps their downloads"(world) {
    const layer = await world.noise();
    const image = world.podman.registry.add("waiting", [layer, NO_ARCHIVE]);
    await world.failToPull(image);
    await world.engine.imageStore.discardLayers(image);
    assertEquals(world.has(layer), [false]);
    assertEquals(world.downloads().includes(`${sha256Hex(layer)}.${layer.length}`), true);
  },

  async "an unwanted pull that is unpacked makes way for an image that does not fit"(world) {
    const { registry } = world.podman;
    const layer = await world.noise();
    await world.abortPodmansPull(registry.add("unpacked", layer));
    assertEquals(world.has(layer), [true]);
    const huge = registry.add("huge", await world.noise(), false, 2 ** 52);
    const pull = () =>
      world.engine.imageStore.pull(huge, AbortSignal.timeout(60_000), { isWanted: (image) => image === huge });
    await assertRejects(pull, FleetError, "no space left on device");
    assertEquals(world.has(layer), [false]);
  },

  async "what Podman unpacks after a pull was discarded goes too, and the record goes in the end"(world) {
    const { podman, podman: { registry } } = world;
    const layer = await world.noise();
    await world.abortPodmansPull(registry.add("late", layer));
    await world.discard();
    assertEquals(world.has(layer), [false]);
    await podman.podman("pull", registry.add("late", [layer, NO_ARCHIVE]));
    assertEquals(world.has(layer), [true]);
    await world.discard();
    assertEquals(world.has(layer), [false]);
    world.clock.skip(UNPACK_MS);
    await world.discard();
    assertEquals(world.downloads(), []);
  },

  async "a carrier that Podman finishes after its pull was discarded is removed"(world) {
    const { podman, podman: { registry } } = world;
    const layer = await world.noise();
    const reference = registry.add("stand-in", layer);
    const id = await world.pull(reference);
    await podman.podman("rmi", id);
    const record = { id, image: "r.example/app:1", digests: [], isUnpacked: false, openRequests: 2 };
    await new DownloadFolder(podman.downloads.folder, world.clock).save(record);
    await world.discard();
    await podman.podman("pull", reference);
    await podman.podman("tag", id, "localhost/second-offer");
    assertEquals(world.has(layer), [true]);
    await world.discard();
    assertEquals(world.has(layer), [false]);
  },

  async "an image that Podman finishes after an abort is reported, and one that someone else has pulled is not"(world) {
    const { podman, podman: { registry } } = world;
    const late = registry.add("finished", await world.noise());
    await world.abortPodmansPull(late);
    await podman.podman("pull", late);
    const byHand = `${registry.host}/by-hand:1`;
    await world.failToPull(byHand);
    await podman.podman("pull", registry.add("by-hand", await world.noise()));
    await world.pull(byHand);
    await world.discard();
    assertEquals([...world.pulled], [late]);
  },

  async "an image that a crash has left without a name is reported, and can be removed"(world) {
    const { podman } = world;
    const layer = await world.noise();
    const image = podman.registry.add("unnamed", layer);
    await world.abortPodmansPull(image);
    const id = (await podman.podman("pull", "--quiet", image)).stdout.trim();
    await world.interrupt(id, 3);
    await world.discard();
    assertEquals([[...world.pulled], await world.engine.imageStore.removeImage(id), world.has(layer)], [[image], true, [
      false,
    ]]);
  },

  async "a pull goes on without a new download, wherever a crash has ended the writing of its image"(world) {
    const { podman, podman: { registry } } = world;
    for (const isLeftToPodman of [false, true]) {
      for (const items of [0, 1, 2, 3]) {
        const layer = await world.noise();
        const image = registry.add(`interrupted-${items}`, layer);
        if (isLeftToPodman) world.refuseAgent();
        else await world.abortPodmansPull(image);
        const id = (await podman.podman("pull", "--quiet", image)).stdout.trim();
        await world.interrupt(id, items);
        const downloads = () => registry.requests.filter((request) => request.endsWith(sha256Hex(layer))).length;
        const before = downloads();
        assertEquals([await world.pull(image), await world.engine.imageStore.imageId(image), downloads()], [
          id,
          id,
          before,
        ]);
      }
    }
  },

  async "an intact image is found although an image with its layers has no manifest"(world) {
    const { registry } = world.podman;
    const [base, top] = [await world.noise(), await world.noise()];
    const sibling = registry.add("sibling", base);
    const siblingId = await world.pull(sibling);
    const childId = await world.pull(registry.add("child", [base, top]));
    for (const [image, id] of [[sibling, siblingId], [siblingId, siblingId], [childId, childId]] as const) {
      await world.interrupt(await world.pull(registry.add("interrupted", base)), 0);
      assertEquals(await world.engine.imageStore.imageId(image), id);
    }
  },

  async "the cleanup removes an image without a manifest, and the layers that only it has"(world) {
    const { registry } = world.podman;
    const [base, own] = [await world.noise(), await world.noise()];
    await world.pull(registry.add("running", base));
    await world.interrupt(await world.pull(registry.add("interrupted", [base, own])), 0);
    await world.discard();
    assertEquals(world.has(base, own), [true, false]);
  },

  async "an image without a manifest stays if Podman is still writing it"(world) {
    const image = world.podman.registry.add("by-someone", await world.noise());
    const id = await world.pull(image);
    await world.interrupt(id, 1);
    world.clock.meanwhile = async () => void await world.podman.podman("pull", image);
    await world.discard();
    assertEquals(await world.engine.imageStore.imageId(image), id);
  },

  async "the layers of an image go even if a crash ends its removal after the first step"(world) {
    const { podman } = world;
    const layer = await world.noise();
    const id = await world.pull(podman.registry.add("removed", layer));
    const engine = world.engine;
    await engine.imageStore.freeBytes();
    await podman.kill();
    await assertRejects(() => engine.imageStore.removeImage(id), FleetError);
    await world.editImages((images) => images.filter((image) => image.id !== id));
    assertEquals(world.has(layer), [true]);
    await world.discard();
    assertEquals([world.has(layer), world.downloads()], [[false], []]);
  },
};

Deno.test({
  name: `Podman: what unfinished pulls leave${missing === undefined ? "" : ` (skipped: ${missing})`}`,
  ignore: missing !== undefined,
  fn: async (t) => {
    await using stack = new AsyncDisposableStack();
    const podman = stack.adopt(await PodmanService.start(), (service) => service.close());
    for (const [name, run] of Object.entries(STEPS)) {
      podman.registry.intercept = () => undefined;
      await t.step(name, () => run(new World(podman)));
      await Deno.remove(podman.downloads.folder, { recursive: true });
      await podman.reset();
    }
  },
});
