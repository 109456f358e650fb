import { containerContent } from "../../contracts/containers/container_content.ts";
import { FakeEngine } from "../../testing/fakes/fake_engine.ts";
import { IMAGE } from "../../testing/samples/workload_samples.ts";
import { TRANSFER_SUITE } from "./volume_transfers.ts";

for (const { name, run } of TRANSFER_SUITE) {
  Deno.test(`fake transfers: ${name}`, () => {
    const engine = new FakeEngine();
    engine.images.add(IMAGE);
    return run({
      engine,
      write: async (volume, files) => engine.volumeFiles.volume(volume).write(files),
      read: async (volume) => engine.volumeFiles.volume(volume).read(),
      startWith: async (source) => {
        const volumes = [{ type: "named" as const, source, target: "/data" }];
        const id = await engine.create({ ...containerContent({ name: "user", image: IMAGE, volumes }), name: "user" });
        await engine.start(id);
        return id;
      },
    });
  });
}
