/**
 * The messages of NATS auth callout, in which the NATS server asks our service whether a client is allowed to log in.
 * Each request and answer is a JWT, encrypted for its recipient.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { decodeBytes, object, oneOf, optional, text } from "../../contracts/core/codec.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { answerPermissions, type JoinAnswer } from "../../contracts/membership/joining.ts";
import { SHORT_TEXT_MAX_CHARS } from "../../contracts/core/limits.ts";
import { devicePermissions, type SubjectPermissions } from "../../contracts/subjects.ts";
import { DEVICES_ACCOUNT, JOINING_ACCOUNT } from "../../fleet/logins/callout_settings.ts";
import type { EncryptionKey, SigningKey } from "../../lib/bus/admin/callout_keys.ts";
import type { Admission, LoginVerdict } from "./verify_token.ts";

/**
 * Maximum size of an authorization request, in bytes. It leaves room for a client's longest credentials plus a
 * certificate chain, encoded in Base64.
 */
export const CALLOUT_REQUEST_MAX_BYTES = 64 * 1_024;

export const LOGIN_SUBJECT = "$SYS.REQ.USER.AUTH";
/** The message header that holds the NATS server's public key, which is needed to decrypt a request. */
export const SERVER_KEY_HEADER = "Nats-Server-Xkey";

export interface CalloutKeys {
  readonly signing: SigningKey;
  readonly encryption: EncryptionKey;
}

export interface LoginRequest {
  readonly serverId: string;
  readonly serverKey: string;
  /** A key that the server generates for each login, so that an answer cannot be replayed. */
  readonly userKey: string;
  readonly token: string;
  /** The client's public key, or empty unless the client logs in by key. The server has not checked the signature. */
  readonly key: string;
  readonly signature: string;
  /** The random text that the server sent to this connection, for the client to sign. */
  readonly nonce: string;
  /**
   * Describes the client, but proves nothing: the client chooses its own name, and over a WebSocket its address too.
   */
  readonly client: { readonly address: string; readonly name: string; readonly isWebSocket?: boolean };
}

/** The answer to a device that wants to join, or asks whether it is approved. */
export interface KeyAnswer {
  readonly key: string;
  readonly answer: JoinAnswer;
}

const anyText = optional(text({ what: "text", minChars: 0, maxChars: CALLOUT_REQUEST_MAX_BYTES }));
const nkey = text({ what: "a public nkey", maxChars: 56, pattern: /^[A-Z2-7]{56}$/ });

const requestClaims = object({
  sub: nkey,
  nats: object({
    type: oneOf(["authorization_request"]),
    server_id: object({ id: nkey }),
    user_nkey: nkey,
    client_info: object({ host: anyText, name: anyText, nonce: anyText, type: anyText }),
    connect_opts: object({ auth_token: anyText, nkey: anyText, sig: anyText }),
  }),
});

/**
 * Decrypts and decodes an authorization request.
 *
 * The signature is not checked: a server signs with a key that it generates at each start, so anyone could sign. A
 * request can still be trusted, because no client is allowed to publish to {@link LOGIN_SUBJECT}.
 *
 * @throws {Error} if it is malformed or meant for other keys
 */
export function openRequest({ encryption, signing }: CalloutKeys, sealed: Uint8Array, serverKey: string): LoginRequest {
  if (sealed.length > CALLOUT_REQUEST_MAX_BYTES) throw new Error(`it has more than ${CALLOUT_REQUEST_MAX_BYTES} bytes`);
  const jwt = encryption.open(sealed, serverKey);
  if (jwt === null) {
    throw new Error(`it is not encrypted for this callout: auth_callout.xkey must be ${encryption.publicKey}`);
  }
  const payload = Buffer.from(new TextDecoder().decode(jwt).split(".")[1] ?? "", "base64url");
  const { nats, sub } = decodeBytes(requestClaims, payload, CALLOUT_REQUEST_MAX_BYTES);
  if (sub !== signing.publicKey) {
    throw new Error(`it asks for another signing key: auth_callout.issuer must be ${signing.publicKey}`);
  }
  const { host = "", name = "", nonce = "", type } = nats.client_info;
  return {
    serverId: nats.server_id.id,
    serverKey,
    userKey: nats.user_nkey,
    token: nats.connect_opts.auth_token ?? "",
    key: nats.connect_opts.nkey ?? "",
    signature: nats.connect_opts.sig ?? "",
    nonce,
    client: {
      address: bounded(host, SHORT_TEXT_MAX_CHARS),
      name: bounded(name, SHORT_TEXT_MAX_CHARS),
      ...type === "websocket" && { isWebSocket: true },
    },
  };
}

/** The permissions and limits of a user JWT. A limit of -1 means unlimited. */
function userRights({ publish, subscribe }: SubjectPermissions): object {
  return { type: "user", version: 2, pub: publish, sub: subscribe, subs: -1, data: -1, payload: -1 };
}

/**
 * Each login expires early by a random amount, so that devices are not all logged out at once. This is the largest
 * amount, as a fraction of the token's remaining lifetime.
 */
const EARLY_EXPIRY_SHARE = 0.1;

function userClaims({ deviceId, expiresS }: Admission, nowS: number, random: number): object {
  return {
    aud: DEVICES_ACCOUNT,
    // Without a name, nats-server 2.10 writes the whole token to its log.
    name: deviceId,
    exp: expiresS - Math.floor(Math.max(0, expiresS - nowS) * EARLY_EXPIRY_SHARE * random),
    nats: userRights(devicePermissions(deviceId)),
  };
}

/**
 * How long a device can stay connected to read the answer after it asks to join or asks about its approval, in seconds.
 * It includes a margin for a server whose clock is ahead.
 */
const ANSWER_STAY_S = 30;

function answerClaims({ answer, key }: KeyAnswer, nowS: number): object {
  return {
    aud: JOINING_ACCOUNT,
    name: key,
    exp: nowS + ANSWER_STAY_S,
    nats: userRights(answerPermissions(key, answer)),
  };
}

/**
 * Signs the answer to a request, and encrypts it for the server.
 *
 * @param random A number in [0, 1). It shortens the login's lifetime, so that devices are not all logged out at once
 */
export function sealAnswer(
  { encryption, signing }: CalloutKeys,
  { serverId, serverKey, userKey }: LoginRequest,
  verdict: LoginVerdict | KeyAnswer,
  nowMs: number,
  random: number,
): Uint8Array {
  const common = { sub: userKey, iat: Math.floor(nowMs / 1_000) };
  const result = "answer" in verdict
    ? { jwt: signing.issue({ ...common, ...answerClaims(verdict, common.iat) }) }
    : verdict.admitted
    ? { jwt: signing.issue({ ...common, ...userClaims(verdict, common.iat, random) }) }
    : { error: verdict.reason };
  const nats = { type: "authorization_response", version: 2, ...result };
  return encryption.seal(Buffer.from(signing.issue({ ...common, aud: serverId, nats })), serverKey);
}
