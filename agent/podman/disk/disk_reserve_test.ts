import { assertEquals } from "@std/assert";
import { inTempDir } from "../../../testing/temp_files.ts";
import { DiskReserve, NO_ROOM, RESERVE } from "./disk_reserve.ts";

Deno.test("the reserve is made again after its release, and after a power cut has left it short", () =>
  inTempDir(async (dir) => {
    const path = `${dir}/reserve`;
    await Deno.writeTextFile(path, "short");
    const reserve = new DiskReserve(path);
    for (const _ of ["short", "released"]) {
      await reserve.refill(dir);
      assertEquals([await reserve.measure(), (await Deno.stat(path)).size], [RESERVE, RESERVE.bytes]);
      await reserve.shrink({ bytes: Infinity, inodes: Infinity }, NO_ROOM);
      assertEquals((await reserve.measure()).bytes, 0);
    }
  }));

Deno.test("no reserve is made on another disk than Podman's", () =>
  inTempDir(async (dir) => {
    const reserve = new DiskReserve(`${dir}/reserve`);
    await reserve.refill("/proc");
    assertEquals(await reserve.measure(), NO_ROOM);
  }));
