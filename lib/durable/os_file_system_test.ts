import { assert, assertEquals, assertRejects } from "@std/assert";
import fsPromises from "node:fs/promises";
import { FleetError } from "../../contracts/core/errors.ts";
import { settle } from "../../testing/fakes/fake_clock.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { OsFileSystem } from "./os_file_system.ts";

/** Makes every read of a file after the first one fail, as a bad sector does, until the result is disposed of. */
function failLaterReads(): Disposable {
  const { open } = fsPromises;
  fsPromises.open = async (...args) => {
    const handle = await open(...args);
    const read = handle.read.bind(handle);
    const failure = Object.assign(new Error("i/o error"), { code: "EIO" });
    let reads = 0;
    return Object.assign(handle, {
      read: (...part: Parameters<typeof read>) => ++reads === 1 ? read(...part) : Promise.reject(failure),
    });
  };
  return { [Symbol.dispose]: () => fsPromises.open = open };
}

Deno.test("a read-ahead that fails while the reader is busy is thrown at the next chunk, and is not unhandled", async () => {
  await using folder = await tempFolder();
  const path = `${folder.dir}/agent`;
  await Deno.writeFile(path, Uint8Array.of(1, 2, 3, 4));
  using _ = failLaterReads();
  const chunks = (await new OsFileSystem().readChunks(path, 2))?.[Symbol.asyncIterator]();
  assert(chunks !== undefined);
  assertEquals((await chunks.next()).value, Uint8Array.of(1, 2));
  // An unhandled rejection would fail the test during this turn of the event loop.
  await settle();
  await assertRejects(() => chunks.next(), FleetError, `read ${path}`);
});
