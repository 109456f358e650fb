import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { EXIT, explainError } from "../errors.ts";
import { type RegistryAccess, type RegistryFlags, withRegistryAccess } from "./registry_access.ts";

const HOST = "registry.example";
const STORED = { [HOST]: { auth: btoa("ci:secret") } };

function accessFor(flags: RegistryFlags): Promise<RegistryAccess> {
  return withRegistryAccess(flags, () => undefined, HOST, (access) => Promise.resolve(access));
}

/** What `fleetctl` says if the registry refuses access. */
async function refusalWith(flags: RegistryFlags) {
  const refuse = () => Promise.reject(new FleetError("refused", { code: "E_FETCH_LOGIN" }));
  const { exitCode, hints } = explainError(
    await assertRejects(() => withRegistryAccess(flags, () => "", HOST, refuse)),
  );
  return { exitCode, hint: hints.join("\n") };
}

Deno.test("withRegistryAccess() reads a password saved on Windows, and names a file that is not text", async () => {
  const passwordFile = await Deno.makeTempFile();
  const access = () => accessFor({ registryUser: "ci", registryPasswordFile: passwordFile });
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

Deno.test("the hint for a refused login fits the auth file, and never advises the option that was given", async () => {
  await using temp = await tempFolder();
  const registryAuthFile = `${temp.dir}/config.json`;
  const helper = "fleetctl does not run credential helpers; pass --registry-user";
  const cases = [
    [{ credHelpers: { [HOST]: "ecr-login" } }, EXIT.refused, helper],
    [{ credsStore: "desktop", auths: {} }, EXIT.refused, helper],
    [{ credsStore: "desktop", auths: { [HOST]: {} } }, EXIT.usage, helper],
    [{ credHelpers: { "other.example": "gcloud" } }, EXIT.refused, `has no login for ${HOST}; run 'docker login'`],
    [{ auths: STORED }, EXIT.refused, "check that the password has not expired"],
  ] as const;
  for (const [config, expectedCode, expectedHint] of cases) {
    await Deno.writeTextFile(registryAuthFile, `\ufeff${JSON.stringify(config)}`);
    const { exitCode, hint } = await refusalWith({ registryAuthFile });
    assertEquals(exitCode, expectedCode);
    assertStringIncludes(hint, expectedHint);
    assert(!hint.includes("--registry-auth-file"), hint);
  }
  assertStringIncludes((await refusalWith({})).hint, "--registry-auth-file");
});

Deno.test("a credential helper stops neither a stored login nor access to a registry that needs none", async () => {
  await using temp = await tempFolder();
  const registryAuthFile = `${temp.dir}/config.json`;
  await Deno.writeTextFile(registryAuthFile, JSON.stringify({ credHelpers: { [HOST]: "pass" }, auths: STORED }));
  assertEquals(await accessFor({ registryAuthFile }), { login: { user: "ci", password: "secret" } });
  await Deno.writeTextFile(registryAuthFile, JSON.stringify({ credsStore: "desktop" }));
  assertEquals(await accessFor({ registryAuthFile }), {});
});
