import { assertEquals } from "@std/assert";
import { silentLogger } from "../../../lib/log.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { DiskFullError } from "../engine_error.ts";
import { IMAGE_WRITE_MS, IncompleteImages, REMOVAL_RETRY_MS } from "./incomplete_images.ts";

const IMAGES = [
  { "id": "incomplete", "big-data-names": ["sha256:incomplete"] },
  { "id": "unnamed", "big-data-names": ["manifest"] },
  { "id": "named", "names": ["localhost/app:1"] },
  { "id": "untagged", "names-history": ["localhost/app:1"] },
];

Deno.test("IncompleteImages removes only an image without name and manifest, and pauses after a failure", async () => {
  await using folder = await tempFolder();
  await Deno.mkdir(`${folder.dir}/vfs-images`);
  await Deno.writeTextFile(`${folder.dir}/vfs-images/images.json`, JSON.stringify(IMAGES));
  for (const fail of [() => Promise.resolve(false), () => Promise.reject(new DiskFullError("the disk is full"))]) {
    let nowMs = 0;
    const tried: string[] = [];
    const images = new IncompleteImages({
      locate: () => Promise.resolve({ root: folder.dir, driver: "vfs" }),
      removeImage: (id) => {
        tried.push(id);
        return fail();
      },
      clock: { nowMs: () => nowMs, monotonicMs: () => nowMs, sleep: (ms) => Promise.resolve(void (nowMs += ms)) },
      log: silentLogger,
    });
    assertEquals([await images.remove(), await images.remove()], [true, false]);
    assertEquals([tried, nowMs], [["incomplete"], IMAGE_WRITE_MS]);
    nowMs += REMOVAL_RETRY_MS;
    assertEquals([await images.remove(), tried], [true, ["incomplete", "incomplete"]]);
  }
});
