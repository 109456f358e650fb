import { assertEquals } from "@std/assert";
import { PodmanEngine } from "../../agent/podman/engine/podman_engine.ts";
import { serveEngine } from "../../testing/fakes/engine_socket.ts";
import { FakeEngine } from "../../testing/fakes/fake_engine.ts";
import { ENGINE_SUITE, type EngineWorld } from "./container_engine.ts";

function fakeWorld(engine = new FakeEngine()): EngineWorld {
  engine.images.add("localhost/app:1");
  engine.registry.set("registry.example/app:2", "image");
  engine.registry.set("registry.example/damaged:1", { error: "blob unknown" });
  const fragileImage = "registry.example/fragile:1";
  engine.registry.set(fragileImage, "image");
  return {
    engine,
    image: "localhost/app:1",
    remoteImage: "registry.example/app:2",
    unknownImage: "registry.example/none:1",
    damagedImage: "registry.example/damaged:1",
    fragileImage,
    damageImage: () => Promise.resolve(engine.damageImage(fragileImage)),
    damageContainer: (id) => Promise.resolve(engine.damageContainer(id)),
    exit: ({ id }, code) => Promise.resolve(engine.exit(id, code)),
    becomeReady: () => engine.isReady = () => true,
    delayStops: () => engine.stopMsOf = () => Infinity,
    finishWork: (id) => Promise.resolve(engine.exit(id, 0)),
    crash: (id, times) => engine.restart(id, times),
    restartAfter: (id, code) => engine.restart(id, 1, code),
    write: (id, sizeBytes) => void engine.written.set(id, sizeBytes),
    check: ({ id }) => Promise.resolve(engine.check(id)),
    secret: (name) => Promise.resolve(void engine.secrets.add(name)),
    volumes: () => Promise.resolve([...engine.volumes.keys()]),
    hasBridges: true,
    networks: () => Promise.resolve([...engine.networking.networks.keys()]),
    close: () => Promise.resolve(),
  };
}

/** `PodmanEngine` compares a container's start with the real time. */
class RealTimeEngine extends FakeEngine {
  protected override clockS(): number {
    return Math.floor(Date.now() / 1_000);
  }
}

async function socketWorld(): Promise<EngineWorld> {
  const directory = await Deno.makeTempDir();
  const engine = new RealTimeEngine();
  const server = serveEngine(engine, `${directory}/podman.sock`);
  return {
    ...fakeWorld(engine),
    engine: new PodmanEngine(`${directory}/podman.sock`),
    async close() {
      await server.shutdown();
      await Deno.remove(directory, { recursive: true });
    },
  };
}

for (const { name, run } of ENGINE_SUITE) {
  Deno.test(`fake engine: ${name}`, () => run(fakeWorld()));
  Deno.test(`fake engine at a socket: ${name}`, async () => {
    const world = await socketWorld();
    try {
      await run(world);
    } finally {
      await world.close();
    }
  });
}

Deno.test("a container that restarts during a listing is listed with its new run", async () => {
  const fake = new FakeEngine();
  const id = fake.add({ name: "worker" });
  fake.exit(id, 0);
  fake.before = (_, what) => {
    if (what === "inspect worker" && fake.named("worker")?.phase === "exited") fake.restart(id, 1, 0);
  };
  const folder = await Deno.makeTempDir();
  try {
    await using _server = serveEngine(fake, `${folder}/podman.sock`);
    const [found] = await new PodmanEngine(`${folder}/podman.sock`).list({});
    assertEquals([found?.phase, found?.restarts, found?.previousExitCode], ["running", 1, 0]);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("an error of the fake engine names its operation once, also at a socket", async () => {
  const world = await socketWorld();
  try {
    const messageOf = (failing: Promise<unknown>) => failing.catch(({ message }: Error) => message);
    const pulled = await messageOf(world.engine.imageStore.pull(world.unknownImage, new AbortController().signal));
    assertEquals(pulled, `Cannot pull ${world.unknownImage}: manifest unknown`);
    assertEquals(String(await messageOf(world.engine.start("f".repeat(64)))).match(/Cannot/g), ["Cannot"]);
  } finally {
    await world.close();
  }
});
