import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { LateMounts, readMounts } from "./late_mounts.ts";

Deno.test("readMounts() names a findmnt that is missing, fails or prints no table", async () => {
  for (const program of ["/nonexistent/findmnt", "/bin/false", "/bin/true"]) {
    const error = await assertRejects(() => readMounts(Deno.pid, program), FleetError, program);
    assertEquals(error.code, "E_ENGINE_MOUNT_TABLE");
  }
});

Deno.test("canBind() is true once every source exists, and does not ask Podman", async () => {
  const mounts = new LateMounts({ ask: () => Promise.reject(new Error("Podman was asked")) });
  const disk = await Deno.makeTempDir();
  try {
    const binds = [{ source: disk, target: "/disk" }, { source: `${disk}/films`, target: "/films" }];
    assertEquals(await mounts.canBind(binds), false);
    await Deno.mkdir(`${disk}/films`);
    assertEquals(await mounts.canBind(binds), true);
  } finally {
    await Deno.remove(disk, { recursive: true });
  }
});
