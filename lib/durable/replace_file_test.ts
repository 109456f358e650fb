import { assert, assertEquals, assertMatch, assertNotEquals, assertRejects } from "@std/assert";
import { isFleetError } from "../../contracts/core/errors.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { joinPath, splitPath } from "./path.ts";
import {
  randomSuffix,
  removeStaleTemps,
  replaceFile,
  replaceFileWith,
  TEMP_NAME_TRIES_MAX,
  tempPath,
} from "./replace_file.ts";

const CONTENT = new TextEncoder().encode("new");

/** Names that are taken already, then a free one. */
async function diskWithTaken(taken: number): Promise<{ fs: MemoryFileSystem; suffix: () => string }> {
  const fs = new MemoryFileSystem();
  const suffixes = Array.from({ length: taken + 1 }, (_, index) => index.toString(16).padStart(16, "0"));
  for (const suffix of suffixes.slice(0, taken)) await (await fs.create(`/.f.${suffix}.tmp`, 0o600)).close();
  let next = 0;
  return { fs, suffix: () => suffixes[next++] ?? "" };
}

for (const taken of [TEMP_NAME_TRIES_MAX - 2, TEMP_NAME_TRIES_MAX - 1, TEMP_NAME_TRIES_MAX]) {
  const free = taken < TEMP_NAME_TRIES_MAX;
  Deno.test(`replaceFile() ${free ? "finds a free name after" : "gives up after"} ${taken} taken ones`, async () => {
    const { fs, suffix } = await diskWithTaken(taken);
    const replacing = replaceFile(fs, "/f", CONTENT, { mode: 0o600, suffix });
    if (free) {
      await replacing;
      assertEquals(await fs.readFile("/f", 10), CONTENT);
    } else assert(isFleetError(await assertRejects(() => replacing), "E_FS_EEXIST"));
    assertEquals((await fs.list("/")).filter((name) => name.endsWith(".tmp")).length, taken);
  });
}

Deno.test("replaceFile() sets the new file's mode regardless of the old one's", async () => {
  const fs = new MemoryFileSystem();
  await replaceFile(fs, "/f", CONTENT, { mode: 0o644 });
  await replaceFile(fs, "/f", CONTENT, { mode: 0o640 });
  assertEquals((await fs.stat("/f"))?.mode, 0o640);
});

Deno.test("replaceFileWith() returns what the writer returns, and leaves the old file when it throws", async () => {
  const fs = new MemoryFileSystem();
  const size = await replaceFileWith(fs, "/f", { mode: 0o600 }, async (file) => {
    await file.write(CONTENT);
    await file.write(CONTENT);
    return 6;
  });
  assertEquals([size, (await fs.stat("/f"))?.sizeBytes], [6, 6]);
  const failure = new Error("wrong digest");
  const caught = await assertRejects(() =>
    replaceFileWith(fs, "/f", { mode: 0o600 }, async (file) => {
      await file.write(CONTENT);
      throw failure;
    })
  );
  assert(caught === failure);
  assertEquals([(await fs.stat("/f"))?.sizeBytes, await fs.list("/")], [6, ["f"]]);
});

Deno.test("a temporary name is unique and in its target's directory", () => {
  assertMatch(tempPath("/var/lib/x.json"), /^\/var\/lib\/\.x\.json\.[0-9a-f]{16}\.tmp$/);
  assertMatch(tempPath("/x"), /^\/\.x\.[0-9a-f]{16}\.tmp$/);
  assertNotEquals(randomSuffix(), randomSuffix());
  assertEquals(tempPath("/a/b", () => "0123456789abcdef"), "/a/.b.0123456789abcdef.tmp");
});

for (const [path, directory, name] of [["/a/b/c", "/a/b", "c"], ["/a", "/", "a"]] as const) {
  Deno.test(`${path} is ${name} in ${directory}`, () => {
    assertEquals(splitPath(path), { directory, name });
    assertEquals(joinPath(directory, name), path);
  });
}

const SUFFIX = "0123456789abcdef";

async function directoryWith(names: readonly string[]): Promise<MemoryFileSystem> {
  const fs = new MemoryFileSystem();
  await fs.makeDirectory("/d", 0o755);
  for (const name of names) await (await fs.create(`/d/${name}`, 0o600)).close();
  return fs;
}

Deno.test("removeStaleTemps() removes exactly the temporary files of a name", async () => {
  const kept = ["f", `.g.${SUFFIX}.tmp`, `.f.${SUFFIX}.tmp2`, `.f.${SUFFIX.slice(1)}.tmp`, ".f.tmp", `f.${SUFFIX}.tmp`];
  const fs = await directoryWith([...kept, `.f.${SUFFIX}.tmp`, ".f.ffffffffffffffff.tmp"]);
  await fs.symlink("target", "/d/.f.aaaaaaaaaaaaaaaa.tmp");
  assertEquals(await removeStaleTemps(fs, "/d", "f"), 3);
  assertEquals((await fs.list("/d")).sort(), [...kept].sort());
});

Deno.test("removeStaleTemps() without a name removes those of every target", async () => {
  const fs = await directoryWith(["f", `.f.${SUFFIX}.tmp`, `.g.h.${SUFFIX}.tmp`, `..${SUFFIX}.tmp`]);
  assertEquals(await removeStaleTemps(fs, "/d"), 2);
  assertEquals((await fs.list("/d")).sort(), [`..${SUFFIX}.tmp`, "f"]);
  assertEquals(await removeStaleTemps(fs, "/missing"), 0);
});
