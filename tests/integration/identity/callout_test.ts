import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { devicePermissions, type SubjectPermissions, USER_INFO_SUBJECT } from "../../../contracts/subjects.ts";
import { zitadelRolesClaim } from "../../../lib/identity/identity_settings.ts";
import { EncryptionKey, newCalloutSeed, SigningKey } from "../../../lib/bus/admin/callout_keys.ts";
import { ConfigError } from "../../../lib/config/read_config.ts";
import { loadCalloutConfig } from "../../../operator/callout/config.ts";
import { REFUSAL_REASONS, type RefusalReason } from "../../../operator/callout/verify_token.ts";
import { readyCallout, runCallout } from "../../../testing/servers/identity/running_callout.ts";
import { type SecuredPlane, startSecuredPlane } from "../../../testing/servers/identity/secured_plane.ts";
import type { TestIssuer } from "../../../testing/servers/identity/test_issuer.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const unavailable = () => new Response(null, { status: 503 });

function logIn(plane: SecuredPlane, token = plane.issuer.token("a"), connectTimeoutMs = 15_000) {
  return plane.open({ deviceId: "a", auth: { kind: "token", token: { value: token } }, bounds: { connectTimeoutMs } });
}

async function assertRefused(plane: SecuredPlane, token: string): Promise<void> {
  await assertRejects(() => logIn(plane, token), FleetError, "Authorization Violation");
}

function badTokens(issuer: TestIssuer): [what: string, token: string, RefusalReason][] {
  const nowS = Math.floor(Date.now() / 1_000);
  const roles = zitadelRolesClaim(issuer.projectId);
  const withClaims = (changes: Record<string, unknown>) => issuer.token("a", changes);
  const signedWith = (token: string, signature = "") => token.replace(/[^.]+$/, signature);
  return [
    ["no token", "", "NoToken"],
    ["an opaque token", "opaque-access-token", "MalformedToken"],
    ["no signature", signedWith(issuer.token("a", {}, { alg: "none" })), "AlgorithmNotAllowed"],
    ["a symmetric algorithm", issuer.token("a", {}, { alg: "HS256" }), "AlgorithmNotAllowed"],
    ["an algorithm that is not listed", issuer.token("a", {}, { alg: "RS512" }), "AlgorithmNotAllowed"],
    ["an unknown key", issuer.token("a", {}, { kid: "other" }), "UnknownKey"],
    ["another token's signature", signedWith(issuer.token("a"), issuer.token("b").split(".")[2]), "BadSignature"],
    ["another issuer", withClaims({ iss: `${issuer.url}/` }), "WrongIssuer"],
    ["another audience", withClaims({ aud: ["other"] }), "WrongAudience"],
    ["no audience", withClaims({ aud: undefined }), "WrongAudience"],
    ["an expiry just passed", withClaims({ exp: nowS }), "Expired"],
    ["no expiry", withClaims({ exp: undefined }), "Expired"],
    ["a start in the future", withClaims({ nbf: nowS + 3_600 }), "NotYetValid"],
    ["the audience alone", withClaims({ [roles]: undefined }), "NotAuthorized"],
    ["another role", withClaims({ [roles]: { viewer: {}, device: false } }), "NotAuthorized"],
    ["a similar role", withClaims({ [roles]: "devices" }), "NotAuthorized"],
    ...["*", ">", "a.b", "a b", "a\n", "A", "", "a".repeat(64), 7, ["a"], undefined].map((
      sub,
    ): [string, string, RefusalReason] => [`the ID ${JSON.stringify(sub)}`, withClaims({ sub }), "InvalidDeviceId"]),
  ];
}

