import { assertEquals, assertStringIncludes } from "@std/assert";
import { MANIFEST_FILE, whyNotABackup } from "./backup.ts";
import { Folder } from "../folder/folder.ts";

Deno.test("a folder of backups is refused with the path of its newest complete backup", async () => {
  const dir = await Deno.makeTempDir();
  try {
    for (const day of [1, 2, 3]) await Deno.mkdir(`${dir}/2026-01-0${day}`);
    assertStringIncludes(whyNotABackup(new Folder(dir)), "not a complete backup");
    for (const day of [1, 2]) await Deno.writeTextFile(`${dir}/2026-01-0${day}/${MANIFEST_FILE}`, "{}");
    await Deno.writeTextFile(`${dir}/notes`, "");
    assertEquals(
      whyNotABackup(new Folder(dir)),
      `it is a folder of backups; pick one of them, such as ${dir}/2026-01-02`,
    );
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});
