/**
 * Decides whether an access token admits a device, and which one.
 *
 * @module
 */
import { errors, type JWTPayload, jwtVerify, type JWTVerifyGetKey } from "jose";
import { accepts } from "../../contracts/core/codec.ts";
import { deviceId as deviceIdFormat } from "../../contracts/core/formats.ts";
import { ACCESS_TOKEN_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { TokenSettings } from "../../fleet/logins/callout_settings.ts";

/**
 * How far in the future a token's "not before" time (`nbf`) is allowed to be, in ms. The issuer's clock can be ahead of
 * ours.
 */
const TOKEN_CLOCK_TOLERANCE_MS = 60_000;

/** The reasons for refusing an access token. `docs/troubleshooting/reasons.md` says what to do about each. */
export const REFUSAL_REASONS = [
  "NoToken",
  "MalformedToken",
  "AlgorithmNotAllowed",
  "UnknownKey",
  "BadSignature",
  "WrongIssuer",
  "WrongAudience",
  "Expired",
  "NotYetValid",
  "NotAuthorized",
  "InvalidDeviceId",
] as const;

/** The reasons for refusing a login by key. `docs/troubleshooting/reasons.md` says what to do about each. */
export const KEY_REFUSAL_REASONS = [
  "NoSignature",
  "UnknownJoinToken",
  "UnknownDevice",
  "NotApproved",
  "Revoked",
  "Renamed",
  "NoRegistry",
] as const;

export type RefusalReason = (typeof REFUSAL_REASONS | typeof KEY_REFUSAL_REASONS)[number];

export interface Admission {
  readonly admitted: true;
  readonly deviceId: string;
  readonly expiresS: number;
}

interface Refusal {
  readonly admitted: false;
  readonly reason: RefusalReason;
  /**
   * Identifies the refused client in the log. It is the token's `sub` claim (only if the signature is valid), the
   * device's public key, or the device's ID.
   */
  readonly subject?: string | undefined;
}

export type LoginVerdict = Admission | Refusal;

const CLAIM_REASONS: Readonly<Record<string, RefusalReason>> = {
  iss: "WrongIssuer",
  aud: "WrongAudience",
  exp: "Expired",
  nbf: "NotYetValid",
};

function refuse(reason: RefusalReason, claims?: JWTPayload): Refusal {
  return { admitted: false, reason, subject: claims?.sub };
}

function refusalOf(error: unknown): Refusal {
  if (error instanceof errors.JOSEAlgNotAllowed) return refuse("AlgorithmNotAllowed");
  if (error instanceof errors.JWKSNoMatchingKey) return refuse("UnknownKey");
  if (error instanceof errors.JWSSignatureVerificationFailed) return refuse("BadSignature");
  if (error instanceof errors.JWTExpired || error instanceof errors.JWTClaimValidationFailed) {
    return refuse(CLAIM_REASONS[error.claim] ?? "MalformedToken", error.payload);
  }
  return refuse("MalformedToken");
}

/**
 * Whether a claim equals or contains a value. Zitadel gives roles as the keys of an object; most other issuers list
 * them.
 */
function grants(claim: unknown, value: string): boolean {
  if (Array.isArray(claim)) return claim.includes(value);
  if (typeof claim !== "object" || claim === null) return claim === value;
  return Object.hasOwn(claim, value) && Boolean(Reflect.get(claim, value));
}

/**
 * Looks up a claim by name. A name that starts with a slash is a JSON Pointer (RFC 6901) to a nested claim, such as
 * `/realm_access/roles`. A dotted path would be ambiguous, because some claim names contain dots.
 */
function claimOf(claims: JWTPayload, name: string): unknown {
  if (!name.startsWith("/") || Object.hasOwn(claims, name)) return claims[name];
  const keys = name.slice(1).split("/").map((key) => key.replaceAll("~1", "/").replaceAll("~0", "~"));
  const member = (parent: unknown, key: string): unknown =>
    typeof parent === "object" && parent !== null && Object.hasOwn(parent, key) ? Reflect.get(parent, key) : undefined;
  return keys.reduce(member, claims);
}

/** Looks up signing keys and revoked devices. These are functions because both can change at run time. */
interface Trust {
  readonly findKey: JWTVerifyGetKey;
  readonly isRevoked: (deviceId: string) => boolean;
}

/** Verifies an access token, and returns the admitted device or the reason for the refusal. Never throws. */
export async function verifyToken(
  token: string,
  { findKey, isRevoked }: Trust,
  settings: TokenSettings,
  nowMs: number,
): Promise<LoginVerdict> {
  if (token === "") return refuse("NoToken");
  if (token.length > ACCESS_TOKEN_MAX_CHARS) return refuse("MalformedToken");
  const { algorithms = ["RS256"], audience, deviceIdClaim = "device_id", issuer, requiredClaim } = settings;
  const time = { currentDate: new Date(nowMs), clockTolerance: TOKEN_CLOCK_TOLERANCE_MS / 1_000 };
  let claims: JWTPayload;
  try {
    claims = (await jwtVerify(token, findKey, { algorithms, audience, issuer, ...time })).payload;
  } catch (error) {
    return refusalOf(error);
  }
  // Allow no clock tolerance on `exp`, because the NATS server enforces the expiry time exactly.
  const expiresS = Math.floor(claims.exp ?? 0);
  if (!Number.isSafeInteger(expiresS) || expiresS * 1_000 <= nowMs) return refuse("Expired", claims);
  if (!grants(claimOf(claims, requiredClaim.name), requiredClaim.value)) return refuse("NotAuthorized", claims);
  const deviceId = claimOf(claims, deviceIdClaim);
  if (!accepts(deviceIdFormat, deviceId)) return refuse("InvalidDeviceId", claims);
  if (isRevoked(deviceId)) return { admitted: false, reason: "Revoked", subject: deviceId };
  return { admitted: true, deviceId, expiresS };
}
