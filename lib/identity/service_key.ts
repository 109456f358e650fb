/**
 * The key file of a Zitadel service user.
 *
 * @module
 */
import { createPrivateKey, type KeyObject } from "node:crypto";
import { decodeError, object, oneOf, optional, text } from "../../contracts/codec.ts";
import { shortText } from "../../contracts/formats.ts";
import { readSecretFile, SECRET_FILE_MAX_BYTES } from "../config/read_config.ts";
import { parseWrittenJson } from "../config/written_text.ts";
import { identityWord } from "./issuer.ts";

export interface ServiceKey {
  readonly userId: string;
  readonly keyId: string;
  readonly privateKey: KeyObject;
  /** Null if it never expires. */
  readonly expiresMs: number | null;
}

const keyFile = object({
  /** An application's key file looks almost the same, but cannot log in. */
  type: optional(oneOf(["serviceaccount"])),
  userId: identityWord,
  keyId: identityWord,
  key: text({ what: "a PEM private key", maxChars: SECRET_FILE_MAX_BYTES }),
  expirationDate: optional(shortText),
});

/** Zitadel writes a date in this year for a key without expiry. */
const NEVER_MS = Date.UTC(9999, 0);

/** @throws {FleetError} `E_DECODE`, which never quotes the key */
export function parseServiceKey(json: string): ServiceKey {
  const { expirationDate = "", key, keyId, userId } = keyFile(parseWrittenJson(json).value, "");
  const expiresMs = Date.parse(expirationDate);
  return {
    userId,
    keyId,
    privateKey: rsaKey(key),
    expiresMs: expiresMs > 0 && expiresMs < NEVER_MS ? expiresMs : null,
  };
}

function rsaKey(pem: string): KeyObject {
  try {
    const key = createPrivateKey(pem);
    if (key.asymmetricKeyType === "rsa") return key;
  } catch {
    // The runtime's message would not help.
  }
  throw decodeError("key", "is not an unencrypted RSA private key in PEM format");
}

/** @throws {FleetError} also if others than its owner and group can access the file */
export async function readServiceKey(path: string): Promise<ServiceKey> {
  return parseServiceKey(await readSecretFile(path));
}
