/** Checkouts on a real Podman: their conformance suite, and what containers see. */
import { assertEquals, assertRejects } from "@std/assert";
import { existsSync, lstatSync } from "node:fs";
import { dirname } from "node:path";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { GZIP_FILE_MAX_BYTES } from "../../../contracts/containers/container_settings.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { gzipText } from "../../../lib/packed_files.ts";
import { runProgram } from "../../../testing/run_program.ts";
import {
  type Files,
  LINK,
  releaseOf,
  rollbackTo,
  singleFileWith,
  SITE,
  siteWith,
} from "../../../testing/samples/checkout_samples.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { CHECKOUT_SUITE, type CheckoutWorld } from "../../conformance/checkouts.ts";
import { filesIn } from "./files_in.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;

function realWorld(service: PodmanService): CheckoutWorld {
  const volume = `${service.directory}/root/volumes/${SITE}`;
  return {
    engine: new PodmanEngine(service.socket),
    write: async (files) => {
      if (!existsSync(volume)) await service.podman("volume", "create", SITE);
      for (const [name, text] of Object.entries(files)) {
        const path = `${volume}/_data/${name}`;
        await Deno.mkdir(dirname(path), { recursive: true });
        if (existsSync(path)) await Deno.remove(path, { recursive: true });
        if (text === LINK) await Deno.symlink("..", path);
        else if (text !== undefined) await Deno.writeTextFile(path, text);
      }
    },
    read: async (area) => filesIn(area === "data" ? `${volume}/_data` : `${volume}.saved-edits/_data`),
    access: async (path) => {
      const found = lstatSync(`${volume}/_data/${path}`);
      return `${found.uid}:${found.gid}${found.isFile() ? ` ${(found.mode & 0o777).toString(8)}` : ""}`;
    },
    recordCopied: (paths) => Deno.writeTextFile(`${volume}/fleet-copied`, paths.map((path) => `./${path}\0`).join("")),
  };
}

