/** What takes the space of Podman's storage, on a real Podman. */
import { assert, assertEquals } from "@std/assert";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { measurePodmanSpace } from "../../../agent/podman/disk/podman_space.ts";
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;

Deno.test({
  name: `Podman: podmanSpace() tells images, volumes, containers and logs apart${skipped}`,
  ignore: missing !== undefined,
  fn: async () => {
    await using stack = new AsyncDisposableStack();
    const service = stack.adopt(await PodmanService.start(), (service) => service.close());
    const empty = await measurePodmanSpace(service.socket);
    assertEquals([empty.volumes, empty.containers, empty.logFolders], [0, 0, []]);
    const engine = new PodmanEngine(service.socket, { lastWords: { save: () => Promise.resolve() } });
    const volumes = [{ type: "named", source: "data", target: "/data" }] as const;
    const content = containerContent({
      name: "app",
      image: service.image,
      command: ["/bin/sleep", "600"],
      volumes: [...volumes],
    });
    const id = await engine.create({ ...content, name: "app" });
    await engine.start(id);
    const fill = "busybox head -c 3000000 /dev/urandom >/data/file; busybox head -c 2000000 /dev/urandom >/file";
    assertEquals((await service.podman("exec", id, "/bin/sh", "-c", fill)).stderr, "");

    const { containers, images, logFolders, volumes: inVolumes } = await measurePodmanSpace(service.socket);
    assertEquals([inVolumes, containers].map((bytes) => Math.round(bytes / 1e6)), [3, 2]);
    assert(images > 100_000 && images === empty.images, `${images} bytes of images`);
    const { stdout } = await service.podman("inspect", "--format={{.HostConfig.LogConfig.Path}}", id);
    assertEquals(logFolders.map((folder) => `${folder}/ctr.log\n`), [stdout]);
  },
});
