/**
 * Turns nkeys into keys of the runtime, whose Ed25519 is about 100 times as fast as that of the NATS package.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createPrivateKey, createPublicKey, type KeyObject } from "node:crypto";
import { nkeys } from "./nats_core.ts";

const BASE32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/** Extracts the 32 bytes of the key. They follow a prefix of two bytes in a seed, and of one byte in a public key. */
export function keyBytes(nkey: string): Uint8Array {
  const bits = Array.from(nkey, (letter) => BASE32.indexOf(letter).toString(2).padStart(5, "0")).join("");
  const key = bits.slice(nkey.startsWith("S") ? 16 : 8);
  return Uint8Array.from({ length: 32 }, (_, index) => parseInt(key.slice(8 * index, 8 * index + 8), 2));
}

/**
 * The prefixes that turn the bytes of an Ed25519 seed into a PKCS #8 document, and those of a public key into SPKI (RFC
 * 8410).
 */
const PKCS8_PREFIX = Buffer.from("302e020100300506032b657004220420", "hex");
const SPKI_PREFIX = Buffer.from("302a300506032b6570032100", "hex");
/** The PKCS #8 prefix for the X25519 seed of a curve key. */
const CURVE_PKCS8_PREFIX = Buffer.from("302e020100300506032b656e04220420", "hex");
const SEED_LENGTH = 58;

export function privateKeyOf(seed: string): KeyObject {
  const prefix = seed.startsWith("SX") ? CURVE_PKCS8_PREFIX : PKCS8_PREFIX;
  return createPrivateKey({ key: Buffer.concat([prefix, keyBytes(seed)]), format: "der", type: "pkcs8" });
}

/** The public nkey of a seed: its kind, the key and a checksum, in base 32. @throws {Error} unless the seed is valid */
export function publicNkeyOf(seed: string): string {
  // Validate the seed. The NATS package checks its kind and checksum without computing a key.
  nkeys.fromSeed(Buffer.from(seed));
  if (seed.length !== SEED_LENGTH) throw new Error(`it does not have ${SEED_LENGTH} characters`);
  const key = createPublicKey(privateKeyOf(seed)).export({ format: "der", type: "spki" }).subarray(SPKI_PREFIX.length);
  const bytes = [BASE32.indexOf(seed.charAt(1)) << 3, ...key];
  const checksum = crc16(bytes);
  const bits = [...bytes, checksum & 0xff, checksum >> 8].map((byte) => byte.toString(2).padStart(8, "0")).join("");
  return bits.replace(/.{5}/g, (letter) => BASE32.charAt(parseInt(letter, 2)));
}

/** CRC-16/XMODEM. */
function crc16(bytes: readonly number[]): number {
  let crc = 0;
  for (const byte of bytes) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = (crc << 1 ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff;
  }
  return crc;
}

export function publicKeyOf(nkey: string): KeyObject {
  return createPublicKey({ key: Buffer.concat([SPKI_PREFIX, keyBytes(nkey)]), format: "der", type: "spki" });
}
