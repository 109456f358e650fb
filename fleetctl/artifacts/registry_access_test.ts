import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { resolveRegistryAccess } from "./registry_access.ts";

Deno.test("resolveRegistryAccess() reads a password saved on Windows, and names a file that is not text", async () => {
  const passwordFile = await Deno.makeTempFile();
  const access = () => resolveRegistryAccess({ user: "ci", passwordFile }, () => undefined, "registry.example");
  try {
    await Deno.writeTextFile(passwordFile, "\ufeffpäss\r\n");
    assertEquals(await access(), { login: { user: "ci", password: "päss" } });
    await Deno.writeFile(passwordFile, new Uint8Array([0x70, 0xe4]));
    const error = await assertRejects(access, FleetError, `Cannot read ${passwordFile}: it is not UTF-8 text`);
    assertEquals(error.code, "E_USAGE");
  } finally {
    await Deno.remove(passwordFile);
  }
});
