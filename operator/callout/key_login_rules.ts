/**
 * Pure rules that decide whether a device can log in with its key. They form two tables, in which the first matching
 * row wins.
 *
 * A device signs each login and sends a credential. A new device sends a join token. Once admitted, it gets a "receipt"
 * as proof, and sends that to log in or to ask about its approval. The fleet also stores a record of each key, but can
 * lose it, for example in a restore from backup.
 *
 * {@link stepFor} decides whether to refuse the client, use its key's record, or create a record. {@link keyStandingOf}
 * then decides whether that record allows the login.
 *
 * `key_logins.ts` checks signatures and join limits, and reads and writes the records. A device whose lost record is
 * recreated (`relist`) always needs approval. For a new device (`join`), `mustWait()` in that file decides. Logins with
 * a token from an external issuer go to `verify_token.ts` instead.
 *
 * @module
 */
import type { Credential } from "../../contracts/membership/joining.ts";
import { type KeyRecord, needsApproval, tokenDigest, type TokenRecord } from "../../fleet/logins/records.ts";
import type { Membership } from "./receipts.ts";

/** A join token for which the client has sent the correct secret. */
export type ProvenToken = Omit<Membership, "deviceId">;

/** The verified credentials of a client that is logging in, and the fleet's stored record of its key. */
export interface LoginEvidence {
  readonly purpose: Credential["purpose"];
  /** Null unless the client sent a join token with the right secret. */
  readonly token: ProvenToken | null;
  /** The proof of admission that the auth callout gave this key earlier. Null if the client sent no valid one. */
  readonly receipt: Membership | null;
  /** The fleet's stored record of the client's public key, if there is one. */
  readonly known: KeyRecord | undefined;
  /**
   * Whether the client's signature is valid. It must cover the login's purpose, the server's nonce and the fleet ID.
   */
  readonly isSigned: boolean;
  isRevoked(deviceId: string): boolean;
}

export type LoginStep =
  /** Refuses the login. The client learns only that its login has failed, not the reason. */
  | { readonly action: "refuse"; readonly reason: "UnknownJoinToken" | "UnknownDevice" | "BadSignature" }
  | { readonly action: "tellRevoked" | "relist" | "useKnownRecord" | "join" };

interface DecisionRow<Facts, Result> {
  readonly when: (facts: Facts) => boolean;
  readonly result: Result;
}

export const STEP_ROWS: readonly DecisionRow<LoginEvidence, LoginStep>[] = [
  // Refuse strangers: clients whose key is not registered and who have no valid credential.
  { when: (it) => isStranger(it) && it.purpose === "join", result: { action: "refuse", reason: "UnknownJoinToken" } },
  { when: (it) => isStranger(it), result: { action: "refuse", reason: "UnknownDevice" } },
  // The signature proves that the client owns the key. All rules below depend on this check.
  { when: (it) => !it.isSigned, result: { action: "refuse", reason: "BadSignature" } },
  // In the next two rows, the device's receipt proves that it was admitted, but the fleet has lost that record. A
  // device that is known to be revoked is told so. Any other device needs approval again (`relist`), because the fleet
  // could have lost its revocation too.
  { when: (it) => hasForgottenReceipt(it) && hasRevokedReceipt(it), result: { action: "tellRevoked" } },
  { when: (it) => hasForgottenReceipt(it), result: { action: "relist" } },
  // A key that is already registered needs no other credential. A new join token matters only while the key still
  // awaits approval.
  { when: (it) => it.known !== undefined && !triesAnotherToken(it), result: { action: "useKnownRecord" } },
  // The token's secret is right. `key_logins.ts` then refuses the join if the token is revoked, expired or used up.
  { when: (it) => it.token !== null, result: { action: "join" } },
];

export function stepFor(evidence: LoginEvidence): LoginStep {
  // No rule matches if a device that awaits approval tries to join again with an invalid token. Refuse that login.
  return STEP_ROWS.find(({ when }) => when(evidence))?.result ?? { action: "refuse", reason: "UnknownJoinToken" };
}

