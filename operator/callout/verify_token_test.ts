import { assertEquals, assertThrows } from "@std/assert";
import { generateKeyPair, SignJWT } from "jose";
import { FleetError } from "../../contracts/core/errors.ts";
import { tokenSettings } from "../../fleet/logins/callout_settings.ts";
import { verifyToken } from "./verify_token.ts";

const BASE = { issuer: "https://id.example", audience: "fleet" };

Deno.test("a JSON Pointer finds a nested claim, and a name with dots does not", async () => {
  const { privateKey, publicKey } = await generateKeyPair("ES256");
  const token = await new SignJWT({
    iss: BASE.issuer,
    aud: BASE.audience,
    realm_access: { roles: ["device"] },
    "https://a.example/~": { "b.c": "device", id: "device-7" },
  }).setProtectedHeader({ alg: "ES256" }).setExpirationTime("1h").sign(privateKey);
  const verdict = async (name: string, deviceIdClaim = "/https:~1~1a.example~1~0/id") => {
    const settings = { ...BASE, algorithms: ["ES256"], deviceIdClaim, requiredClaim: { name, value: "device" } };
    const found = await verifyToken(token, () => publicKey, tokenSettings(settings, ""), Date.now());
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
