/**
 * How a device joins and logs in with a key of its own.
 *
 * Each login carries the public key, a signature of the server's nonce, and a {@link Credential}. NATS asks a service,
 * the auth callout, whether to accept the login. NATS tells a refused client nothing, so to give a device an answer,
 * the callout admits it briefly to an empty account. The device reads the {@link JoinAnswer} from its own permissions
 * there. A separate service could answer instead, but users would have one more program to run.
 *
 * @module
 */
import { accepts, decodeBytes, type Decoded, list, object, oneOf, optional, text } from "../core/codec.ts";
import { deviceId } from "../core/formats.ts";
import { described } from "../core/schema.ts";
import { type Inventory, inventory } from "../devices/inventory.ts";
import { inboxPrefix, type SubjectPermissions, USER_INFO_SUBJECT } from "../subjects.ts";

/** Maximum size of a join file, in bytes: room for a bundle of CAs. */
export const JOIN_FILE_MAX_BYTES = 512 * 1_024;

export const fleetId = text({ what: "a fleet id", maxChars: 32, pattern: /^[0-9a-f]{32}$/ });
export const tokenId = text({ what: "a token id of 8 hexadecimal digits", maxChars: 8, pattern: /^[0-9a-f]{8}$/ });
export const publicKey = text({ what: "a device's public key", maxChars: 56, pattern: /^U[A-Z2-7]{55}$/ });

/** Decodes a join token, which has the form `<token id>.<secret>`. */
const joinToken = text({ what: "a join token", maxChars: 73, pattern: /^[0-9a-f]{8}\.[0-9a-f]{64}$/ });

/**
 * Decodes a receipt: the auth callout's proof that a key joined under a device id. A receipt alone admits nobody. It
 * lets a device ask for approval if the server has forgotten the device, and is opaque to the device.
 */
export const receipt = text({ what: "a receipt", maxChars: 256, pattern: /^[a-z0-9_-]+$/ });

/** Decodes the join file, which `fleetctl token create` writes. */
export const joinFile = object({
  schema: oneOf([1]),
  servers: described("The NATS servers.", list(text({ what: "a NATS URL", maxChars: 512 }), 16, 1)),
  ca: described(
    "The CAs of the servers. Absent if the system's are enough.",
    optional(text({ what: "PEM certificates", maxChars: JOIN_FILE_MAX_BYTES })),
  ),
  fleetId: described("32 hexadecimal digits, which are part of every signature.", fleetId),
  token: described("'<id>.<secret>', of 8 and 64 hexadecimal digits.", joinToken),
});
export type JoinFile = Decoded<typeof joinFile>;

/**
 * What a device presents at a login. The purposes `join` and `ask` only get a {@link JoinAnswer}, and `device` gives
 * access to the device's own data.
 */
export type Credential =
  & (
    | { readonly purpose: "join"; readonly token: string }
    | { readonly purpose: "ask" | "device"; readonly receipt: string }
  )
  & { readonly inventory?: Inventory };

/** Maximum size of the inventory in a login, in bytes: every value at its limit, with room for more. */
const LOGIN_INVENTORY_MAX_BYTES = 4 * 1_024;

/**
 * Encodes a credential as a login's `auth_token`: the purpose, the token or receipt, and any inventory. Earlier auth
 * callouts ignore the inventory.
 */
export function credentialText(credential: Credential): string {
  const login = `${credential.purpose}:${credential.purpose === "join" ? credential.token : credential.receipt}`;
  if (credential.inventory === undefined) return login;
  return `${login}:${new TextEncoder().encode(JSON.stringify(credential.inventory)).toBase64()}`;
}

/**
 * Reads the inventory in a login's token. Undefined if it is missing or unreadable: the inventory only informs the
 * person who approves the device, so it never fails a login.
 */
export function claimedInventory(authToken: string): Inventory | undefined {
  const [, , base64] = authToken.split(":");
  if (base64 === undefined) return undefined;
  try {
    return decodeBytes(inventory, Uint8Array.fromBase64(base64), LOGIN_INVENTORY_MAX_BYTES);
  } catch {
    return undefined;
  }
}

export function parseCredential(authToken: string): Credential | null {
  const [purpose, value] = authToken.split(":");
  if (purpose === "join" && accepts(joinToken, value)) return { purpose, token: value };
  return (purpose === "ask" || purpose === "device") && accepts(receipt, value) ? { purpose, receipt: value } : null;
}

/**
 * The text that a device signs to log in. The nonce arrives before TLS, so anyone on the path can choose it. The other
 * fields keep a signature from being reused elsewhere.
 */
export function signedText(purpose: Credential["purpose"], fleet: string, nonce: string): string {
  return `harmony-fleet login 1\n${purpose}\n${fleet}\n${nonce}`;
}

/** The refusals that a device is told about. A client without a valid token or receipt only sees its login refused. */
export const JOIN_REFUSALS = ["Revoked", "TokenRevoked", "TokenExpired", "TokenUsedUp", "TooManyWaiting"] as const;
export type JoinRefusal = (typeof JOIN_REFUSALS)[number];

export type JoinAnswer =
  | { readonly state: "admitted"; readonly deviceId: string; readonly receipt: string }
  /** The device awaits approval. Whoever approves it may still give it another id. */
  | { readonly state: "waiting"; readonly deviceId: string }
  /** One of {@link JOIN_REFUSALS}, or a reason of a later release. */
  | { readonly state: "refused"; readonly reason: string };

/** The stand-in device id of a connection that only asks for a {@link JoinAnswer}. It names that connection's inbox. */
export function askerId(key: string): string {
  return key.toLowerCase();
}

const ANSWER_PREFIX = "fleet.join.";

/** Encodes an answer as permissions. They let the connection read its own permissions, and do nothing else. */
export function answerPermissions(key: string, answer: JoinAnswer): SubjectPermissions {
  const details = answer.state === "refused"
    ? answer.reason
    : answer.state === "waiting"
    ? answer.deviceId
    : `${answer.deviceId}.${answer.receipt}`;
  return {
    publish: { allow: [USER_INFO_SUBJECT] },
    subscribe: { allow: [`${inboxPrefix(askerId(key))}.>`, `${ANSWER_PREFIX}${answer.state}.${details}`] },
  };
}

const userInfo = object({
  data: object({
    permissions: object({ subscribe: object({ allow: list(text({ what: "a subject", maxChars: 1_024 }), 16) }) }),
  }),
});

/**
 * Decodes the callout's answer from the server's reply on {@link USER_INFO_SUBJECT}. Throws `E_DECODE` if the reply
 * contains no answer.
 */
export function readAnswer(reply: unknown): JoinAnswer {
  const subject = userInfo(reply, "").data.permissions.subscribe.allow.find((name) => name.startsWith(ANSWER_PREFIX));
  const [first, second, third] = subject?.slice(ANSWER_PREFIX.length).split(".") ?? [];
  const state = oneOf(["admitted", "waiting", "refused"])(first, "answer");
  if (state === "refused") return { state, reason: second ?? "" };
  const id = deviceId(second, "deviceId");
  return state === "waiting" ? { state, deviceId: id } : { state, deviceId: id, receipt: receipt(third, "receipt") };
}
