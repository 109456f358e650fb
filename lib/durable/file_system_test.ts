import { assertEquals, assertRejects } from "@std/assert";
import { fileSystemError } from "./file_system.ts";
import { osFileSystem } from "./os_file_system.ts";

Deno.test("an exceeded quota is the machine's fault, although Deno has no name for it", () => {
  const fromNodeFs = Object.assign(new Error("UNKNOWN: unknown error, rename"), { code: "UNKNOWN", errno: -122 });
  for (const cause of [fromNodeFs, new Error("Disk quota exceeded (os error 122): symlink 'a' -> 'b'")]) {
    const { code, retry, failureClass } = fileSystemError(cause, "write b");
    assertEquals([code, retry, failureClass], ["E_FS_EDQUOT", "transient", "environment"]);
  }
});

Deno.test("a path with a NUL byte is an invalid argument", async () => {
  await assertRejects(() => osFileSystem.readLink("a\0"), Error, "(EINVAL)");
});
