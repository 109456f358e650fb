import { assertEquals, assertThrows } from "@std/assert";
import { generateKeyPair, type JWTPayload, SignJWT } from "jose";
import { FleetError } from "../../contracts/core/errors.ts";
import { tokenSettings } from "../../fleet/logins/callout_settings.ts";
import { verifyToken } from "./verify_token.ts";

const BASE = { issuer: "https://id.example", audience: "fleet" };
const NOW_S = Date.UTC(2026, 5, 1) / 1_000;

const { privateKey, publicKey } = await generateKeyPair("ES256");
const TRUST = { findKey: () => publicKey, isRevoked: (deviceId: string) => deviceId === "stolen" };

/** The device that a good token with these changes admits, or the reason for its refusal. */
async function verdictOn(changes: JWTPayload, signingKey = privateKey): Promise<string> {
  const claims = { iss: BASE.issuer, aud: BASE.audience, exp: NOW_S + 60, roles: ["device"], device_id: "device-7" };
  const token = await new SignJWT({ ...claims, ...changes }).setProtectedHeader({ alg: "ES256" }).sign(signingKey);
  const settings = { ...BASE, algorithms: ["ES256"], requiredClaim: { name: "roles", value: "device" } };
  const verdict = await verifyToken(token, TRUST, tokenSettings(settings, ""), NOW_S * 1_000);
  return verdict.admitted ? verdict.deviceId : verdict.reason;
}

Deno.test("a token admits its device only if the fleet is among its audiences", async () => {
  assertEquals(await verdictOn({ aud: "fleet" }), "device-7");
  assertEquals(await verdictOn({ aud: ["billing", "fleet"] }), "device-7");
  assertEquals(await verdictOn({ aud: "billing" }), "WrongAudience");
  assertEquals(await verdictOn({ aud: [] }), "WrongAudience");
});

Deno.test("a token is refused unless the configured issuer has signed it for the required role", async () => {
  const stranger = await generateKeyPair("ES256");
  assertEquals(await verdictOn({}, stranger.privateKey), "BadSignature");
  assertEquals(await verdictOn({ iss: "https://other.example" }), "WrongIssuer");
  assertEquals(await verdictOn({ roles: ["viewer"] }), "NotAuthorized");
});

Deno.test("a token is refused from the second in which it expires", async () => {
  assertEquals(await verdictOn({ exp: NOW_S + 1 }), "device-7");
  assertEquals(await verdictOn({ exp: NOW_S }), "Expired");
  assertEquals(await verdictOn({ exp: NOW_S - 1 }), "Expired");
});

Deno.test("a valid token does not admit a revoked device", async () => {
  assertEquals(await verdictOn({ device_id: "stolen" }), "Revoked");
});

Deno.test("a JSON Pointer finds a nested claim, and a name with dots does not", async () => {
  const token = await new SignJWT({
    iss: BASE.issuer,
    aud: BASE.audience,
    realm_access: { roles: ["device"] },
    "https://a.example/~": { "b.c": "device", id: "device-7" },
  }).setProtectedHeader({ alg: "ES256" }).setExpirationTime("1h").sign(privateKey);
  const verdict = async (name: string, deviceIdClaim = "/https:~1~1a.example~1~0/id") => {
    const settings = { ...BASE, algorithms: ["ES256"], deviceIdClaim, requiredClaim: { name, value: "device" } };
    const found = await verifyToken(token, TRUST, tokenSettings(settings, ""), Date.now());
    return found.admitted ? found.deviceId : found.reason;
  };
  for (const name of ["/realm_access/roles", "/realm_access/roles/0", "/https:~1~1a.example~1~0/b.c"]) {
    assertEquals(await verdict(name), "device-7", name);
  }
  for (const name of ["realm_access.roles", "/realm_access", "/realm_access/roles/1/x", "/"]) {
    assertEquals(await verdict(name), "NotAuthorized", name);
  }
  assertEquals(await verdict("/realm_access/roles", "/constructor/name"), "InvalidDeviceId");
});

Deno.test("a pointer cannot make the audience or issuer the required claim", () => {
  for (const name of ["aud", "/aud", "/aud/0", "/iss"]) {
    const settings = { ...BASE, requiredClaim: { name, value: "fleet" } };
    assertThrows(() => tokenSettings(settings, ""), FleetError, "only an administrator can grant");
  }
});
