import { assertEquals } from "@std/assert";
import { basename } from "node:path";
import { tempFolder } from "../../../testing/temp_files.ts";
import { MANIFEST_FILE } from "./backup.ts";
import { expiredBackups, rotateBackups } from "./backup_rotation.ts";
import { Folder } from "../folder/folder.ts";

const nameAt = (ms: number) => new Date(ms).toISOString().replaceAll(":", "");
const inMay = (day: number, hour = 0) => nameAt(Date.UTC(2026, 4, day, hour));

Deno.test("daily backups alone expire after the number to keep", () => {
  const earlier = [9, 8, 7, 6, 5, 4, 3].map((day) => inMay(day));
  assertEquals(expiredBackups(inMay(10), earlier, 7), [inMay(3)]);
  assertEquals(expiredBackups(inMay(10), earlier, 1), earlier);
  assertEquals(expiredBackups(inMay(30), earlier, 7), [inMay(3)]);
});

Deno.test("many backups on one day leave the newest backup of each of the last seven days", () => {
  const today = [7, 6, 5, 4, 3, 2, 1].map((hour) => inMay(10, hour));
  const earlier = [...today, inMay(9, 12), inMay(9), inMay(5), inMay(4), inMay(3)];
  assertEquals(expiredBackups(inMay(10, 8), earlier, 7), [inMay(10, 1), inMay(9), inMay(3)]);
  assertEquals(expiredBackups(inMay(10, 8), earlier, 8), [inMay(9), inMay(3)]);
});

Deno.test("daily backups make room for a new backup, but the newest backups never do", async () => {
  await using parent = await tempFolder();
  const write = async (folder: Folder) => {
    folder.write(MANIFEST_FILE, "{}");
    await folder.save();
  };
  const rotate = async (bytes: number) => {
    const saved = await rotateBackups(new Folder(parent.dir), {
      keep: 3,
      authorityKey: null,
      overheadBytes: 0,
      readReservedBytes: () => Promise.resolve(0),
      takeBackup: (folder, beforeWrite) => beforeWrite(bytes).then(() => write(folder)),
    }, new AbortController().signal);
    const others = new Folder(parent.dir).list("").filter((name) => name !== basename(saved.path));
    await Deno.remove(saved.path, { recursive: true });
    return others;
  };
  const yesterday = nameAt(Date.now() - 24 * 3_600_000);
  const newest = [1, 2, 3].map((day) => `2999-01-0${day}T000000.000Z`);
  for (const [bytes, daily] of [[1, [yesterday]], [Number.MAX_SAFE_INTEGER, []]] as const) {
    for (const name of [yesterday, ...newest]) await write(new Folder(`${parent.dir}/${name}`));
    assertEquals(await rotate(bytes), [".lock", ...daily, ...newest.slice(1)]);
  }
});