Deno.test("the auth callout", async (t) => {
  await using plane = await startSecuredPlane({ deviceIds: ["by-password"] });
  const { issuer } = plane;
  await (await plane.connect("admin")).ensureBuckets(BUCKET_SPECS, 10, 1);

  await t.step("gives a device its own permissions and no more", async () => {
    await using _ = await readyCallout(plane);
    // A token over the server's default line length, from an issuer whose clock is ahead.
    const bus = await logIn(plane, issuer.token("a", { padding: "x".repeat(10_000), nbf: Date.now() / 1_000 + 30 }));
    const { data } = await bus.core.apiCall(USER_INFO_SUBJECT, null, "ask who we are");
    const { account, permissions } = data as { account: string; permissions: SubjectPermissions };
    const sorted = (
      { publish, subscribe }: SubjectPermissions,
    ) => [publish.allow.toSorted(), subscribe.allow.toSorted()];
    assertEquals([account, sorted(permissions)], ["DEVICES", sorted(devicePermissions("a"))]);
    const info = await bus.bucket(BUCKETS.deviceInfo);
    await info.put("a", new Uint8Array(1));
    await assertRejects(() => info.put("b", new Uint8Array(1)), FleetError, "denied permission");
    await plane.connectDevice("by-password");
  });

  await t.step("refuses bad tokens, and logs the reason without the token", async () => {
    await using callout = await readyCallout(plane);
    const table = badTokens(issuer);
    for (const [what, token, reason] of table) {
      callout.lines.length = 0;
      await assertRefused(plane, token);
      assertEquals(JSON.parse(await callout.logged("login refused")).reason, reason, what);
      const logs = callout.lines.join() + await plane.server.log();
      assert(token === "" || !logs.includes(token.slice(-40)), `${what}: ${logs}`);
    }
    assertEquals([...new Set(table.map(([, , reason]) => reason))], [...REFUSAL_REASONS]);
  });

  await t.step("reads the claims of other issuers", async () => {
    const base = { issuer: issuer.url, audience: issuer.projectId, requiredClaim: { name: "groups", value: "fleet" } };
    const named = "https://fleet.example/id";
    for (
      const [tokens, claims] of [
        [base, { device_id: "a", groups: ["other", "fleet"] }],
        [{ ...base, deviceIdClaim: named, jwksUrl: `${issuer.url}/oauth/v2/keys` }, { [named]: "a", groups: "fleet" }],
      ] as const
    ) {
      await using callout = await readyCallout(plane, { tokens });
      await logIn(plane, issuer.token("someone", claims));
      await callout.logged('"deviceId":"a"');
    }
  });

  await t.step("accepts a new key at once, and rejects a withdrawn one", async () => {
    await using callout = await readyCallout(plane);
    const old = issuer.token("a");
    issuer.rotate();
    for (const token of [issuer.token("a"), old]) await logIn(plane, token);
    assertEquals(callout.counts.refused, 0);
    issuer.rotate();
    issuer.withdrawOldKeys();
    await logIn(plane);
    await assertRefused(plane, old);
  });

  await t.step("keeps its keys while the issuer fails or hangs", async () => {
    await using _ = await readyCallout(plane);
    const unknown = issuer.token("a", {}, { kid: "other" });
    for (const fault of [unavailable, () => new Response("<html>"), () => Response.json({ keys: [] })]) {
      issuer.fault = fault;
      await assertRefused(plane, unknown);
      await logIn(plane);
    }
    const [asked, answer] = [Promise.withResolvers<void>(), Promise.withResolvers<Response>()];
    issuer.fault = () => (asked.resolve(), answer.promise);
    const waiting = assertRefused(plane, unknown);
    await asked.promise;
    await logIn(plane);
    issuer.fault = undefined;
    answer.resolve(unavailable());
    await waiting;
  });

  await t.step("shares logins with other instances, but only once it has keys", async () => {
    await using first = await readyCallout(plane);
    issuer.fault = unavailable;
    await using second = await runCallout(plane, { metrics: { port: 0 }, savedKeySet: null });
    const { port } = JSON.parse(await second.logged("serving metrics"));
    const get = async (path: string) => await (await fetch(`http://127.0.0.1:${port}${path}`)).text();
    assertEquals(await get("/readyz"), "waiting for the issuer's keys\n");
    await second.logged("HTTP 503");
    for (let login = 0; login < 4; login++) await logIn(plane);
    assertEquals(first.counts.admitted, 4);
    issuer.fault = undefined;
    let logins = 4;
    await waitUntil("a login at the second", () => logIn(plane).then(() => (logins++, second.counts.admitted > 0)));
    assertEquals(first.counts.admitted + second.counts.admitted, logins);
    await first.stop();
    await logIn(plane);
    assertEquals(await get("/readyz"), "ok\n");
    assertStringIncludes(await get("/metrics"), 'callout_logins_total{result="admitted"} 2\n');
  });

  await t.step("does not answer requests meant for other keys, and names the server's setting", async () => {
    const { keys } = await loadCalloutConfig(plane.calloutConfig);
    const others = {
      "auth_callout.xkey": { encryption: new EncryptionKey(newCalloutSeed("encryption")) },
      "auth_callout.issuer": { signing: new SigningKey(newCalloutSeed("signing")) },
    };
    for (const [setting, other] of Object.entries(others)) {
      await using callout = await readyCallout(plane, { keys: { ...keys, ...other } });
      await waitUntil("a request", async () => {
        await assertRejects(() => logIn(plane, undefined, 500), FleetError, "no answer within");
        return callout.counts.malformed > 0;
      }, 60_000);
      await callout.logged(setting);
    }
  });

  const settings = JSON.parse(await Deno.readTextFile(plane.calloutConfig));
  const configure = (changes: object, tokens: object = {}) =>
    Deno.writeTextFile(
      plane.calloutConfig,
      JSON.stringify({ ...settings, ...changes, tokens: { ...settings.tokens, ...tokens } }),
    );

  await t.step("remembers the latest keys across a restart, unless the issuer has changed", async () => {
    issuer.rotate();
    await using before = await readyCallout(plane);
    await logIn(plane);
    await before.stop();
    issuer.fault = unavailable;
    await using _ = await readyCallout(plane);
    await logIn(plane);
    await configure({}, { issuer: `${issuer.url}/other` });
    assertEquals((await loadCalloutConfig(plane.calloutConfig)).savedKeySet, null);
  });

  await t.step("starts from manually saved keys while the issuer is down", async () => {
    const jwksFile = `${plane.dir}/jwks.json`;
    await Deno.writeTextFile(jwksFile, JSON.stringify(issuer.keySet), { mode: 0o644 });
    await configure({}, { jwksFile });
    issuer.fault = unavailable;
    await using _ = await readyCallout(plane);
    await logIn(plane);
  });

  await t.step("names what is wrong with its configuration", async () => {
    const problems = async (changes: object, tokens?: object) => {
      await configure(changes, tokens);
      return (await assertRejects(() => loadCalloutConfig(plane.calloutConfig), ConfigError)).message;
    };
    for (
      const [tokens, problem] of [
        [{ requiredClaim: undefined }, "tokens.requiredClaim: is missing"],
        [{ requiredClaim: { name: "aud", value: "x" } }, "only an administrator can grant"],
        [{ algorithms: ["HS256"] }, 'tokens.algorithms[0]: is "HS256"'],
        [{ issuer: "http://auth.example" }, "tokens.issuer: must use https"],
        [{ jwksFile: plane.calloutConfig }, "tokens.jwksFile: "],
      ] as const
    ) assertStringIncludes(await problems({}, tokens), problem);
    const { encryptionKeyFile, signingKeyFile } = settings;
    assertStringIncludes(await problems({ signingKeyFile: encryptionKeyFile }), "signingKeyFile: it is not the seed");
    await Deno.chmod(signingKeyFile, 0o644);
    assertStringIncludes(await problems({}), "its mode is 0644");
  });

  // A graceful stop would wait for the unanswered logins to time out.
  await plane.server.kill9();
});

Deno.test("a device is logged out when its token expires, and reports one connection after many refusals", async () => {
  await using plane = await startSecuredPlane();
  await using callout = await readyCallout(plane);
  let isRenewing = true;
  let refusals = 0;
  plane.issuer.lifetimeS = 2;
  const source = {
    get token() {
      return plane.issuer.token("a", isRenewing ? {} : { exp: 1 });
    },
    beforeLogin: async () => {},
    onRefusal: () => void refusals++,
  };
  const open = () => plane.open({ deviceId: "a", auth: { kind: "token-source", source } }).catch(() => null);
  const bus = await waitUntil("a login within the token's short life", open);
  isRenewing = false;
  refusals = 0;
  let connections = 0;
  bus.onStatus(({ kind }) => connections += Number(kind === "connected"));
  await waitUntil("refusals", () => callout.counts.refused >= 3 && refusals >= 2 && !bus.connected);
  plane.issuer.lifetimeS = 3_600;
  isRenewing = true;
  await waitUntil("the connection", () => connections > 0);
  await bus.flush(15_000);
  assertEquals(connections, 1);
});
