import { assertEquals, assertRejects } from "@std/assert";
import { tempFolder } from "../temp_files.ts";
import { moveIntoCache } from "./move_into_cache.ts";

Deno.test("a cache keeps the first of two folders that are moved to the same path", async () => {
  await using temp = await tempFolder();
  for (const name of ["first", "second"]) {
    await Deno.mkdir(`${temp.dir}/${name}`);
    await Deno.writeTextFile(`${temp.dir}/${name}/maker`, name);
    await moveIntoCache(`${temp.dir}/${name}`, `${temp.dir}/cached`);
  }
  assertEquals(await Deno.readTextFile(`${temp.dir}/cached/maker`), "first");
});

Deno.test("a move into a cache fails if it leaves nothing at the path", async () => {
  await using temp = await tempFolder();
  await assertRejects(() => moveIntoCache(`${temp.dir}/missing`, `${temp.dir}/cached`), Deno.errors.NotFound);
});
