import { assertEquals, assertThrows } from "@std/assert";
import { nkeys } from "./nats_core.ts";
import { publicNkeyOf } from "./nkey.ts";

const seedOf = (pair: { getSeed(): Uint8Array }) => new TextDecoder().decode(pair.getSeed());

Deno.test("publicNkeyOf() agrees with the NATS package for user, account and curve keys", () => {
  for (const pair of [nkeys.createUser(), nkeys.createAccount(), nkeys.createCurve()]) {
    assertEquals(publicNkeyOf(seedOf(pair)), pair.getPublicKey(), seedOf(pair));
  }
});

Deno.test("publicNkeyOf() refuses a damaged seed, and a public key", () => {
  const seed = seedOf(nkeys.createUser());
  const mistyped = seed.slice(0, 9) + (seed[9] === "A" ? "B" : "A") + seed.slice(10);
  for (const text of [mistyped, seed.slice(0, -1), `${seed}A`, publicNkeyOf(seed), ""]) {
    assertThrows(() => publicNkeyOf(text));
  }
});
