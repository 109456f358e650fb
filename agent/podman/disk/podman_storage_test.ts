import { assert, assertEquals, assertRejects } from "@std/assert";
import { gzipSync } from "node:zlib";
import { PROGRAMS } from "../../../build/programs.ts";
import { hasStrayDamagedLayer, hasTruncatedFile, imagesSharingDamage, syncStorage } from "./podman_storage.ts";

Deno.test("hasTruncatedFile() finds a short file in any layer, and is not misled by what it cannot read", async () => {
  const root = await Deno.makeTempDir();
  const write = async (path: string, content: string | Uint8Array) => {
    await Deno.mkdir(`${root}/${path.slice(0, path.lastIndexOf("/"))}`, { recursive: true });
    await Deno.writeFile(`${root}/${path}`, typeof content === "string" ? new TextEncoder().encode(content) : content);
  };
  const check = (image = "app", signal = new AbortController().signal) =>
    hasTruncatedFile({ root, driver: "overlay" }, image, signal);
  try {
    assertEquals(await check(), false);
    await write("overlay-images/images.json", '[{"id":"app","layer":"top"},{"id":"os","layer":"base"}]');
    await write("overlay-layers/layers.json", '[{"id":"base"},{"id":"top","parent":"base"}]');
    await write("overlay-layers/top.tar-split.gz", "not gzip");
    const names = ["gone", "linked/file", "../../../device/file", "./bin/app"];
    // Enough lines for one to straddle two chunks.
    const lines = [...Array(5_000).fill({ type: 2, payload: "AAAA" }), ...names.map((name) => ({ name, size: 3 }))];
    await write(
      "overlay-layers/base.tar-split.gz",
      gzipSync(lines.map((line) => `${JSON.stringify(line)}\n`).join("")),
    );
    await write("overlay/base/diff/bin/app", "abc");
    await write("device/file", "");
    await Deno.symlink(`${root}/device`, `${root}/overlay/base/diff/linked`);
    assertEquals(await check(), false);
    await write("overlay/base/diff/bin/app", "ab");
    assertEquals([await check(), await check("other"), await check("app", AbortSignal.abort())], [true, false, false]);
    const sharing = () => imagesSharingDamage({ root, driver: "overlay" }, "app", new AbortController().signal);
    assertEquals(await sharing(), ["app", "os"]);
    await write("overlay/base/diff/bin/app", "abc");
    await write("overlay/top/link", "");
    assertEquals([await check(), await hasStrayDamagedLayer({ root, driver: "overlay" })], [true, true]);
    assertEquals(await sharing(), ["app"]);
    await write("overlay-containers/containers.json", '[{"id":"web","layer":"top"}]');
    assertEquals(await hasStrayDamagedLayer({ root, driver: "overlay" }), false);
  } finally {
    await Deno.remove(root, { recursive: true });
  }
});

Deno.test("hasTruncatedFile() reads an index that is larger than the agent's heap", async () => {
  const root = await Deno.makeTempDir();
  try {
    for (const folder of ["vfs-images", "vfs-layers", "vfs/dir/top"]) {
      await Deno.mkdir(`${root}/${folder}`, { recursive: true });
    }
    await Deno.writeTextFile(`${root}/vfs-images/images.json`, '[{"id":"app","layer":"top"}]');
    await Deno.writeTextFile(`${root}/vfs/dir/top/last`, "");
    // Each file's header and padding take about this much, and are mostly zeros.
    const headers = Array.from({ length: 80_000 }, (_, at) => `{"payload":"${"A".repeat(1_000)}","position":${at}}\n`);
    const index = gzipSync(`${headers.join("")}{"name":"last","size":1}\n`, { level: 1 });
    await Deno.writeFile(`${root}/vfs-layers/top.tar-split.gz`, index);
    const script = `import { hasTruncatedFile } from "${import.meta.resolve("./podman_storage.ts")}";
      Deno.exit(await hasTruncatedFile({ root: Deno.args[0], driver: "vfs" }, "app", new AbortController().signal) ? 0 : 1);`;
    const args = ["eval", `--v8-flags=${PROGRAMS["fleet-agent"].v8Flags.join(",")}`, script, root];
    const { stderr, success } = await new Deno.Command(Deno.execPath(), { args }).output();
    assert(success, new TextDecoder().decode(stderr));
  } finally {
    await Deno.remove(root, { recursive: true });
  }
});

Deno.test("syncStorage() tolerates a missing program, but reports one that fails", async () => {
  const { signal } = new AbortController();
  await syncStorage("/", signal, "/no/such/sync");
  await assertRejects(() => syncStorage("/", signal, "/bin/false"), Error, "exited with code 1");
});
