/**
 * A program's API tokens. A token begins with the key of its rule, so one read finds the rule.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { type AccessRule, accessRuleKey } from "../../contracts/access/access_rule.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";

/** The prefix lets scanners for leaked credentials recognize a token. */
const API_TOKEN = /^hfa_([0-9a-f]{32})_[0-9a-f]{64}$/;

/** Makes a token with 256 random bits for the rule with this name. */
export function newApiToken(ruleName: string): string {
  return `hfa_${accessRuleKey(ruleName)}_${randomBytes(32).toString("hex")}`;
}

/** The key of the rule that a token claims, or undefined if the text is no token. */
export function ruleKeyOfToken(token: string): string | undefined {
  return API_TOKEN.exec(token)?.[1];
}

/** Finds a token among those of a rule, expired or not. Comparing digests tells a timing attack nothing of a token. */
export function findApiToken(rule: AccessRule, token: string): AccessRule["tokens"][number] | undefined {
  const digest = sha256Hex(token);
  return rule.tokens.find(({ sha256 }) => sha256 === digest);
}
