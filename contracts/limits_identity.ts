/**
 * Limits for access tokens and the auth callout. Import them from `limits.ts`.
 *
 * @module
 */

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const KIB = 1_024;

/** The `max_control_line` that a server needs, in bytes: a login is one line, and the default of 4 KiB fits few tokens. */
export const NATS_CONTROL_LINE_BYTES = 16 * KIB;
/** Maximum length of an access token, in characters: it leaves room for the rest of the login's line. */
export const ACCESS_TOKEN_MAX_CHARS = 15 * KIB;
/** The `authorization.timeout` that a server needs, in ms: long enough for a queue, and below the connect timeout. */
export const LOGIN_TIMEOUT_MS = 10 * SECOND_MS;
/** Age at which the callout drops a waiting request, in ms: its answer would reach the server too late. */
export const CALLOUT_REQUEST_AGE_MAX_MS = 7_500;
/** Maximum size of an authorization request, in bytes: the longest login and a certificate chain, in Base64. */
export const CALLOUT_REQUEST_MAX_BYTES = 64 * KIB;
/** Maximum size of all waiting requests, in bytes: about 11,000 usual ones, or what one core answers in time. */
export const CALLOUT_QUEUE_MAX_BYTES = 32 * KIB * KIB;
/** Requests that a callout handles at once: enough to keep a core busy while signatures are checked on other threads. */
export const CALLOUT_CONCURRENCY = 4;
/** Longest pause between a callout's connection attempts, in ms: no device can log in before it is back. */
export const CALLOUT_RECONNECT_MAX_MS = 250;
/** Servers whose shared encryption key a callout keeps. A server has a new one after each start. */
export const CALLOUT_SERVER_KEYS_MAX = 64;
/** How far a token's `nbf` may lie ahead, in ms: the issuer's clock may differ from the callout's. */
export const TOKEN_CLOCK_TOLERANCE_MS: number = MINUTE_MS;
/** Interval between fetches of the issuer's keys, in ms: how long a withdrawn key stays valid. */
export const ISSUER_KEYS_REFRESH_MS = 5 * MINUTE_MS;
/** Shortest pause between those fetches, in ms: anyone can trigger one with an unknown key ID. */
export const ISSUER_KEYS_GAP_MS = 2 * SECOND_MS;
/** Timeout of one request to the issuer, in ms: below the connect timeout, so that a failed login names the issuer. */
export const ISSUER_TIMEOUT_MS = 12 * SECOND_MS;
/** Maximum size of an issuer's response, in bytes: a hundred keys with their certificates. */
export const ISSUER_RESPONSE_MAX_BYTES = 256 * KIB;
/** Maximum length of an issuer's URL, an audience, a scope or a claim's name, in characters: each may be a URL. */
export const IDENTITY_TEXT_MAX_CHARS = 512;
/** Maximum number of scopes that an agent requests: each makes its token longer. */
export const TOKEN_SCOPES_MAX = 16;
/** How long a login waits for a new token while the previous one is valid, in ms: a few slow round trips. */
export const TOKEN_WAIT_MS = 2 * SECOND_MS;
/** Ceiling of the first pause after a failed renewal, in ms. */
export const TOKEN_RETRY_MIN_MS = 5 * SECOND_MS;
/** Ceiling of later pauses, and the interval between renewals while logins fail, in ms: it spares the issuer. */
export const TOKEN_RETRY_MAX_MS = 5 * MINUTE_MS;
/** How long renewals may fail before a device reports it, in ms. In a large fleet some request has always just failed. */
export const TOKEN_RENEWAL_GRACE_MS = 10 * MINUTE_MS;