export interface StandingFacts {
  /** The stored record of the client's key, including any change made by this login. */
  readonly record: KeyRecord;
  readonly isIdRevoked: boolean;
  /** Whether the device has been given a new ID, but its credential (valid or not) still names the old one. */
  readonly claimsFormerId: boolean;
}

/**
 * The result of checking a device's key. `Admitted` allows the login, and the other values are reasons to refuse it.
 */
export type KeyStanding = "Admitted" | "NotApproved" | "Renamed" | "Revoked";

export const STANDING_ROWS: readonly DecisionRow<StandingFacts, KeyStanding>[] = [
  { when: ({ isIdRevoked, record }) => record.state === "revoked" || isIdRevoked, result: "Revoked" },
  { when: ({ record }) => needsApproval(record), result: "NotApproved" },
  // Refuse a renamed device that still uses its old ID, since it would publish to the wrong NATS subjects. The device
  // then asks why it was refused, and the answer tells it the new ID.
  { when: ({ claimsFormerId }) => claimsFormerId, result: "Renamed" },
  { when: ({ record }) => record.state === "joined" || record.state === "admitted", result: "Admitted" },
];

export function keyStandingOf(facts: StandingFacts): KeyStanding {
  // If no rule matches the key's state, refuse the login to be safe.
  return STANDING_ROWS.find(({ when }) => when(facts))?.result ?? "NotApproved";
}

/** The id in a join token, which has the form `<token id>.<secret>`. */
export function tokenIdOf(token: string): string {
  return token.split(".")[0] ?? "";
}

/** Checks a join token against its record. Returns null if there is no record, or the secret is wrong. */
export function provenToken(token: string, record: TokenRecord | undefined): ProvenToken | null {
  return record?.secretSha256 === tokenDigest(token) ? { tokenId: tokenIdOf(token), fleetId: record.fleetId } : null;
}

/**
 * The fleet ID that the client's signature must cover. Undefined if the client is unknown and has no valid credential.
 *
 * The client signs the ID that came with its credential, so that ID takes precedence over the one in the stored record.
 * They can differ, because join tokens created after a data loss have a new fleet ID.
 */
export function fleetIdOf(
  { known, receipt, token }: Pick<LoginEvidence, "known" | "receipt" | "token">,
): string | undefined {
  return (receipt ?? token ?? known)?.fleetId;
}

/**
 * Whether the fleet has lost its record of admitting a device. `receipt` is the device's proof of admission. A record
 * that still says `waiting` counts as lost, because it was restored from a backup made before the approval.
 */
export function isForgotten(receipt: Membership, record: KeyRecord | undefined): boolean {
  if (record === undefined) return true;
  const isKnownId = receipt.deviceId === record.deviceId || receipt.deviceId === record.formerId;
  return record.state === "waiting" || (record.state !== "revoked" && !isKnownId);
}

/**
 * Whether a device is allowed to join again with a different token. It must still await approval and not be revoked.
 *
 * The first join still counts toward the old token's usage limit. The second join can count twice toward the new
 * token's limit. That happens if the auth callout stops after counting it, but before updating the key's record. Other
 * instances of the auth callout do not finish that update, because they only create missing records.
 */
export function mayStartOver(record: KeyRecord, tokenId: string | undefined, isIdRevoked: boolean): boolean {
  return record.state === "waiting" && record.tokenId !== tokenId && !isIdRevoked;
}

function isStranger(evidence: LoginEvidence): boolean {
  return fleetIdOf(evidence) === undefined;
}

function hasForgottenReceipt({ known, receipt }: LoginEvidence): boolean {
  return receipt !== null && isForgotten(receipt, known);
}

function hasRevokedReceipt({ isRevoked, receipt }: LoginEvidence): boolean {
  return receipt !== null && isRevoked(receipt.deviceId);
}

function triesAnotherToken({ isRevoked, known, purpose, token }: LoginEvidence): boolean {
  return purpose === "join" && known !== undefined && mayStartOver(known, token?.tokenId, isRevoked(known.deviceId));
}
