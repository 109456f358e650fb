/**
 * Generates the ids and receipts of new devices. A receipt is a signed text that a device presents at login to prove
 * its id. Ids and receipts are derived from a secret that all instances of the auth callout share.
 *
 * So every try and every instance arrives at the same id, and no client can steer its id to an existing device. If a
 * restore makes the server forget a device, the receipt tells that device from a stranger.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createHmac, timingSafeEqual } from "node:crypto";
import { ID_SUFFIX_CHARS, type KeyRecord } from "../../fleet/logins/records.ts";

const SECRET_MIN_CHARS = 32;
/** The characters of an id's suffix. They exclude i, l, o and u, which people misread. */
const ID_LETTERS = "0123456789abcdefghjkmnpqrstvwxyz";

export type Membership = Pick<KeyRecord, "deviceId" | "fleetId" | "tokenId">;

/** Parses the ids in a receipt, the signed text that a device gets when it joins. Does not check the signature. */
export function claimedMembership(receipt: string): Membership {
  const [fleetId = "", tokenId = "", deviceId = ""] = receipt.split("_");
  return { deviceId, fleetId, tokenId };
}

export class Receipts {
  readonly #secret: string;

  constructor(secret: string) {
    this.#secret = secret.trim();
    if (this.#secret.length < SECRET_MIN_CHARS) throw new Error(`it must have at least ${SECRET_MIN_CHARS} characters`);
  }

  /**
   * Derives a new device's id from its key, so that every server and every retry produces the same id. The hash uses a
   * server secret, so a client cannot search for a key that yields another device's id.
   */
  deviceId(prefix: string, key: string): string {
    const bytes = this.#mac(`id ${key}`).subarray(0, ID_SUFFIX_CHARS);
    return `${prefix}-${Array.from(bytes, (byte) => ID_LETTERS[byte % ID_LETTERS.length]).join("")}`;
  }

  issue(key: string, { deviceId, fleetId, tokenId }: Membership): string {
    const facts = `${fleetId}_${tokenId}_${deviceId}`;
    return `${facts}_${this.#mac(`receipt ${key} ${facts}`).toString("hex")}`;
  }

  /**
   * Checks a receipt, the signed text that a device gets when it joins. Returns the ids in it, or null if it is forged
   * or was issued for another key.
   */
  verify(key: string, receipt: string): Membership | null {
    const membership = claimedMembership(receipt);
    const [given, expected] = [Buffer.from(receipt), Buffer.from(this.issue(key, membership))];
    return given.length === expected.length && timingSafeEqual(given, expected) ? membership : null;
  }

  #mac(text: string): Buffer {
    return createHmac("sha256", this.#secret).update(text).digest();
  }
}
