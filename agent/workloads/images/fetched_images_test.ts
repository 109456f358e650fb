/** Images of a device whose deployment changes again and again. */
import { assertEquals } from "@std/assert";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { containerOf, entryOf, IMAGE } from "../../../testing/samples/workload_samples.ts";
import { UNUSED_IMAGES_KEPT, WORKLOAD_RESYNC_MS } from "../../config.ts";
import { DiskFullError, engineError, RegistryLimitError, UnmappedOwnerError } from "../../podman/engine_error.ts";
import { WATCH_MS } from "../plan/deployment_record.ts";

const versionOf = (version: number) => `registry.example/app:${version}`;

/** Deploys a version, and waits until the device has nothing more to do. */
async function deploy(world: WorkloadWorld, version: number): Promise<void> {
  const image = versionOf(version);
  world.engine.registry.set(image, "image");
  world.desire([entryOf(1, [containerOf("app", { image })], version)]);
  await world.until(`version ${version}`, () => {
    const view = world.life.view("web-1");
    return view?.generation === version && view.phase === "ready";
  });
  await world.clock.advance(60_000);
}

Deno.test("only the most recently used of the pulled images are kept", async () => {
  await WorkloadWorld.use(async (world) => {
    // Brought by someone else, and never used.
    world.engine.images.add("registry.example/loaded:1");
    world.begin();
    for (let version = 1; version <= 4; version++) await deploy(world, version);
    // The next agent knows them too.
    await world.end();
    world.begin();
    for (let version = 5; version <= 6; version++) await deploy(world, version);
    const kept = [6, 5, 4].slice(0, 1 + UNUSED_IMAGES_KEPT).map(versionOf);
    const foreign = [IMAGE, "registry.example/loaded:1"];
    assertEquals([...world.engine.images].sort(), [...kept, ...foreign].sort());
    // Back to one that is still there.
    const pulls = () => world.engine.calls.filter((call) => call.startsWith("pull ")).length;
    const before = pulls();
    world.desire([entryOf(1, [containerOf("app", { image: versionOf(5) })], 7)]);
    await world.until(
      "the way back",
      () => world.life.view("web-1")?.generation === 7 && world.life.view("web-1")?.phase === "ready",
    );
    assertEquals(pulls(), before);
    // And then nothing of it is desired any more.
    world.desire([]);
    await world.clock.advance(60_000);
    assertEquals([...world.engine.images].sort(), [...foreign, versionOf(5), versionOf(6)].sort());
  });
});

Deno.test("an image is kept while the snapshot is inconclusive or a foreign container uses it", async () => {
  await WorkloadWorld.use(async (world) => {
    world.begin();
    await deploy(world, 1);
    world.engine.add({ name: "foreign", imageId: world.engine.named("web-1.app")?.imageId ?? "" });
    for (let version = 2; version <= 5; version++) await deploy(world, version);
    assertEquals(world.engine.images.has(versionOf(1)), true);
    assertEquals(world.engine.images.has(versionOf(2)), false);
    const images = [...world.engine.images];
    await world.end();
    world.desire([], { whole: false });
    world.begin();
    await world.clock.advance(600_000);
    assertEquals([...world.engine.images], images);
  });
});

Deno.test("an image that cannot be removed is retried at the resync interval and is not a Podman outage", async () => {
  await WorkloadWorld.use(async (world) => {
    const removeImage = world.engine.removeImage.bind(world.engine);
    let attempts = 0;
    world.engine.removeImage = () => {
      attempts++;
      return Promise.reject(engineError("E_ENGINE_REFUSED", "Cannot remove the image: a layer is corrupt"));
    };
    world.begin();
    for (let version = 1; version <= UNUSED_IMAGES_KEPT + 2; version++) await deploy(world, version);
    await world.clock.advance(WATCH_MS);
    attempts = 0;
    await world.clock.advance(10 * WORKLOAD_RESYNC_MS);
    assertEquals([attempts, world.life.blockers.text()], [10, undefined]);
    world.engine.removeImage = removeImage;
    await world.until("the removal", () => !world.engine.images.has(versionOf(1)));
  });
});

