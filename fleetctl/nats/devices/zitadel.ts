/**
 * Creates a device's service user through Zitadel's management API v1. Zitadel has deprecated these routes, but
 * their successors for service users are missing from its older releases.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { errorText, FleetError } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { ZITADEL_DEVICE_ROLE } from "../../../lib/identity/identity_settings.ts";
import { askIssuer, issuerEndpoint } from "../../../lib/identity/issuer.ts";
import { parseServiceKey } from "../../../lib/identity/token_request.ts";

interface Enrollment {
  readonly issuer: string;
  readonly projectId: string;
  /** A personal access token that may manage users and their grants. */
  readonly token: string;
  readonly deviceId: string;
  /**
   * Whether to allow another key for a user that already exists. Without this check, a mistyped device id could hand
   * out a key for a different device.
   */
  readonly newKey: boolean;
}

const [OK, BAD_REQUEST, NOT_FOUND, CONFLICT] = [200, 400, 404, 409];
const JWT = "ACCESS_TOKEN_TYPE_JWT";

/** A user as Zitadel returns it. Zitadel omits fields that have their default value. */
interface User {
  readonly state?: string;
  readonly machine?: { readonly accessTokenType?: string };
}

/** Explains why a device could not log in with a key of this Zitadel user. Returns null if it could. */
function userProblem({ state, machine }: User): string | null {
  if (machine === undefined) return "that ID belongs to a person";
  if (state !== "USER_STATE_ACTIVE") return "it exists, but is not active; delete its old keys, and reactivate it";
  return machine.accessTokenType === JWT ? null : "it exists, but its access token type must be JWT";
}

/**
 * Creates a device's service user in Zitadel, grants it the device role, and creates a key for it.
 *
 * @returns the text of the device's key file
 */
export async function enrollInZitadel(enrollment: Enrollment, signal: AbortSignal): Promise<string> {
  const { issuer, projectId, token, deviceId, newKey } = enrollment;
  const failure = (what: string, problem: unknown, code: string) =>
    new FleetError(`Cannot ${what} in Zitadel: ${bounded(errorText(problem))}`, { code });
  const call = async (what: string, path: string, json: object | undefined, expected: readonly number[] = []) => {
    const url = issuerEndpoint(issuer, `/management/v1/users/${path}`);
    const { status, bytes } = await askIssuer({ url, caFile: undefined, api: { token, json } }, signal)
      .catch((error) => Promise.reject(failure(what, error, "E_ZITADEL_UNREACHABLE")));
    const body = await new Response(Buffer.from(bytes)).json().catch(() => null);
    const problem = [`HTTP ${status}`, body?.message].filter(Boolean).join(": ");
    if (status === OK || expected.includes(status)) return { status, body, problem };
    throw failure(what, problem, status === 401 || status === 403 ? "E_ZITADEL_LOGIN" : "E_ZITADEL");
  };

  const create = `create the service user ${deviceId}`;
  const user = { userId: deviceId, userName: deviceId, name: deviceId, accessTokenType: JWT };
  // Zitadel answers 409 if the user name is taken. If the user ID is taken, it answers with a generic 400.
  const created = await call(create, "machine", user, [BAD_REQUEST, CONFLICT]);
  if (created.status !== OK) {
    const found = await call(`look up the user ${deviceId}`, deviceId, undefined, [NOT_FOUND]);
    if (found.status === NOT_FOUND && created.status === BAD_REQUEST) {
      throw failure(create, created.problem, "E_ZITADEL");
    }
    const problem = found.status === NOT_FOUND
      ? "a user with another ID, or in another organization, has that name"
      : userProblem(found.body?.user ?? {}) ?? (newKey ? null : "it already exists; --new-key gives it another key");
    if (problem !== null) throw failure(create, problem, "E_STATE");
  } else if (created.body?.userId !== deviceId) {
    const problem = typeof created.body?.userId === "string"
      ? `it got the ID ${created.body.userId} instead; delete that user, and upgrade Zitadel to version 3 or newer`
      : "the response contains no user ID";
    throw failure(create, problem, "E_ZITADEL");
  }
  const grant = { projectId, roleKeys: [ZITADEL_DEVICE_ROLE] };
  await call(`grant the role ${ZITADEL_DEVICE_ROLE} of project ${projectId}`, `${deviceId}/grants`, grant, [CONFLICT]);
  const { body } = await call("create a key", `${deviceId}/keys`, { type: "KEY_TYPE_JSON" });
  const keyFile = Buffer.from(String(body?.keyDetails), "base64").toString();
  try {
    parseServiceKey(keyFile);
  } catch {
    throw failure("create a key", "the response contains no key file", "E_ZITADEL");
  }
  return keyFile;
}
