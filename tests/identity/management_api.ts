/**
 * The three calls of Zitadel's management API that `fleetctl device enroll` makes, after Zitadel's API reference.
 *
 * @module
 */
import type { TestIssuer } from "./test_issuer.ts";

/** @returns the personal access token that it accepts */
export function addManagementApi(issuer: TestIssuer): string {
  const token = crypto.randomUUID();
  const users = new Set<string>();
  const refuse = (status: number, message: string) => Response.json({ message }, { status });
  issuer.otherRoutes = ({ url, headers }, text) => {
    if (headers.get("authorization") !== `Bearer ${token}`) return refuse(401, "invalid token");
    const [, id = "", part] = /\/management\/v1\/users\/([^/]+)(?:\/(grants|keys))?$/.exec(url) ?? [];
    const body = JSON.parse(text);
    if (id === "machine" && part === undefined && body.accessTokenType === "ACCESS_TOKEN_TYPE_JWT") {
      if (users.has(body.userId)) return refuse(409, "user exists");
      users.add(body.userId);
      return Response.json({ userId: body.userId });
    }
    if (!users.has(id)) return refuse(404, "no such user");
    const isGranted = issuer.devices.has(id);
    if (part === "grants") {
      if (body.projectId !== issuer.projectId || String(body.roleKeys) !== "device") return refuse(400, "no such role");
      issuer.devices.add(id);
      return isGranted ? refuse(409, "grant exists") : Response.json({});
    }
    const keyDetails = btoa(issuer.newKeyFile(id));
    if (!isGranted) issuer.devices.delete(id);
    return Response.json({ keyDetails });
  };
  return token;
}
