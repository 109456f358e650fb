import { assertEquals, assertStrictEquals, assertThrows } from "@std/assert";
import { type AccessRule, accessRule } from "../../contracts/access/access_rule.ts";
import {
  addRule,
  confirmRule,
  deleteRule,
  finishRotation,
  revokeRule,
  rotateToken,
  setRule,
  storedToken,
  suspendRule,
} from "./rule_changes.ts";

const DAY_MS = 86_400_000;
const day = (days: number) => new Date(Date.parse("2026-06-01T00:00:00Z") + days * DAY_MS).toISOString();
const on = (days: number, name = "stock") => ({ name, changedAt: day(days), author: { command: "fleetctl" } });
const digest = (digit: string) => digit.repeat(64);
const NORTH = { role: "reader" as const, selectors: [{ region: "north" }] };
const asProgram = (digit: string, days = 90) => (
  { ...NORTH, holder: "program" as const, tokens: [storedToken(digest(digit), day(0), days * DAY_MS)] }
);
const PROGRAM = addRule(null, on(0), asProgram("a"));
const PERSON = addRule(null, on(0, "Ana"), { ...NORTH, holder: "person", tokens: [] });
const expiries = ({ tokens }: AccessRule) => tokens.map(({ expiresAt, sha256 }) => [sha256[0], expiresAt]);

Deno.test("adding replaces only a revoked rule, and forgets its tokens", () => {
  for (const found of [PROGRAM, suspendRule(PROGRAM), "unreadable" as const]) {
    assertThrows(() => addRule(found, on(1), asProgram("b")), Error, "Cannot add");
  }
  assertEquals(expiries(addRule(revokeRule(PROGRAM, on(1)), on(2), asProgram("b"))), [["b", day(90)]]);
  assertThrows(() => addRule(revokeRule(PERSON, on(1)), on(2), asProgram("b")), Error, "a person's revoked rule");
});

Deno.test("a change keeps the tokens and the state, and selectors end --all-devices", () => {
  const wide = setRule(suspendRule(PROGRAM), on(1), { scope: { allDevices: true, selectors: [] } });
  assertEquals(setRule(wide, on(1), { role: "help-desk" }), { ...wide, role: "help-desk" });
  const narrow = setRule(wide, on(2), { scope: { selectors: [{ a: "1" }] } });
  assertEquals(narrow, { ...PROGRAM, ...on(2), state: "suspended", selectors: [{ a: "1" }] });
});

Deno.test("a rotation keeps the old token for the overlap, but never beyond its expiry", () => {
  const rotate = (rule: AccessRule, days: number, digit: string, overlapDays: number) =>
    rotateToken(rule, on(days), { sha256: digest(digit), overlapMs: overlapDays * DAY_MS });
  const rotated = rotate(PROGRAM, 10, "b", 1);
  assertEquals(expiries(rotated), [["a", day(11)], ["b", day(100)]]);
  assertEquals(expiries(rotate(PROGRAM, 95, "b", 1)), [["a", day(90)], ["b", day(185)]]);
  assertThrows(() => rotate(rotated, 10.9, "c", 1), Error, "fleetctl access rotate stock --finish");
  assertEquals(expiries(rotate(rotated, 11, "c", 1)), [["b", day(12)], ["c", day(101)]]);
  assertEquals(expiries(rotate(rotated, 10, "c", 0)), [["c", day(100)]]);
  assertEquals(expiries(finishRotation(rotated, on(10))), [["b", day(100)]]);
  assertThrows(() => rotate(PERSON, 1, "b", 1), Error, "a person has no token");
});

Deno.test("a lost new token can be replaced while the old one is valid, which stays as it is", () => {
  const rotation = { sha256: digest("c"), overlapMs: DAY_MS };
  const rotated = rotateToken(PROGRAM, on(10), { sha256: digest("b"), overlapMs: 7 * DAY_MS });
  assertThrows(() => rotateToken(rotated, on(11), rotation), Error, "fleetctl access rotate stock --replace-new");
  const replace = (rule: AccessRule, days: number) => rotateToken(rule, on(days), { ...rotation, replaceNew: true });
  assertEquals(expiries(replace(rotated, 11)), [["a", day(17)], ["c", day(101)]]);
  for (const rule of [PROGRAM, rotated]) assertThrows(() => replace(rule, 17), Error, "no old token");
});

Deno.test("nothing but adding or deleting changes a revoked rule", () => {
  const revoked = revokeRule(PROGRAM, on(1));
  assertStrictEquals(suspendRule(revoked), revoked);
  assertStrictEquals(revokeRule(revoked, on(2)), revoked);
  assertThrows(() => confirmRule(revoked, on(2)), Error, "it is revoked");
  assertThrows(() => setRule(revoked, on(2), { role: "reader" }), Error, "it is revoked");
  assertThrows(() => rotateToken(revoked, on(2), { sha256: digest("b"), overlapMs: 0 }), Error, "it is revoked");
  assertEquals(deleteRule(revoked, on(2)), null);
  assertThrows(() => deleteRule(PERSON, on(2)), Error, "only a revoked rule");
});

Deno.test("an unreadable rule can be revoked", () => {
  assertEquals(accessRule(revokeRule("unreadable", on(1)), "").state, "revoked");
});
