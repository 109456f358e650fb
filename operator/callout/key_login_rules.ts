/**
 * Who may log in with a key, as two tables. In each, the first row that applies decides. Pure.
 *
 * A client signs each login with its key, and sends a credential for one of three purposes. To `join`, it sends a join
 * token. To `ask` whether it is approved, or to log in as a `device`, it sends the receipt that it got when it was
 * admitted. The registry has a record of each key that has joined, unless a restore or a lost bucket has made it forget
 * the key.
 *
 * {@link stepFor} decides whether the client is heard at all, and which record stands for its key. {@link keyStandingOf}
 * then decides what that record is worth. `key_logins.ts` reads and writes the registry for both.
 *
 * An audit also needs `key_logins.ts`, which checks the signature and the limits of a join, and writes the records. The
 * record of `relist` always needs approval, and that of `join` only if `mustWait()` says so. A login with an issuer's
 * token does not come here, but goes to `verify_token.ts`.
 *
 * @module
 */
import type { Credential } from "../../contracts/membership/joining.ts";
import { type KeyRecord, needsApproval, tokenDigest, type TokenRecord } from "../../fleet/logins/records.ts";
import type { Membership } from "./receipts.ts";

/** A join token whose secret the client has shown. */
export type ProvenToken = Omit<Membership, "deviceId">;

/** What a client has proven, and what the registry knows about its key. */
export interface LoginEvidence {
  readonly purpose: Credential["purpose"];
  /** Null unless the client sent a join token with the right secret. */
  readonly token: ProvenToken | null;
  /** Null unless the client sent a receipt that a callout issued for this key. */
  readonly receipt: Membership | null;
  /** The registry's record of the key. */
  readonly known: KeyRecord | undefined;
  /** Whether the key has signed the purpose, the server's nonce and the id from {@link fleetIdOf}. */
  readonly isSigned: boolean;
  isRevoked(deviceId: string): boolean;
}

export type LoginStep =
  /** The client learns nothing but that its login has failed. */
  | { readonly action: "refuse"; readonly reason: "UnknownJoinToken" | "UnknownDevice" | "BadSignature" }
  | { readonly action: "tellRevoked" | "relist" | "useKnownRecord" | "join" };

interface DecisionRow<Facts, Result> {
  readonly when: (facts: Facts) => boolean;
  readonly result: Result;
}

export const STEP_ROWS: readonly DecisionRow<LoginEvidence, LoginStep>[] = [
  // A stranger has no valid token, no valid receipt and no record.
  { when: (it) => isStranger(it) && it.purpose === "join", result: { action: "refuse", reason: "UnknownJoinToken" } },
  { when: (it) => isStranger(it), result: { action: "refuse", reason: "UnknownDevice" } },
  // Every later row relies on this one: the client has the key that it names.
  { when: (it) => !it.isSigned, result: { action: "refuse", reason: "BadSignature" } },
  // The client has a receipt for an earlier admission that the registry has lost. The registry may have lost a
  // revocation too, so even a device that is not known to be revoked needs approval again.
  { when: (it) => hasForgottenReceipt(it) && hasRevokedReceipt(it), result: { action: "tellRevoked" } },
  { when: (it) => hasForgottenReceipt(it), result: { action: "relist" } },
  // A known key needs no valid token or receipt, and no token changes its record once it is approved or revoked.
  { when: (it) => it.known !== undefined && !triesAnotherToken(it), result: { action: "useKnownRecord" } },
  // The join still fails if the token is revoked, expired or used up.
  { when: (it) => it.token !== null, result: { action: "join" } },
];

export function stepFor(evidence: LoginEvidence): LoginStep {
  // No row applies to a waiting key that has come with an unknown token, or with a wrong secret.
  return STEP_ROWS.find(({ when }) => when(evidence))?.result ?? { action: "refuse", reason: "UnknownJoinToken" };
}

export interface StandingFacts {
  /** The key's record after the {@link LoginStep}. */
  readonly record: KeyRecord;
  readonly isIdRevoked: boolean;
  /** Whether the receipt, valid or not, names the id that the key had before a handover. */
  readonly claimsFormerId: boolean;
}

/** Only `Admitted` lets a client log in as a device. Each other standing is the reason for refusing that login. */
export type KeyStanding = "Admitted" | "NotApproved" | "Renamed" | "Revoked";

export const STANDING_ROWS: readonly DecisionRow<StandingFacts, KeyStanding>[] = [
  { when: ({ isIdRevoked, record }) => record.state === "revoked" || isIdRevoked, result: "Revoked" },
  { when: ({ record }) => needsApproval(record), result: "NotApproved" },
  // The device would use the subjects of its former id. After a refusal it asks why, and so learns its new id.
  { when: ({ claimsFormerId }) => claimsFormerId, result: "Renamed" },
  { when: ({ record }) => record.state === "joined" || record.state === "admitted", result: "Admitted" },
];

export function keyStandingOf(facts: StandingFacts): KeyStanding {
  // A state that no row knows admits nobody.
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
 * The fleet id that the client must have signed; undefined for a stranger. After the loss of the bucket, a new token has
 * another fleet id than the key's record.
 */
export function fleetIdOf(
  { known, receipt, token }: Pick<LoginEvidence, "known" | "receipt" | "token">,
): string | undefined {
  return (receipt ?? token ?? known)?.fleetId;
}

/** Whether the registry lacks an admission that the receipt proves. A backup may have the key from before its approval. */
export function isForgotten(receipt: Membership, record: KeyRecord | undefined): boolean {
  if (record === undefined) return true;
  const isKnownId = receipt.deviceId === record.deviceId || receipt.deviceId === record.formerId;
  return record.state === "waiting" || (record.state !== "revoked" && !isKnownId);
}

/**
 * Whether a key that waits for approval with one token may start over with another token. A revoked key may not. The
 * old token does not get its use back. A callout that stops between its two writes can cost the new token a second use,
 * because other callouts only write records that are missing.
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
