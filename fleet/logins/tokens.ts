/**
 * Creates, extends, confirms and revokes join tokens.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { defined } from "../../contracts/core/defined.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import type { JoinFile } from "../../contracts/membership/joining.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { KEYS, REFUSALS, tokenDigest, type TokenRecord, tokenRefusal, TOKENS } from "./records.ts";

export type TokenTerms = Pick<
  TokenRecord,
  "createdAt" | "expiresAt" | "groups" | "labels" | "prefix" | "requiresApproval" | "uses"
>;

const randomHex = (bytes: number) => randomBytes(bytes).toString("hex");

/** Creates a join token. Only its digest is stored, so the result has the only copy of the secret. */
export async function createToken(
  bucket: KvBucket,
  terms: TokenTerms,
): Promise<Pick<JoinFile, "fleetId" | "token"> & { id: string }> {
  // All join tokens share one fleet id, which is generated along with the first token. If the bucket is lost, a new
  // fleet id is generated. That does not affect devices that have joined, because each device's key keeps the fleet id
  // that it joined with.
  const fleetId = (await TOKENS.list(bucket))[0]?.record.fleetId ?? randomHex(16);
  while (true) {
    const id = randomHex(4);
    const token = `${id}.${randomHex(32)}`;
    const record = { ...terms, fleetId, secretSha256: tokenDigest(token), used: 0 };
    if (await TOKENS.write(bucket, id, record)) return { id, fleetId, token };
  }
}

/**
 * Revokes a join token. Devices that have joined keep their access. Devices that wait for approval are taken off the
 * list, and may join with another token.
 *
 * @returns null if there is no such token
 */
export async function revokeToken(bucket: KvBucket, id: string, revokedAt: string): Promise<TokenRecord | null> {
  const token = await TOKENS.change(bucket, id, ({ unconfirmed: _, ...rest }) => ({ revokedAt, ...rest }));
  if (token === null) return null;
  for (const { name, record, revision } of await KEYS.list(bucket)) {
    if (record.tokenId === id && record.state === "waiting") await bucket.delete(KEYS.key(name), revision);
  }
  return token;
}

export interface Extension {
  /** When the token is to expire, or null for never. */
  readonly expiresAt?: string | null;
  /** The new total number of uses, including those already spent. */
  readonly uses?: number;
}

/**
 * Returns a join token's record with a later expiry or more uses.
 *
 * @throws {FleetError} `E_STATE` if the token is revoked, or would let fewer devices join than before
 */
function applyExtension(id: string, token: TokenRecord, extension: Extension): TokenRecord {
  const refusal = (why: string) => new FleetError(`Cannot extend token/${id}: ${why}`, { code: "E_STATE" });
  const { expiresAt = token.expiresAt ?? null, uses = token.uses } = extension;
  const endMs = (at: string | null | undefined) => at ? Date.parse(at) : Infinity;
  if (token.revokedAt !== undefined) throw refusal("it is revoked");
  if (uses < token.uses) throw refusal(`--uses is the new total, and must be at least ${token.uses}`);
  if (endMs(expiresAt) < endMs(token.expiresAt)) {
    throw refusal(
      `--expires would shorten it, because it lasts ${token.expiresAt ? `until ${token.expiresAt}` : "for ever"}`,
    );
  }
  return defined({ ...token, uses, expiresAt: expiresAt ?? undefined });
}

/**
 * Gives a join token more time or more uses. The secret stays the same, so the devices that have it join when they next
 * ask.
 *
 * @returns null if there is no such token
 * @throws {FleetError} as {@link applyExtension}
 */
export async function extendToken(
  bucket: KvBucket,
  id: string,
  extension: Extension,
  nowMs: number,
): Promise<TokenRecord | null> {
  const token = await TOKENS.change(bucket, id, (stored) => applyExtension(id, stored, extension));
  // Forget the devices that the token has refused, since they can join now. Otherwise they would show as refused again
  // as soon as the token is used up.
  if (token !== null && tokenRefusal(token, nowMs) === null) await bucket.delete(REFUSALS.key(id));
  return token;
}

/**
 * Confirms that a token is still valid after a restore.
 *
 * @returns null if there is no such token
 */
export function confirmToken(bucket: KvBucket, id: string): Promise<TokenRecord | null> {
  return TOKENS.change(bucket, id, ({ unconfirmed: _, ...rest }) => rest);
}

/** Marks the usable tokens as unconfirmed after a restore: they may have been revoked or used up since the backup. */
export async function distrustTokens(bucket: KvBucket, nowMs: number): Promise<void> {
  for (const { name, record } of await TOKENS.list(bucket)) {
    if (tokenRefusal(record, nowMs) === null) {
      await TOKENS.change(bucket, name, (token) => ({ ...token, unconfirmed: true }));
    }
  }
}
