import { FakeEngine } from "../../testing/fakes/fake_engine.ts";
import { SITE } from "../../testing/samples/checkout_samples.ts";
import { CHECKOUT_SUITE, type CheckoutWorld } from "./checkouts.ts";

function fakeWorld(): CheckoutWorld {
  const engine = new FakeEngine();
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

for (const { name, run } of CHECKOUT_SUITE) Deno.test(`fake checkouts: ${name}`, () => run(fakeWorld()));
