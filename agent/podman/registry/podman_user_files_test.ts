import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { userLogin } from "./podman_user_files.ts";

Deno.test("a registry's credential helper comes before a stored login, and does not concern other registries", async () => {
  await using folder = await tempFolder();
  const path = `${folder.dir}/auth.json`;
  const stored = { auth: btoa("user:secret") };
  const credHelpers = { "docker.io": "pass", "both.example": "pass" };
  await Deno.writeTextFile(path, JSON.stringify({ credHelpers, auths: { "both.example": stored, "quay.io": stored } }));
  const files = { authFiles: [path], certificateFolders: [], policyFiles: [] };
  const loginFor = (registry: string) => userLogin(files, { registry, repository: "library/app" });
  for (const registry of Object.keys(credHelpers)) {
    await assertRejects(() => loginFor(registry), FleetError, "credential helper");
  }
  assertEquals(await loginFor("quay.io"), { user: "user", password: "secret" });
  assertEquals(await loginFor("ghcr.io"), undefined);
});
