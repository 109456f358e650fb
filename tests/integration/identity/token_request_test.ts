import { assert, assertEquals, assertRejects, assertThrows } from "@std/assert";
import { decodeJwt } from "jose";
import { FleetError } from "../../../contracts/core/errors.ts";
import { type IdentitySettings, zitadelRolesClaim } from "../../../lib/identity/identity_settings.ts";
import { ISSUER_RESPONSE_MAX_BYTES, requestedWaitMs } from "../../../lib/identity/issuer.ts";
import { parseServiceKey, readServiceKey, requestToken } from "../../../lib/identity/token_request.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { TestIssuer } from "../../../testing/servers/identity/test_issuer.ts";

Deno.test("a service user's key", async (t) => {
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const authority = await createTestAuthority();
  const issuer = stack.use(new TestIssuer({ tls: await authority.issue() }));
  const caFile = `${directory}/ca.pem`;
  await Deno.writeTextFile(caFile, authority.caCert);
  const settings = await issuer.enroll("a", `${directory}/key.json`);
  const file = JSON.parse(await Deno.readTextFile(settings.keyFile));
  // As a Windows editor saves it.
  await Deno.writeTextFile(settings.keyFile, `\ufeff${JSON.stringify(file, null, 2).replaceAll("\n", "\r\n")} \r\n`);
  const key = await readServiceKey(settings.keyFile);
  const { signal } = new AbortController();
  const request = (changes: Partial<IdentitySettings> = {}, nowMs = Date.now()) =>
    requestToken({ ...settings, caFile, ...changes }, key, nowMs, signal);

  await t.step("gets a token with the project's audience and role, by either grant", async () => {
    for (const grant of ["jwt-bearer", "client-credentials"] as const) {
      const { lifetimeMs, value } = await request({ grant });
      const claims = decodeJwt(value);
      assertEquals([claims.sub, claims.aud, lifetimeMs], ["a", [issuer.projectId], issuer.lifetimeS * 1_000]);
      assert(zitadelRolesClaim(issuer.projectId) in claims);
    }
  });

  await t.step("finds another issuer's token endpoint by discovery, and again only after a failure", async () => {
    const generic = {
      issuer: issuer.url,
      keyFile: "/k",
      caFile,
      grant: "client-credentials" as const,
      scopes: ["openid"],
    };
    const ask = (settings = generic) => requestToken(settings, key, Date.now(), signal);
    await assertRejects(() => ask({ ...generic, issuer: `${issuer.url}/` }), FleetError, "the issuer calls itself");
    assertEquals(decodeJwt((await ask()).value).sub, "a");
    issuer.fault = () => new Response(null, { status: 404 });
    await assertRejects(ask, FleetError, "/oauth/v2/token: HTTP 404");
    await assertRejects(ask, FleetError, "/.well-known/openid-configuration: HTTP 404");
    await assertRejects(ask, FleetError, "set identity.tokenUrl");
    issuer.fault = () => {
      issuer.fault = undefined;
      return new Response(null, { status: 404 });
    };
    assertEquals(decodeJwt((await ask({ ...generic })).value).sub, "a", "without discovery, the default path serves");
    issuer.fault = () => Response.json({ issuer: issuer.url, token_endpoint: "http://id.example/token" });
    await assertRejects(ask, FleetError, "token_endpoint: must use https");
    issuer.fault = undefined;
  });

  await t.step("gets a token although the device's clock is wrong", async () => {
    for (const skewMs of [-86_400_000, 60_000]) await request({}, Date.now() + skewMs);
  });

  await t.step("gets a one-line reason when no token is issued", async () => {
    await assertRejects(() => requestToken(settings, key, Date.now(), signal), FleetError, "certificate");
    await assertRejects(() => request({ issuer: `${issuer.url}/` }), FleetError, "HTTP 400: invalid_grant: unexpected");
    await assertRejects(() => request({ tokenUrl: `${issuer.url}/other` }), FleetError, "/other: HTTP 404");
    for (
      const [response, problem] of [
        [Response.json({ access_token: "opaque", expires_in: 60 }), "set the service user's access token type to JWT"],
        [Response.redirect(`${issuer.url}/elsewhere`, 307), "HTTP 307"],
        [new Response("x".repeat(ISSUER_RESPONSE_MAX_BYTES)), "is not JSON"],
        [new Response("x".repeat(ISSUER_RESPONSE_MAX_BYTES + 1)), `more than ${ISSUER_RESPONSE_MAX_BYTES} bytes`],
      ] as const
    ) {
      issuer.fault = () => response;
      await assertRejects(() => request(), FleetError, problem);
    }
  });

  await t.step("learns of Retry-After from the token endpoint and from discovery, and asks only once", async () => {
    let asked = 0;
    issuer.fault = () => {
      asked++;
      return new Response(null, { status: 429, headers: { "retry-after": "60" } });
    };
    const { projectId: _, ...generic } = { ...settings, caFile, grant: "client-credentials" as const };
    for (const [one, path] of [[{ ...settings, caFile }, "/token"], [generic, "/openid-configuration"]] as const) {
      const error = await assertRejects(() => requestToken(one, key, 0, signal), FleetError, `${path}: HTTP 429`);
      assertEquals(requestedWaitMs(error), 60_000);
    }
    assertEquals(asked, 2);
  });

  await t.step("is checked without being quoted", () => {
    const parse = (changes: object) => parseServiceKey(JSON.stringify({ ...file, ...changes }));
    assertEquals(key.expiresMs, null);
    assertEquals(parse({ expirationDate: "2031-01-01T00:00:00Z" }).expiresMs, Date.UTC(2031, 0));
    assertThrows(() => parse({ type: "application" }), FleetError, 'type: is "application"');
    const { message } = assertThrows(() => parse({ key: file.key.slice(0, 500) }), FleetError);
    assertEquals(message, "key: is not an unencrypted RSA private key in PEM format");
  });
});
