import { PodmanEngine } from "../../agent/podman/engine/podman_engine.ts";
import { serveEngine } from "../../testing/fakes/engine_socket.ts";
import { FakeEngine } from "../../testing/fakes/fake_engine.ts";
import { SITE } from "../../testing/samples/checkout_samples.ts";
import { CHECKOUT_SUITE, type CheckoutWorld } from "./checkouts.ts";

function fakeWorld(engine = new FakeEngine()): CheckoutWorld {
  engine.images.add("localhost/app:1");
  const volume = engine.volumeFiles.volume(SITE);
  return {
    engine,
    write: async (files) => volume.write(files),
    read: async (area) => volume.read(area),
    access: async (path) => {
      const node = volume.nodes.get(path === "" ? "data" : `data/${path}`);
      return node?.kind === "file" ? `${node.owner} ${node.mode.slice(-3)}` : node?.owner ?? "missing";
    },
    recordCopied: async (paths) => paths.forEach((path) => volume.copied.add(`data/${path}`)),
  };
}

for (const { name, run } of CHECKOUT_SUITE) {
  Deno.test(`fake checkouts: ${name}`, () => run(fakeWorld()));
  Deno.test(`fake checkouts at a socket: ${name}`, async () => {
    await using stack = new AsyncDisposableStack();
    const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
    const engine = new FakeEngine();
    stack.use(serveEngine(engine, `${directory}/podman.sock`));
    await run({ ...fakeWorld(engine), engine: new PodmanEngine(`${directory}/podman.sock`) });
  });
}
