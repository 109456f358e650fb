/**
 * A program as a user of the earlier release may have written it. It stays as it is: what it needs changed, every such
 * program would need changed.
 *
 * @module
 */
import { assertEquals, assertThrows } from "@std/assert";
import {
  decodeBytes,
  type Decoded,
  type Decoder,
  flag,
  FleetError,
  integer,
  isOptional,
  object,
  type ObjectOf,
  OPTIONAL,
  optional,
  type OptionalDecoder,
  type OptionalKeys,
  Sha256Stream,
  type Simplify,
  text,
} from "../../mod.ts";

const shape = {
  name: text({ what: "a name", maxChars: 8 }),
  seats: integer(1, 9),
  heated: optional(flag),
};
const van = object(shape);
type Van = Decoded<typeof van>;

const own: OptionalDecoder<string> = Object.assign((value: unknown) => String(value), { [OPTIONAL]: true as const });
const withOwn: Decoder<{ readonly note?: string }> = object({ note: own });

function hash(digest: Sha256Stream, ...parts: readonly string[]): string {
  for (const part of parts) digest.update(new TextEncoder().encode(part));
  return digest.hex();
}

Deno.test("a program written against the earlier release decodes its own documents", () => {
  const small: Van = { name: "a", seats: 2 };
  const same: ObjectOf<typeof shape> = small;
  const absent: OptionalKeys<typeof shape> = "heated";
  const merged: Simplify<Van & { readonly wheels: number }> = { ...same, wheels: 4 };
  assertEquals(decodeBytes(van, new TextEncoder().encode(JSON.stringify(merged)), 100), small);
  assertEquals([isOptional(shape[absent]), isOptional(shape.name), withOwn({}, "")], [true, false, {}]);
  const error = assertThrows(() => van({ name: "a", seats: 10 }, ""), FleetError);
  assertEquals([error.code, error.field], ["E_DECODE", "seats"]);
});

Deno.test("a program written against the earlier release computes digests", () => {
  const digest = new Sha256Stream(3);
  assertEquals(hash(digest, "a", "bc"), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
  assertEquals(digest.sizeBytes, 3);
  assertEquals(assertThrows(() => hash(digest, "d"), FleetError).code, "E_BYTE_LIMIT");
});
