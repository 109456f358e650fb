/**
 * The auth callout's two nkeys: an account key that signs its answers, and a curve key that encrypts the exchange.
 *
 * The NATS package creates and validates them. It would also sign and encrypt, but takes 65 ms per login: it computes
 * Ed25519 in JavaScript and repeats the key agreement for each message.
 *
 * @module
 */
import { nkeys } from "@nats-io/nats-core";
import { Buffer } from "node:buffer";
import { type KeyObject, sign } from "node:crypto";
import nacl from "tweetnacl";
import { keyBytes, privateKeyOf, publicNkeyOf } from "../nkey.ts";

/** The maximum number of shared encryption keys that a callout caches. Each server has a new key after each start. */
const CALLOUT_SERVER_KEYS_MAX = 64;

const KINDS = {
  signing: { create: nkeys.createAccount, seedPrefix: "SA", name: "an account" },
  encryption: { create: nkeys.createCurve, seedPrefix: "SX", name: "a curve" },
};

export type CalloutKeyKind = keyof typeof KINDS;

export function newCalloutSeed(kind: CalloutKeyKind): string {
  return new TextDecoder().decode(KINDS[kind].create().getSeed());
}

/**
 * Derives the public key from a seed, for use in the NATS server's configuration.
 *
 * @throws {Error} unless the seed is valid and of the given `kind`
 */
export function calloutPublicKey(kind: CalloutKeyKind, seed: string): string {
  const { name, seedPrefix } = KINDS[kind];
  try {
    if (seed.trim().startsWith(seedPrefix)) return publicNkeyOf(seed.trim());
  } catch {
    // An invalid seed is reported by the error below.
  }
  throw new Error(`it is not the seed of ${name} nkey: 58 characters that start with ${seedPrefix}`);
}

const JWT_HEADER = Buffer.from('{"typ":"JWT","alg":"ed25519-nkey"}').toString("base64url");

export class SigningKey {
  readonly publicKey: string;
  readonly #key: KeyObject;

  constructor(seed: string) {
    this.publicKey = calloutPublicKey("signing", seed);
    this.#key = privateKeyOf(seed.trim());
  }

  /** Signs the claims as a NATS JWT, with this key as its issuer. */
  issue(claims: object): string {
    const payload = Buffer.from(JSON.stringify({ ...claims, iss: this.publicKey })).toString("base64url");
    const signed = `${JWT_HEADER}.${payload}`;
    return `${signed}.${sign(null, Buffer.from(signed), this.#key).toString("base64url")}`;
  }
}

/** The version tag that starts an encrypted message. A nonce and a NaCl box follow it. */
const SEAL_VERSION = Buffer.from("xkv1");
const BOX_OFFSET = SEAL_VERSION.length + nacl.box.nonceLength;
const CURVE_KEY_REGEXP = /^X[A-Z2-7]{55}$/;

export class EncryptionKey {
  readonly publicKey: string;
  readonly #secret: Uint8Array;
  readonly #sharedByPeer = new Map<string, Uint8Array>();

  constructor(seed: string) {
    this.publicKey = calloutPublicKey("encryption", seed);
    this.#secret = keyBytes(seed.trim());
  }

  /** Decrypts a message. Returns null unless `peer` sealed the message for this key. */
  open(sealed: Uint8Array, peer: string): Uint8Array | null {
    const isSealed = sealed.length >= BOX_OFFSET && SEAL_VERSION.equals(sealed.subarray(0, SEAL_VERSION.length));
    if (!isSealed || !CURVE_KEY_REGEXP.test(peer)) return null;
    const nonce = sealed.subarray(SEAL_VERSION.length, BOX_OFFSET);
    return nacl.box.open.after(sealed.subarray(BOX_OFFSET), nonce, this.#sharedKeyWith(peer));
  }

  seal(message: Uint8Array, peer: string): Uint8Array {
    const nonce = crypto.getRandomValues(new Uint8Array(nacl.box.nonceLength));
    return Buffer.concat([SEAL_VERSION, nonce, nacl.box.after(message, nonce, this.#sharedKeyWith(peer))]);
  }

  #sharedKeyWith(peer: string): Uint8Array {
    let shared = this.#sharedByPeer.get(peer);
    if (shared === undefined) {
      if (this.#sharedByPeer.size >= CALLOUT_SERVER_KEYS_MAX) this.#sharedByPeer.clear();
      shared = nacl.box.before(keyBytes(peer), this.#secret);
      this.#sharedByPeer.set(peer, shared);
    }
    return shared;
  }
}
