import { assertEquals } from "@std/assert";
import { type KeyRecord, tokenDigest, type TokenRecord } from "../../fleet/logins/records.ts";
import { pure } from "../../testing/pure.ts";
import {
  fleetIdOf,
  type KeyStanding,
  keyStandingOf,
  type LoginEvidence,
  provenToken,
  STANDING_ROWS,
  type StandingFacts,
  STEP_ROWS,
  stepFor,
} from "./key_login_rules.ts";

const NOW = "2026-11-30T08:00:00.000Z";
const token = { fleetId: "fleet", tokenId: "0000000a" };
const otherToken = { ...token, tokenId: "0000000b" };
const receipt = { ...token, deviceId: "till-1" };
const keyIn = (state: KeyRecord["state"], more: Partial<KeyRecord> = {}): KeyRecord => ({
  ...receipt,
  state,
  since: NOW,
  ...more,
});

const STRANGER = { token: null, receipt: null, known: undefined, isSigned: true, isRevoked: () => false };
const joins = (facts: Partial<LoginEvidence>): LoginEvidence => ({ ...STRANGER, purpose: "join", ...facts });
const asks = (facts: Partial<LoginEvidence>): LoginEvidence => ({ ...STRANGER, purpose: "ask", ...facts });
const logsIn = (facts: Partial<LoginEvidence>): LoginEvidence => ({ ...STRANGER, purpose: "device", ...facts });
const isRevoked = (deviceId: string) => deviceId === receipt.deviceId;
const [waiting, admitted, revoked] = [keyIn("waiting"), keyIn("admitted"), keyIn("revoked")];

/** Who comes, with which evidence, and the step's reason or action. */
const STEP_CASES: readonly [string, LoginEvidence, string][] = [
  ["a new key without a valid token", joins({ isSigned: false }), "UnknownJoinToken"],
  ["a new key that logs in without a valid receipt", logsIn({ isSigned: false }), "UnknownDevice"],
  ["a new key that asks without a valid receipt", asks({ isSigned: false }), "UnknownDevice"],
  ["a valid token with a wrong signature", joins({ token, isSigned: false }), "BadSignature"],
  ["a valid receipt with a wrong signature", logsIn({ receipt, isSigned: false }), "BadSignature"],
  ["a known key with a wrong signature", logsIn({ known: admitted, isSigned: false }), "BadSignature"],
  ["a forgotten key whose id is revoked", logsIn({ receipt, isRevoked }), "tellRevoked"],
  ["a forgotten key with its receipt", logsIn({ receipt }), "relist"],
  ["a key whose approval is forgotten", asks({ receipt, known: waiting }), "relist"],
  ["a key whose id is forgotten", logsIn({ receipt, known: keyIn("admitted", { deviceId: "x" }) }), "relist"],
  ["an admitted key with its receipt", logsIn({ receipt, known: admitted }), "useKnownRecord"],
  ["an admitted key without a valid receipt", logsIn({ known: admitted }), "useKnownRecord"],
  ["an admitted key without a valid token", joins({ known: admitted }), "useKnownRecord"],
  ["an admitted key with another token", joins({ token: otherToken, known: admitted }), "useKnownRecord"],
  [
    "a key with the receipt of its former id",
    logsIn({ receipt, known: keyIn("admitted", { deviceId: "x", formerId: receipt.deviceId }) }),
    "useKnownRecord",
  ],
  [
    "a revoked key with the receipt of another id",
    logsIn({ receipt, known: keyIn("revoked", { deviceId: "x" }) }),
    "useKnownRecord",
  ],
  ["a revoked key with another token", joins({ token: otherToken, known: revoked }), "useKnownRecord"],
  ["a waiting key with its own token", joins({ token, known: waiting }), "useKnownRecord"],
  ["a waiting key that logs in", logsIn({ known: waiting }), "useKnownRecord"],
  [
    "a waiting key with a revoked id and another token",
    joins({ token: otherToken, known: waiting, isRevoked }),
    "useKnownRecord",
  ],
  ["a new key with a valid token", joins({ token }), "join"],
  ["a waiting key with another token", joins({ token: otherToken, known: waiting }), "join"],
  ["a waiting key without a valid token", joins({ known: waiting }), "UnknownJoinToken"],
];

function stepName(evidence: LoginEvidence): string {
  const step = stepFor(evidence);
  return step.action === "refuse" ? step.reason : step.action;
}

for (const [who, evidence, expected] of STEP_CASES) {
  pure(`stepFor() returns ${expected} for ${who}`, () => assertEquals(stepName(evidence), expected));
}

const withRecord = (record: KeyRecord, facts: Partial<StandingFacts> = {}): StandingFacts => ({
  record,
  isIdRevoked: false,
  claimsFormerId: false,
  ...facts,
});

const STANDING_CASES: readonly [string, StandingFacts, KeyStanding][] = [
  ["a revoked key", withRecord(revoked), "Revoked"],
  ["a revoked key that claims its former id", withRecord(revoked, { claimsFormerId: true }), "Revoked"],
  ["an admitted key whose id is revoked", withRecord(admitted, { isIdRevoked: true }), "Revoked"],
  ["a waiting key whose id is revoked", withRecord(waiting, { isIdRevoked: true }), "Revoked"],
  ["a waiting key", withRecord(waiting), "NotApproved"],
  [
    "a returning key that claims its former id",
    withRecord(keyIn("returning"), { claimsFormerId: true }),
    "NotApproved",
  ],
  ["an admitted key that claims its former id", withRecord(admitted, { claimsFormerId: true }), "Renamed"],
  ["a key that has just joined", withRecord(keyIn("joined")), "Admitted"],
  ["an admitted key", withRecord(admitted), "Admitted"],
];

for (const [who, facts, expected] of STANDING_CASES) {
  pure(`keyStandingOf() returns ${expected} for ${who}`, () => assertEquals(keyStandingOf(facts), expected));
}

pure("each row of both tables decides at least one of these cases", () => {
  const stepRows = STEP_CASES.map(([, evidence]) => STEP_ROWS.find(({ when }) => when(evidence)));
  assertEquals(STEP_ROWS.filter((row) => !stepRows.includes(row)), []);
  const standingRows = STANDING_CASES.map(([, facts]) => STANDING_ROWS.find(({ when }) => when(facts)));
  assertEquals(STANDING_ROWS.filter((row) => !standingRows.includes(row)), []);
});

pure("a join token is refused without its secret", () => {
  const whole = `${token.tokenId}.${"a".repeat(64)}`;
  const record: TokenRecord = {
    fleetId: token.fleetId,
    secretSha256: tokenDigest(whole),
    prefix: "till",
    groups: [],
    labels: {},
    uses: 1,
    used: 0,
    requiresApproval: false,
    createdAt: NOW,
  };
  assertEquals(provenToken(whole, record), token);
  assertEquals(provenToken(whole, undefined), null);
  for (
    const wrong of [token.tokenId, `${token.tokenId}.${"b".repeat(64)}`, `${token.tokenId}.${record.secretSha256}`]
  ) {
    assertEquals(stepName(joins({ token: provenToken(wrong, record) })), "UnknownJoinToken", wrong);
  }
});

pure("a client signs the fleet id of its valid receipt or token, or else that of its record", () => {
  const known = keyIn("admitted", { fleetId: "before the loss" });
  assertEquals(fleetIdOf({ receipt, token: null, known }), "fleet");
  assertEquals(fleetIdOf({ receipt: null, token, known }), "fleet");
  assertEquals(fleetIdOf({ receipt: null, token: null, known }), "before the loss");
});
