import { assertEquals } from "@std/assert";
import type { AccessRule } from "../../contracts/access/access_rule.ts";
import { accessAlarm } from "./access_alarm.ts";

const day = (days: number) => new Date(Date.parse("2026-06-01T00:00:00Z") + days * 86_400_000).toISOString();

/** A rule with a token from day 0 for each of these lifetimes, in days. */
function rule(name: string, state: AccessRule["state"], ...lifetimes: number[]): AccessRule {
  const tokens = lifetimes.map((days) => ({ sha256: "a".repeat(64), createdAt: day(0), expiresAt: day(days) }));
  const stamp = { changedAt: day(0), author: { command: "fleetctl" } };
  return { schema: 1, name, holder: "program", role: "reader", selectors: [], state, tokens, ...stamp };
}

Deno.test("the alarm warns 14 days before a token expires, or in the last quarter of a short life", () => {
  for (const [lifetime, warnsAfter] of [[90, 76], [4, 3]] as const) {
    const rules = [rule("stock", "active", lifetime)];
    const at = (days: number, offsetMs: number) => accessAlarm(rules, Date.parse(day(days)) + offsetMs);
    const tokens = { count: 1, names: ["stock"], firstAt: day(lifetime) };
    const suspended = { count: 0, names: [] };
    assertEquals(at(warnsAfter, 0), undefined);
    assertEquals(at(warnsAfter, 1), { suspended, expiring: tokens });
    assertEquals(at(lifetime, -1), { suspended, expiring: tokens });
    assertEquals(at(lifetime, 0), { suspended, expired: tokens });
  }
});

Deno.test("the alarm names suspended rules, and ignores revoked rules and replaced tokens", () => {
  const rules = [rule("Ana", "suspended"), rule("gone", "revoked", 1), rule("rotated", "active", 1, 90)];
  assertEquals(accessAlarm(rules, Date.parse(day(2))), { suspended: { count: 1, names: ["Ana"] } });
});
