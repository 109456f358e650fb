import { assertEquals } from "@std/assert";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../lib/log.ts";
import { type KeptWorkloads, KeptWorkloadsFile, NOTHING_KEPT } from "./kept_workloads.ts";

const KEPT: KeptWorkloads = {
  schema: 1,
  refusals: [{ place: "id/app", wish: '{"v1":"a"}', generation: 2, tries: 1, reason: "StartFailed", error: "no" }],
  images: [{ id: "1", image: "" }, { id: "2", image: "registry.example/app:2" }],
};

Deno.test("KeptWorkloadsFile survives a restart, writes only changes, and tolerates a broken disk", async () => {
  const directory = await Deno.makeTempDir();
  const open = (name = "workloads.json") => new KeptWorkloadsFile(osFileSystem, `${directory}/${name}`, silentLogger);
  try {
    await open().write(NOTHING_KEPT);
    assertEquals(await Array.fromAsync(Deno.readDir(directory)), []);
    await open().write(KEPT);
    assertEquals(await open().read(), KEPT);
    await Deno.writeTextFile(`${directory}/workloads.json`, "{");
    assertEquals(await open().read(), NOTHING_KEPT);
    await open("missing/workloads.json").write(KEPT);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});
