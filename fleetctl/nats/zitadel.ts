/**
 * Creates a device's service user through Zitadel's management API (v1, which Zitadel 2 to 4 all have).
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { errorText, FleetError } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import { ZITADEL_DEVICE_ROLE } from "../../lib/identity/identity_settings.ts";
import { askIssuer, issuerEndpoint } from "../../lib/identity/issuer.ts";
import { parseServiceKey } from "../../lib/identity/service_key.ts";

interface Enrollment {
  readonly issuer: string;
  readonly projectId: string;
  /** A personal access token that may manage users and their grants. */
  readonly token: string;
  readonly deviceId: string;
  /** Whether an existing user may get another key. Otherwise a typo would hand out a second key for another device. */
  readonly newKey: boolean;
}

const EXISTS = 409;

/** @returns the text of the device's key file */
export async function enrollInZitadel(enrollment: Enrollment, signal: AbortSignal): Promise<string> {
  const { issuer, projectId, token, deviceId, newKey } = enrollment;
  const failure = (what: string, problem: unknown, code: string) =>
    new FleetError(`Cannot ${what} in Zitadel: ${bounded(errorText(problem))}`, { code });
  const post = async (what: string, path: string, json: object) => {
    const url = issuerEndpoint(issuer, `/management/v1/users/${path}`);
    const { status, bytes } = await askIssuer({ url, caFile: undefined, api: { token, json } }, signal)
      .catch((error) => Promise.reject(failure(what, error, "E_ZITADEL_UNREACHABLE")));
    const body = await new Response(Buffer.from(bytes)).json().catch(() => null);
    if (status === 200 || status === EXISTS) return { status, body };
    const problem = [`HTTP ${status}`, body?.message].filter(Boolean).join(": ");
    throw failure(what, problem, status === 401 || status === 403 ? "E_ZITADEL_LOGIN" : "E_ZITADEL");
  };

  const create = `create the service user ${deviceId}`;
  const user = { userId: deviceId, userName: deviceId, name: deviceId, accessTokenType: "ACCESS_TOKEN_TYPE_JWT" };
  if ((await post(create, "machine", user)).status === EXISTS && !newKey) {
    throw failure(create, "it already exists; --new-key gives it another key", "E_STATE");
  }
  await post(`grant the role ${ZITADEL_DEVICE_ROLE} of project ${projectId}`, `${deviceId}/grants`, {
    projectId,
    roleKeys: [ZITADEL_DEVICE_ROLE],
  });
  const { body } = await post("create a key", `${deviceId}/keys`, { type: "KEY_TYPE_JSON" });
  const keyFile = Buffer.from(String(body?.keyDetails), "base64").toString();
  try {
    parseServiceKey(keyFile);
  } catch {
    throw failure("create a key", "the response contains no key file", "E_ZITADEL");
  }
  return keyFile;
}
