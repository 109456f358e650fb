/**
 * A device's own key, a user nkey, and the signed logins of `contracts/membership/joining.ts`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type KeyObject, sign, verify } from "node:crypto";
import { type Credential, credentialText, signedText } from "../../contracts/membership/joining.ts";
import { nkeys } from "./nats_core.ts";
import { privateKeyOf, publicKeyOf, publicNkeyOf } from "./nkey.ts";

/** The fields of the NATS `CONNECT` message with which a device logs in by key. */
export interface KeyLogin {
  readonly nkey: string;
  readonly sig: string;
  readonly auth_token: string;
}

export function newDeviceSeed(): string {
  return new TextDecoder().decode(nkeys.createUser().getSeed());
}

export class DeviceKey {
  readonly publicKey: string;
  readonly #key: KeyObject;

  /** @throws {Error} unless `seed` is the seed of a user nkey */
  constructor(seed: string) {
    if (!seed.startsWith("SU")) throw new Error("it is not the seed of a user nkey");
    this.publicKey = publicNkeyOf(seed);
    this.#key = privateKeyOf(seed);
  }

  login(fleetId: string, credential: Credential, nonce: string): KeyLogin {
    const signature = sign(null, Buffer.from(signedText(credential.purpose, fleetId, nonce)), this.#key);
    return { nkey: this.publicKey, sig: signature.toString("base64url"), auth_token: credentialText(credential) };
  }
}

/** Verifies a device's signature. The server passes signatures on to the auth callout without checking them. */
export function isSignedBy(publicKey: string, text: string, signature: string): boolean {
  try {
    return verify(null, Buffer.from(text), publicKeyOf(publicKey), Buffer.from(signature, "base64url"));
  } catch {
    return false;
  }
}
