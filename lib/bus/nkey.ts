/**
 * Turns nkeys into keys of the runtime, whose Ed25519 is about 100 times as fast as that of the NATS package.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createPrivateKey, createPublicKey, type KeyObject } from "node:crypto";

const BASE32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/** The 32 bytes that follow a seed's two prefix bytes, or a public key's one. */
export function keyBytes(nkey: string): Uint8Array {
  const bits = Array.from(nkey, (letter) => BASE32.indexOf(letter).toString(2).padStart(5, "0")).join("");
  const key = bits.slice(nkey.startsWith("S") ? 16 : 8);
  return Uint8Array.from({ length: 32 }, (_, index) => parseInt(key.slice(8 * index, 8 * index + 8), 2));
}

/** What turns the bytes of an Ed25519 seed into a PKCS #8 document, and those of a public key into SPKI (RFC 8410). */
const PKCS8_PREFIX = Buffer.from("302e020100300506032b657004220420", "hex");
const SPKI_PREFIX = Buffer.from("302a300506032b6570032100", "hex");

export function privateKeyOf(seed: string): KeyObject {
  return createPrivateKey({ key: Buffer.concat([PKCS8_PREFIX, keyBytes(seed)]), format: "der", type: "pkcs8" });
}

export function publicKeyOf(nkey: string): KeyObject {
  return createPublicKey({ key: Buffer.concat([SPKI_PREFIX, keyBytes(nkey)]), format: "der", type: "spki" });
}