Deno.test("a stalled pull is aborted once no deployment wants its image", async () => {
  await WorkloadWorld.use(async (world) => {
    world.begin();
    await deploy(world, 1);
    const image = "registry.example/app:stalled";
    world.engine.registry.set(image, new Promise(() => {}));
    const stalled = (deployment: number) => entryOf(deployment, [containerOf("app", { image })], 2);
    world.desire([stalled(1), stalled(2)]);
    await world.clock.advance(60_000);
    world.desire([stalled(1)]);
    await world.clock.advance(60_000);
    assertEquals(pullsOf(world, image), 1);
    await deploy(world, 3);
  });
});

function pullsOf({ engine }: WorkloadWorld, image: string): number {
  return engine.calls.filter((call) => call === `pull ${image}`).length;
}

function versionsOn({ engine }: WorkloadWorld): string {
  return [...engine.images].filter((image) => image !== IMAGE).map((image) => image.at(-1)).sort().join();
}

/** From now on, a pull fails while the device has this many versions. */
function limitDisk({ engine }: WorkloadWorld, versions: number): void {
  engine.before = (_, what) => {
    const error = `writing blob: ${"layer ".repeat(500)}: no space left on device`;
    if (what.startsWith("pull ")) {
      engine.registry.set(what.slice(5), engine.images.size > versions ? { error } : "image");
    }
  };
}

Deno.test("on a full disk the agent frees unused images, then the previous workload's, and never those in service", async () => {
  await WorkloadWorld.use(async (world) => {
    const settle = async (version: number) => {
      await deploy(world, version);
      await world.clock.advance(11 * 60_000);
    };
    world.begin();
    for (const version of [1, 2, 3]) await settle(version);
    limitDisk(world, 3);
    await settle(4);
    assertEquals([versionsOn(world), pullsOf(world, versionOf(4))], ["2,3,4", 2]);
    limitDisk(world, 2);
    await settle(5);
    assertEquals([versionsOn(world), pullsOf(world, versionOf(5))], ["4,5", 3]);
  });
});

Deno.test("downloads that cannot be removed do not keep the unused images", async () => {
  await WorkloadWorld.use(async (world) => {
    world.engine.discardDownloads = () => Promise.reject(engineError("E_ENGINE_REFUSED", "Cannot remove the image"));
    world.begin();
    for (const version of [1, 2, 3, 4, 5, 6]) {
      await deploy(world, version);
      await world.clock.advance(11 * 60_000);
    }
    assertEquals(versionsOn(world), "4,5,6");
  });
});

Deno.test("an image that the engine finishes after its pull was given up is pruned like any other", async () => {
  await WorkloadWorld.use(async (world) => {
    const { engine } = world;
    world.begin();
    await deploy(world, 1);
    const late = versionOf(9);
    engine.images.add(late);
    engine.discardDownloads = async (_, onPulled) => {
      const id = await engine.imageId(late);
      if (id !== null) await onPulled?.(id, late);
    };
    await world.clock.advance(WORKLOAD_RESYNC_MS);
    for (const version of [2, 3, 4]) await deploy(world, version);
    assertEquals(versionsOn(world), "2,3,4");
  });
});

Deno.test("an image that does not fit gives its layers back, and that space does not end its wait", async () => {
  await WorkloadWorld.use(async (world) => {
    const { engine } = world;
    world.begin();
    await deploy(world, 1);
    limitDisk(world, 1);
    const freeBytes = engine.free;
    engine.discardLayers = () => Promise.resolve(void (engine.free += 100e6));
    world.desire([entryOf(1, [containerOf("app", { image: versionOf(2) })], 2)]);
    await world.clock.advance(30 * 60_000);
    assertEquals([pullsOf(world, versionOf(2)), engine.free], [1, freeBytes + 100e6]);
  });
});

