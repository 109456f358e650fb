import { assertEquals } from "@std/assert";
import { agentReleaseSpec } from "../releases/agent_release.ts";
import { decodeError, flag, integer, list, map, nullable, object, optional, refined, structureOf } from "./codec.ts";
import { unknownMembers } from "./decode_problems.ts";
import { decodeProblems } from "../../testing/decode_problems.ts";
import { groupName } from "./formats.ts";
import { targetSelector } from "../resources/placement.ts";

const messages = (...args: Parameters<typeof decodeProblems>) => decodeProblems(...args).map(({ message }) => message);

Deno.test("decodeProblems() is empty for a valid document", () => {
  assertEquals(messages(object({ a: integer(0), b: optional(flag) }), { a: 1 }), []);
});

Deno.test("decodeProblems() names every member that is wrong, missing or unknown", () => {
  const decoder = object({ a: integer(0), b: flag, c: object({ d: integer(1, 2), e: flag }), o: optional(flag) });
  assertEquals(messages(decoder, { a: -1, c: { d: 3, f: 1 }, z: 1, o: null }), [
    "a: is -1, must be from 0 to 9007199254740991",
    "b: is missing",
    "c.d: is 3, must be from 1 to 2",
    "c.e: is missing",
    "o: must be true or false, not null",
    "c.f: is unknown, expected one of d, e",
    "z: is unknown, expected one of a, b, c, o",
  ]);
});

Deno.test("decodeProblems() looks into lists and maps", () => {
  const decoder = object({ l: list(integer(1, 3), 9), m: map(groupName, flag, 9) });
  assertEquals(messages(decoder, { l: [1, 9, "x"], m: { a: 1, b: true } }), [
    "l[1]: is 9, must be from 1 to 3",
    "l[2]: must be an integer, not a string",
    "m.a: must be true or false, not a number",
  ]);
});

Deno.test("decodeProblems() names every wrong key of a map, and a wrong length beside wrong items", () => {
  const decoder = object({ l: list(flag, 1), m: map(groupName, flag, 2) });
  assertEquals(messages(decoder, { l: [true, 1], m: { "a b": true, "-": true, c: 1 } }), [
    "l: has 2 items, at most 1",
    "l[1]: must be true or false, not a number",
    "m: has 3 members, at most 2",
    'm."a b": is not a group name (letters, digits and . _ : / -)',
    "m.-: is not a group name (letters, digits and . _ : / -)",
    "m.c: must be true or false, not a number",
  ]);
});

Deno.test("decodeProblems() reports a document-level problem when every member is valid", () => {
  const pair = refined(object({ a: integer(0), b: integer(0) }), (value) => {
    if (value.a > value.b) throw decodeError("a", "must not be above b");
    return value;
  });
  assertEquals(messages(pair, { a: 2, b: 1 }), ["a: must not be above b"]);
  assertEquals(messages(list(integer(0), 1), [1, 2]), ["document: has 2 items, at most 1"]);
  assertEquals(messages(map(groupName, flag, 9), { "-": true }), [
    "-: is not a group name (letters, digits and . _ : / -)",
  ]);
});

Deno.test("decodeProblems() accepts null where the decoder does, and refuses it elsewhere", () => {
  assertEquals(messages(nullable(object({ a: flag })), null), []);
  assertEquals(messages(object({ a: flag }), null), ["document: must be an object, not null"]);
  assertEquals(messages(object({ a: flag }), [1]), ["document: must be an object, not a list"]);
  assertEquals(messages(object({ a: object({ b: flag }) }), { a: "b" }), ["a: must be an object with b, not a string"]);
});

const paths = (...args: Parameters<typeof unknownMembers>) => unknownMembers(...args).map(({ path }) => path);

Deno.test("unknownMembers() names what an object's decoder ignores, with the names that it knows", () => {
  const decoder = object({ a: integer(0), b: optional(flag) });
  assertEquals(unknownMembers(decoder, { a: 1, c: 2 }), [{ path: "c", name: "c", known: ["a", "b"] }]);
  assertEquals(unknownMembers(decoder, { a: 1, b: true }), []);
});

Deno.test("unknownMembers() looks into lists, maps, optional, nullable and refined members", () => {
  const inner = object({ x: integer(0) });
  const decoder = refined(
    object({ l: list(inner, 9), m: map((value) => String(value), inner, 9), o: optional(inner), n: nullable(inner) }),
    (value) => value,
  );
  const value = { l: [{ x: 1 }, { y: 1 }], m: { any: { z: 1 } }, o: { x: 1, q: 1 }, n: { w: 1 } };
  assertEquals(paths(decoder, value), ["l[1].y", "m.any.z", "o.q", "n.w"]);
});

Deno.test("unknownMembers() leaves values of a wrong type to the decoder", () => {
  const decoder = object({ l: list(object({}), 9), o: object({}) });
  assertEquals(paths(decoder, { l: "text", o: [1] }), []);
  assertEquals(paths(decoder, null), []);
  assertEquals(paths(decoder, [{ x: 1 }]), []);
});

Deno.test("unknownMembers() treats inherited names as unknown", () => {
  assertEquals(paths(object({}), JSON.parse('{"__proto__": 1, "toString": 2}')), ["__proto__", "toString"]);
});

Deno.test("unknownMembers() knows the members of a release, and leaves matchExpressions alone", () => {
  const artifact = { arch: "x86_64", form: "script", url: "https://a/b", sha256: "0".repeat(64), maxByte: 1 };
  const spec = { version: "1.0.0", artifacts: [artifact], allowedGroups: ["a"], targetSelector: {}, prioriti: 1 };
  assertEquals(paths(agentReleaseSpec, spec), ["artifacts[0].maxByte", "prioriti"]);
  assertEquals(paths(targetSelector, { matchExpressions: [{ anything: 1 }], matchLabel: {} }), ["matchLabel"]);
});

Deno.test("structureOf() is undefined for scalars and handwritten decoders", () => {
  assertEquals(structureOf(integer(0)), undefined);
  assertEquals(structureOf((value) => value), undefined);
});
