/**
 * Decides which access rules need an administrator.
 *
 * @module
 */
import type { AccessRule } from "../../contracts/access/access_rule.ts";
import { defined } from "../../contracts/core/defined.ts";
import { lifetimeMsOf } from "../access_rules/rule_changes.ts";
import { CREDENTIALS_EXPIRY_WARNING_MS } from "../devices/advice/advice.ts";
import { ALARM_NAMES_MAX, type AlarmOf } from "../ports/alarms.ts";

/** A short-lived token gets its warning in this last part of its life, or it would have one from the start. */
const WARNED_PART_OF_LIFETIME = 1 / 4;

/** The alarm about suspended rules and expiring tokens, or undefined if there are none. */
export function accessAlarm(rules: readonly AccessRule[], nowMs: number): AlarmOf["access"] | undefined {
  const suspended = rules.filter(({ state }) => state === "suspended").map(({ name }) => name).sort();
  const expiring = rules.flatMap(({ name, state, tokens }) => {
    const token = tokens.at(-1);
    if (token === undefined || state !== "active") return [];
    const warningMs = Math.min(CREDENTIALS_EXPIRY_WARNING_MS, lifetimeMsOf(token) * WARNED_PART_OF_LIFETIME);
    return Date.parse(token.expiresAt) - nowMs < warningMs ? [{ name, expiresAt: token.expiresAt }] : [];
  }).sort((a, b) => Date.parse(a.expiresAt) - Date.parse(b.expiresAt));
  if (suspended.length + expiring.length === 0) return undefined;
  // The two lists are separate, so that forgotten tokens cannot hide one that a program still uses.
  const tokensThat = (haveExpired: boolean) => {
    const tokens = expiring.filter(({ expiresAt }) => Date.parse(expiresAt) <= nowMs === haveExpired);
    const names = tokens.slice(0, ALARM_NAMES_MAX).map(({ name }) => name);
    return tokens[0] && { count: tokens.length, names, firstAt: tokens[0].expiresAt };
  };
  return defined({
    suspended: { count: suspended.length, names: suspended.slice(0, ALARM_NAMES_MAX) },
    expiring: tokensThat(false),
    expired: tokensThat(true),
  });
}
