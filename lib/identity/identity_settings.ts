/**
 * The `identity` section of `agent.json`: where and how a device gets its access token.
 *
 * @module
 */
import { type Decoded, decodeError, list, object, oneOf, optional, refined } from "../../contracts/codec.ts";
import { absolutePath } from "../../contracts/formats.ts";
import { identityWord, issuerUrl } from "./issuer.ts";

/** Maximum number of scopes that an agent requests: each makes its token longer. */
export const TOKEN_SCOPES_MAX = 16;

/** The project role that makes a Zitadel service user a device. */
export const ZITADEL_DEVICE_ROLE = "device";

/** The claim in which Zitadel lists a user's roles in a project. */
export function zitadelRolesClaim(projectId: string): string {
  return `urn:zitadel:iam:org:project:${projectId}:roles`;
}

const shape = object({
  issuer: issuerUrl,
  /** A service user's key, as Zitadel hands it out. */
  keyFile: absolutePath,
  /** The Zitadel project, from which the default scopes follow. */
  projectId: optional(identityWord),
  scopes: optional(list(identityWord, TOKEN_SCOPES_MAX)),
  /** Default: Zitadel's, `/oauth/v2/token` below the issuer. */
  tokenUrl: optional(issuerUrl),
  /** Whether the assertion is the grant (the default) or authenticates a client: RFC 7523, sections 2.1 and 2.2. */
  grant: optional(oneOf(["jwt-bearer", "client-credentials"])),
  /** PEM roots for the issuer, trusted in addition to the system's. */
  caFile: optional(absolutePath),
});

export type IdentitySettings = Decoded<typeof shape>;

export const identitySettings = refined(shape, (value, path) => {
  if ((value.projectId === undefined) === (value.scopes === undefined)) {
    throw decodeError(path, "must have either projectId or scopes");
  }
  return value;
});

export function tokenScopes({ projectId, scopes }: IdentitySettings): readonly string[] {
  return scopes ?? [
    "openid",
    `urn:zitadel:iam:org:project:id:${projectId}:aud`,
    "urn:zitadel:iam:org:projects:roles",
    `urn:zitadel:iam:org:project:role:${ZITADEL_DEVICE_ROLE}`,
  ];
}
