/**
 * What administrators do with join tokens.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import type { JoinFile } from "../../contracts/joining.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import { KEYS, tokenDigest, type TokenRecord, tokenRefusal, TOKENS } from "./records.ts";

export type TokenTerms = Pick<
  TokenRecord,
  "createdAt" | "expiresAt" | "groups" | "labels" | "prefix" | "requiresApproval" | "uses"
>;

const randomHex = (bytes: number) => randomBytes(bytes).toString("hex");

/** Only the result has the secret. */
export async function createToken(
  bucket: KvBucket,
  terms: TokenTerms,
): Promise<Pick<JoinFile, "fleetId" | "token"> & { id: string }> {
  // The first token makes it up. Each key keeps the one that it joined with, so a lost bucket may bring a new one.
  const fleetId = (await TOKENS.list(bucket))[0]?.record.fleetId ?? randomHex(16);
  while (true) {
    const id = randomHex(4);
    const token = `${id}.${randomHex(32)}`;
    const record = { ...terms, fleetId, secretSha256: tokenDigest(token), used: 0 };
    if (await TOKENS.write(bucket, id, record)) return { id, fleetId, token };
  }
}

/**
 * Devices that have joined stay in. Those that wait are taken off the list, and may join with another token.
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

/** @returns null if there is no such token */
export function confirmToken(bucket: KvBucket, id: string): Promise<TokenRecord | null> {
  return TOKENS.change(bucket, id, ({ unconfirmed: _, ...rest }) => rest);
}

/** After a restore: a token may have been revoked or used up since the backup. */
export async function distrustTokens(bucket: KvBucket, nowMs: number): Promise<void> {
  for (const { name, record } of await TOKENS.list(bucket)) {
    if (tokenRefusal(record, nowMs) === null) {
      await TOKENS.change(bucket, name, (token) => ({ ...token, unconfirmed: true }));
    }
  }
}
