import { Buffer } from "node:buffer";
import { assertEquals } from "@std/assert";
import { tempFolder } from "../../testing/temp_files.ts";
import { type UnpackedSize, UnpackedSizeMeter } from "./unpacked_size.ts";

const BLOCK = 4_096;
const FORMATS = ["posix", "gnu"];

/** Measures what a script prints. The pieces are of a size that splits headers. */
async function measure(script: string): Promise<UnpackedSize> {
  await using folder = await tempFolder();
  const { stdout } = await new Deno.Command("sh", { args: ["-ec", script], cwd: folder.dir }).output();
  const meter = new UnpackedSizeMeter();
  for (let at = 0; at < stdout.length; at += 700) meter.add(Buffer.from(stdout.subarray(at, at + 700)));
  return meter.size;
}

Deno.test("files and folders take whole blocks, links take none, and a tar in the tar is one file", async () => {
  for (const format of FORMATS) {
    const script = `mkdir d; cd d; echo >small; ln small hard; ln -s small soft; head -c 4097 /dev/zero >${
      "n".repeat(200)
    }
      tar -cf inner.tar small; cd ..; tar -c --format=${format} d`;
    assertEquals(await measure(script), { sizeBytes: (1 + 1 + 2 + 3) * BLOCK, files: 5 }, format);
  }
});

Deno.test("the holes of a file count unless it is stored as sparse", async () => {
  // So many pieces of data need more than one header in GNU's format.
  const make =
    `for n in $(seq 40); do yes | dd of=db bs=${BLOCK} seek=$((n * 16)) count=1 iflag=fullblock; done; echo >z`;
  assertEquals(await measure(`${make}; tar -c db z`), { sizeBytes: (641 + 1) * BLOCK, files: 2 });
  const sparse = `${make}; tar -c --sparse --hole-detection=raw db z --format`;
  assertEquals(await measure(`${sparse}=gnu`), { sizeBytes: (40 + 1) * BLOCK, files: 2 });
  // This format stores the list of the holes with the file's content.
  assertEquals(await measure(`${sparse}=posix`), { sizeBytes: (41 + 1) * BLOCK, files: 2 });
});

Deno.test("a file of more than 8 GiB has its whole size", async () => {
  for (const format of FORMATS) {
    const script = `truncate -s 9G db; tar -c --format=${format} db | head -c 10000`;
    assertEquals(await measure(script), { sizeBytes: 9 * 2 ** 30, files: 1 }, format);
  }
});