Deno.test("an image that does not fit is downloaded again only on a retry, or when more space is free", async () => {
  await WorkloadWorld.use(async (world) => {
    world.begin();
    await deploy(world, 1);
    limitDisk(world, 1);
    const image = versionOf(2);
    const pullsAfter = async (minutes: number) => {
      await world.clock.advance(minutes * 60_000);
      return pullsOf(world, image);
    };
    world.desire([entryOf(1, [containerOf("app", { image })], 2)]);
    assertEquals(await pullsAfter(10), 1);
    // A little more space counts only once the wait is over.
    world.engine.free += 2e6;
    assertEquals([await pullsAfter(49), await pullsAfter(10), await pullsAfter(300)], [1, 2, 2]);
    await world.end();
    world.begin();
    assertEquals(await pullsAfter(90), 2);
    assertEquals(world.life.view("web-1")?.error, `app: Cannot pull ${image}: no space left on device`);
    world.desire([entryOf(1, [containerOf("app", { image })], 3)]);
    assertEquals(await pullsAfter(30), 3);
    limitDisk(world, 2);
    world.engine.free += 100e6;
    assertEquals([await pullsAfter(6), world.life.view("web-1")?.phase], [4, "ready"]);
  });
});

Deno.test("a download that has taken the freed space goes on after a break, and after a restart", async () => {
  for (const isRestarted of [false, true]) {
    await WorkloadWorld.use(async (world) => {
      const { clock, engine } = world;
      const image = versionOf(1);
      engine.registry.set(image, () => Promise.reject(new DiskFullError("Cannot pull: no space left on device")));
      world.desire([entryOf(1, [containerOf("app", { image })], 1)]);
      world.begin();
      await clock.advance(10 * 60_000);
      engine.free += 100e6;
      engine.registry.set(image, () => {
        engine.free -= 100e6;
        engine.registry.set(image, "image");
        return Promise.reject(engineError("E_ENGINE_PULL", "Cannot pull: the link broke"));
      });
      await world.until("the break", () => pullsOf(world, image) === 2);
      if (isRestarted) {
        await world.end();
        world.begin();
      }
      await clock.advance(10 * 60_000);
      assertEquals(world.life.view("web-1")?.phase, "ready");
    });
  }
});

Deno.test("an image that is refused before its download is checked again hours apart", async () => {
  await WorkloadWorld.use(async (world) => {
    const image = versionOf(1);
    world.engine.registry.set(image, () => Promise.reject(new DiskFullError("Cannot pull: it needs more", 1)));
    world.desire([entryOf(1, [containerOf("app", { image })], 1)]);
    world.begin();
    await world.clock.advance(170 * 60_000);
    assertEquals(pullsOf(world, image), 2);
  });
});

Deno.test("the status names a registry that limits pulls, for as long as that is why the image is missing", async () => {
  await WorkloadWorld.use(async (world) => {
    const limited = () => Promise.reject(new RegistryLimitError("Cannot pull: it limits pulls", "registry.example"));
    const limitAfter = async (answer: Parameters<typeof world.engine.registry.set>[1]) => {
      world.engine.registry.set(versionOf(2), answer);
      await world.clock.advance(6 * 60_000);
      return world.life.view("web-1")?.limitedBy;
    };
    world.begin();
    await deploy(world, 1);
    world.desire([entryOf(1, [containerOf("app", { image: versionOf(2) })], 2)]);
    const seen = [];
    for (const answer of [limited, { error: "manifest unknown" }, limited, "image"] as const) {
      seen.push(await limitAfter(answer));
    }
    assertEquals(seen, ["registry.example", undefined, "registry.example", undefined]);
  });
});

Deno.test("an image that Podman cannot unpack is pulled once, also across a restart, until a retry", async () => {
  await WorkloadWorld.use(async (world) => {
    const image = versionOf(1);
    world.engine.registry.set(image, () => Promise.reject(new UnmappedOwnerError("Cannot pull: /index.js")));
    world.desire([entryOf(1, [containerOf("app", { image })], 1)]);
    for (const _ of ["first process", "second process"]) {
      world.begin();
      await world.clock.advance(25 * 3_600_000);
      assertEquals([pullsOf(world, image), world.life.view("web-1")?.error], [1, "app: Cannot pull: /index.js"]);
      await world.end();
    }
    world.engine.registry.set(image, "image");
    world.desire([entryOf(1, [containerOf("app", { image })], 2)]);
    world.begin();
    await world.until("the retry", () => world.life.view("web-1")?.phase === "ready");
  });
});
