import { assertEquals, assertThrows } from "@std/assert";
import { decodeJwt } from "jose";
import { EncryptionKey, newCalloutSeed, SigningKey } from "../../lib/bus/admin/callout_keys.ts";
import { CALLOUT_REQUEST_MAX_BYTES, openRequest, sealAnswer } from "./login_protocol.ts";

const server = new EncryptionKey(newCalloutSeed("encryption"));
const keys = {
  signing: new SigningKey(`${newCalloutSeed("signing")} \n`),
  encryption: new EncryptionKey(newCalloutSeed("encryption")),
};
const nats = {
  type: "authorization_request",
  server_id: { id: "N".repeat(56) },
  user_nkey: "U".repeat(56),
  client_info: {},
  connect_opts: {},
};
const encode = (text: string) => new TextEncoder().encode(text);
const jwt = (changes = {}) => keys.signing.issue({ sub: keys.signing.publicKey, nats: { ...nats, ...changes } });
const sealed = (text: string) => server.seal(encode(text), keys.encryption.publicKey);
const open = (bytes: Uint8Array) => openRequest(keys, bytes, server.publicKey);

Deno.test("a request must be encrypted, intact, complete and small", () => {
  const padded = (sizeBytes: number) => sealed(jwt().padEnd(sizeBytes - sealed("").length, "A"));
  open(padded(CALLOUT_REQUEST_MAX_BYTES));
  assertThrows(() => openRequest(keys, sealed(jwt()), ""), Error, "not encrypted");
  for (
    const [bytes, problem] of [
      [padded(CALLOUT_REQUEST_MAX_BYTES + 1), "more than"],
      [encode(jwt()), "not encrypted"],
      [encode("xkv1"), "not encrypted"],
      [sealed(jwt()).subarray(0, -1), "not encrypted"],
      [sealed("hello"), "is not JSON"],
      [sealed(jwt({ type: "user" })), "nats.type"],
      [sealed(jwt({ user_nkey: undefined })), "nats.user_nkey"],
    ] as const
  ) assertThrows(() => open(bytes), Error, problem);
});

Deno.test("a login expires in the last tenth of its token's lifetime", () => {
  const ends = [0, 0.5, 0.999].map((random) => {
    const answer = sealAnswer(keys, open(sealed(jwt())), { admitted: true, deviceId: "a", expiresS: 1_000 }, 0, random);
    const text = new TextDecoder().decode(server.open(answer, keys.encryption.publicKey) ?? undefined);
    return decodeJwt(decodeJwt<{ nats: { jwt: string } }>(text).nats.jwt).exp;
  });
  assertEquals(ends, [1_000, 950, 901]);
});
