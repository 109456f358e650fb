/**
 * The `identity` section of `agent.json`: where and how a device gets its access token.
 *
 * @module
 */
import { type Decoded, decodeError, list, object, oneOf, optional, refined } from "../../contracts/core/codec.ts";
import { absolutePath } from "../../contracts/core/formats.ts";
import { described } from "../../contracts/core/schema.ts";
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
  issuer: described("The issuer's URL. HTTPS, except on loopback.", issuerUrl),
  keyFile: described("The key of the device's service user, as Zitadel hands it out.", absolutePath),
  projectId: described(
    "The Zitadel project, from which the scopes follow. Set either this or scopes.",
    optional(identityWord),
  ),
  scopes: described(
    "The scopes to request. Set either this or projectId.",
    optional(list(identityWord, TOKEN_SCOPES_MAX)),
  ),
  tokenUrl: described(
    "The token endpoint. Default: by discovery for client-credentials with scopes, " +
      "and otherwise /oauth/v2/token below the issuer.",
    optional(issuerUrl),
  ),
  grant: described(
    "Whether the signed assertion is the grant (jwt-bearer, the default) or authenticates a client.",
    optional(oneOf(["jwt-bearer", "client-credentials"])),
  ),
  caFile: described("CA certificates (PEM) for the issuer, in addition to the system's.", optional(absolutePath)),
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
