import { assertEquals, assertObjectMatch, assertStringIncludes, fail } from "@std/assert";
import { createPublicKey, X509Certificate } from "node:crypto";
import { readServiceKey } from "../../../lib/identity/token_request.ts";
import { loadCalloutConfig } from "../../../operator/callout/config.ts";
import { fails, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

const ISSUER = "https://id.example/realms/fleet";
const OIDC = `--oidc-issuer ${ISSUER} --oidc-audience fleet --oidc-claim /realm_access/roles=device`;
const ZITADEL = "--zitadel-url https://id.example --zitadel-project 1";

Deno.test("nats init configures the callout for any issuer, and refuses to lock its devices out", async () => {
  await using temp = await tempFolder();
  const init = `nats init --dir ${temp.dir} --host a`;
  const tokens = async () => (await loadCalloutConfig(`${temp.dir}/callout/callout.json`)).tokens ?? fail("no issuer");
  await fails(`${init} --oidc-issuer ${ISSUER}`, 2, "--oidc-audience: is required");
  await fails(`${init} ${OIDC} --oidc-claim roles`, 2, "--oidc-claim: must be NAME=VALUE");
  await fails(`${init} ${OIDC} --oidc-claim aud=fleet`, 2, "only an administrator can grant");
  await fails(`${init} ${OIDC} --oidc-claim realm_access.roles=device`, 2, "slashes: /realm_access/roles=device");
  for (const endpoint of [".well-known/openid-configuration", "protocol/openid-connect/token"]) {
    await fails(`${init} ${OIDC} --oidc-issuer ${ISSUER}/${endpoint}`, 2, `endpoints: ${ISSUER}\n`);
  }
  await fails(`${init} ${OIDC} ${ZITADEL}`, 2, "cannot be combined");
  await succeeds(`${init} ${OIDC} --data-dir ${temp.dir}/data`);
  const requiredClaim = { name: "/realm_access/roles", value: "device" };
  assertObjectMatch(await tokens(), { issuer: ISSUER, audience: "fleet", deviceIdClaim: "azp", requiredClaim });
  assertStringIncludes(await Deno.readTextFile(`${temp.dir}/nats-1/nats.conf`), "auth_callout");
  assertEquals(await succeeds(init), "");

  for (const change of ["--oidc-audience other", "--oidc-claim roles=device", "--oidc-device-claim sub", ZITADEL]) {
    await fails(`${init} ${change}`, 2, "--allow-lockout");
  }
  await succeeds(`${init} --oidc-device-claim client_id --allow-lockout`);
  assertEquals((await tokens()).deviceIdClaim, "client_id");
  await succeeds(`${init} ${ZITADEL} --allow-lockout`);
  assertObjectMatch(await tokens(), { audience: "1", deviceIdClaim: "sub" });
});

Deno.test("device enroll creates a key for another issuer once, with its public key in both forms", async () => {
  await using temp = await tempFolder();
  const [dir, out] = [`${temp.dir}/fleet`, `${temp.dir}/a`];
  await succeeds(`nats init --dir ${dir} --host a --data-dir ${temp.dir}/data ${OIDC} --oidc-scope fleet`);
  const options = await succeeds(`device enroll a --dir ${dir} --out ${out}`);
  assertStringIncludes(options, `--oidc-key oidc-key.json --oidc-issuer ${ISSUER} --oidc-scope fleet --podman\n`);
  const { keyId, privateKey, userId } = await readServiceKey(`${out}/oidc-key.json`);
  await succeeds(`device enroll a --dir ${dir} --out ${out}`);
  await fails(`device enroll a --dir ${dir} --out ${out} --new-key`, 2, "enroll into an empty folder");
  await fails(`device enroll b --dir ${dir} --out ${out}`, 2, "belongs to user a");
  const [published] = JSON.parse(await Deno.readTextFile(`${out}/jwks.json`)).keys;
  const { publicKey } = new X509Certificate(await Deno.readFile(`${out}/certificate.pem`));
  const { n } = createPublicKey(privateKey).export({ format: "jwk" });
  assertEquals([userId, published.kid, published.n, publicKey.export({ format: "jwk" }).n], ["a", keyId, n, n]);
  assertEquals(Object.keys(published).sort(), ["alg", "e", "kid", "kty", "n", "use"]);
});