Deno.test({
  name: `Podman checks files out${skipped}`,
  ignore: missing !== undefined,
  fn: async (t) => {
    await using stack = new AsyncDisposableStack();
    const service = stack.adopt(await PodmanService.start(), (service) => service.close());
    const step = (name: string, run: (world: CheckoutWorld) => Promise<void>) =>
      t.step(`Podman: ${name}`, () => run(realWorld(service)).finally(() => service.reset()));
    const start = async ({ engine }: CheckoutWorld, name: string, fields: Partial<WorkloadContainer>) => {
      const content = containerContent({ name, image: service.image, command: ["/bin/sleep", "600"], ...fields });
      const id = await engine.create({ ...content, name });
      await engine.start(id);
      return id;
    };
    const shell = async (id: string, script: string) => {
      const { stderr, stdout } = await service.podman("exec", id, "/bin/sh", "-c", script);
      return stderr + stdout.trim().replaceAll("\n", " ");
    };

    for (const { name, run } of CHECKOUT_SUITE) await step(name, run);

    await step("containers share a checkout that hides the image's files, and read its saved edits", async (world) => {
      const { checkouts } = world.engine;
      const reader = (files: Files) => siteWith(files, { target: "/tmp", readOnly: true });
      const mountPoints = [{ path: "/lib/own", isFolder: false }];
      await checkouts.apply(releaseOf({}, { volume: reader({ flows: "1" }), mountPoints }));
      await checkouts.apply(releaseOf({ flows: "1" }, { user: "1000:70" }));
      const files = [{ target: "/tmp/lib/own", content: "mounted" }];
      const viewer = await start(world, "viewer", { volumes: [reader({ flows: "1" })], files, readOnlyRoot: true });
      const editor = await start(world, "editor", { volumes: [siteWith({ flows: "1" })], user: "1000:70" });
      assertEquals(await shell(editor, "cd /site && echo edit >new && busybox mv new flows"), "");
      assertEquals(await shell(viewer, "cat /tmp/flows /tmp/lib/own"), "edit mounted");
      await checkouts.apply(releaseOf({ flows: "2" }));
      assertEquals(await shell(viewer, "cat /.saved-edits/site/2/flows /tmp/flows"), "edit 2");

      const hiding = siteWith({}, { source: "empty", target: "/bin" });
      const content = containerContent({ name: "a", image: service.image, command: ["/bin/true"], volumes: [hiding] });
      const id = await world.engine.create({ ...content, name: "a" });
      await assertRejects(() => world.engine.start(id), Error, "/bin/true");
    });

    await step("a single file keeps its writes and its mode until a release changes it", async (world) => {
      const { engine } = world;
      const user = "1000:70";
      let id: string | undefined;
      const release = async (content: string) => {
        if (id !== undefined) {
          await engine.stop(id, true);
          await service.podman("volume", "prune", "--force");
          await engine.remove(id);
        }
        const volume = singleFileWith(content);
        await engine.checkouts.apply(releaseOf({}, { volume, user }));
        return id = await start(world, "app", { volumes: [volume], user, readOnlyRoot: true });
      };
      assertEquals(await shell(await release("1"), "echo edit >/etc/state && busybox chmod 640 /etc/state"), "");
      assertEquals(await shell(await release("1"), "cat /etc/state"), "edit");
      assertEquals([await world.read("data"), await world.access("state")], [{ state: "edit\n" }, "1000:70 640"]);
      assertEquals(await shell(await release("2"), "cat /.saved-edits/site/2/state /etc/state"), "edit 2");
      assertEquals(await shell(await release("1"), "cat /etc/state"), "edit");
    });

    await step("what a container writes to a single file that was replaced is saved", async (world) => {
      const volume = singleFileWith("shipped");
      const apply = () => world.engine.checkouts.apply(releaseOf({}, { volume }));
      await apply();
      const id = await start(world, "app", { volumes: [volume] });
      await world.write({ state: "replaced" });
      assertEquals(await shell(id, "echo late >/etc/state"), "");
      await world.engine.stop(id, true);
      await apply();
      await world.engine.start(id);
      assertEquals(await shell(id, "cat /.saved-edits/site/2/state /etc/state"), "late replaced");
    });

    await step("Podman's own start does not follow a link in the place of a single file", async (world) => {
      const volume = singleFileWith("shipped");
      await world.engine.checkouts.apply(releaseOf({}, { volume }));
      const id = await start(world, "app", { volumes: [volume] });
      await world.engine.stop(id, true);
      const outside = `${service.directory}/outside`;
      await Deno.writeTextFile(outside, "outside");
      await runProgram("ln", ["-sf", outside, `${service.directory}/root/volumes/${SITE}/_data/state`]);
      await assertRejects(() => world.engine.checkouts.apply(releaseOf({}, { volume })), Error, "not a regular file");
      await service.podman("start", id);
      assertEquals(await shell(id, "cat /etc/state"), "shipped");
    });

    await step("an empty shipped file outlasts a kept container that had a file mounted there", async (world) => {
      const files = [{ target: "/site/empty", content: "" }, { target: "/site/dropped", content: "1" }];
      const old = await start(world, "old", { volumes: [siteWith(undefined)], files });
      await world.engine.stop(old, true);
      await world.engine.checkouts.apply(releaseOf({ empty: "" }));
      await start(world, "new", { volumes: [siteWith({ empty: "" })] });
      await world.engine.remove(old);
      assertEquals([await world.read("data"), await world.read("saved")], [{ empty: "" }, {}]);
    });

    await step("a rollback moves a large edit back without copying it", async (world) => {
      const large = { files: [{ target: "/large", gzip: gzipText(new Uint8Array(GZIP_FILE_MAX_BYTES).fill(65)) }] };
      const first = { volume: siteWith({}, { checkout: large }) };
      const path = `${service.directory}/root/volumes/${SITE}/_data/large`;
      await world.engine.checkouts.apply(releaseOf({}, first));
      assertEquals(lstatSync(path).size, GZIP_FILE_MAX_BYTES);
      await runProgram("truncate", ["--size=10G", path]);
      const { ino } = lstatSync(path);
      await world.engine.checkouts.apply(releaseOf({ large: "2" }));
      await world.engine.checkouts.apply({ ...rollbackTo({}), ...first });
      assertEquals(lstatSync(path).ino, ino);
    });

    await step("the next agent ends the script of a killed agent before it trusts the record", async (world) => {
      await world.engine.checkouts.apply(releaseOf({ a: "1" }));
      await start(world, "fleet-volume-editor", {});
      await new PodmanEngine(service.socket).checkouts.apply(rollbackTo({ a: "1" }));
      assertEquals(await world.engine.list({}), []);
    });

    await step("a checkout that fails halfway names the cause, and can be rolled back", async (world) => {
      const { checkouts } = world.engine;
      await checkouts.apply(releaseOf({ a: "1", b: "1" }));
      await world.write({ a: "edit", b: "edit" });
      const tooLong = `c${"x".repeat(255)}`;
      const failing = releaseOf({ a: "2", b: "2", [`${tooLong}/a`]: "2" });
      await assertRejects(() => checkouts.apply(failing), Error, "Cannot check out site: ");
      assertEquals(await world.read("saved"), { "2/a": "edit", "2/b": "edit" });
      await new PodmanEngine(service.socket).checkouts.apply(rollbackTo({ a: "1", b: "1" }));
      assertEquals([await world.read("data"), await world.read("saved")], [{ a: "edit", b: "edit" }, {}]);
    });
  },
});
