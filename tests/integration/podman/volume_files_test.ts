/** Files that are mounted inside a volume, on a real Podman. */
import { assertEquals } from "@std/assert";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;
const OWNER = { uid: 1_000, gid: 70 };

Deno.test({
  name: `Podman: a volume's owner can write in it, and a file that is dropped leaves nothing behind${skipped}`,
  ignore: missing !== undefined,
  fn: async () => {
    await using stack = new AsyncDisposableStack();
    const service = stack.adopt(await PodmanService.start(), (service) => service.close());
    const engine = new PodmanEngine(service.socket);
    // The image has a /tmp that belongs to root, and Podman gives a new volume that owner.
    const start = async (name: string, paths: readonly string[]) => {
      const content = containerContent({
        name,
        image: service.image,
        command: ["/bin/sleep", "600"],
        user: "1000:70",
        volumes: [{ type: "named", source: "data", target: "/tmp", ...OWNER }],
        files: paths.map((path) => ({ target: `/tmp/${path}`, content: name, ...OWNER })),
      });
      const id = await engine.create({ ...content, name });
      await engine.start(id);
      return id;
    };
    const run = async (id: string, script: string) => {
      const { stderr, stdout } = await service.podman("exec", id, "/bin/sh", "-c", `cd /tmp; ${script}`);
      return stderr + stdout.trim().replaceAll("\n", " ");
    };
    const LIST = "busybox find * | busybox sort";

    const old = await start("old", ["kept", "gone", "lib/gone", "sub/folder/gone"]);
    assertEquals(await run(old, "for file in kept new lib/new; do echo x >$file; done; : >empty"), "");

    // A change keeps some old containers until the new ones work.
    await engine.stop(old, true);
    const next = await start("next", ["kept", "added"]);
    assertEquals(await run(next, LIST), "added empty kept lib lib/new new");

    // The change is undone, and the old container gets its files back.
    await engine.stop(next, true);
    await engine.remove(next);
    await engine.start(old);
    assertEquals(
      await run(old, "cat gone; echo x >sub/folder/new; busybox rm sub/folder/new; busybox ls added 2>&-"),
      "old",
    );

    // A container that leaves takes no file away from one that runs.
    const neighbour = await start("neighbour", ["kept"]);
    assertEquals(await run(old, "cat gone"), "old");
    await engine.stop(old, true);
    await engine.remove(old);
    assertEquals(await run(neighbour, `${LIST}; cat kept`), "empty kept lib lib/new new neighbour");
    assertEquals((await service.podman("volume", "ls", "--quiet")).stdout, "data\n");
  },
});

Deno.test({
  name: `Podman: a volume goes back to its former owner when the container that has taken it leaves${skipped}`,
  ignore: missing !== undefined,
  fn: async () => {
    await using stack = new AsyncDisposableStack();
    const service = stack.adopt(await PodmanService.start(), (service) => service.close());
    const engine = new PodmanEngine(service.socket);
    const start = async (name: string, owner = {}) => {
      const content = containerContent({
        name,
        image: service.image,
        command: ["/bin/sleep", "600"],
        volumes: [{ type: "named", source: "data", target: "/data", ...owner }],
        files: [{ target: "/data/my lib/settings", content: name }],
      });
      const id = await engine.create({ ...content, name });
      await engine.start(id);
      return id;
    };
    const discard = async (id: string) => {
      await engine.stop(id, true);
      await engine.remove(id);
    };
    const owners = async () => {
      const { stdout } = await service.podman("exec", "old", "busybox", "stat", "-c", "%u:%g", "/data", "/data/my lib");
      return stdout.trim().split("\n");
    };

    // A new volume has no former owner.
    const first = await start("first", { uid: 999, gid: 999 });
    await start("old");
    await discard(first);
    assertEquals(await owners(), ["999:999", "999:999"]);

    const next = await start("next", OWNER);
    await engine.stop(next, true);
    await engine.restoreOwners(next);
    assertEquals(await owners(), ["999:999", "999:999"]);

    await engine.start(next);
    const neighbour = await start("neighbour", OWNER);
    await discard(next);
    assertEquals(await owners(), ["1000:70", "1000:70"]);
    await discard(neighbour);
    assertEquals(await owners(), ["999:999", "999:999"]);
  },
});
