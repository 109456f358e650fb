/**
 * Renews the device's access token at startup, well before it expires, and when NATS refuses it.
 *
 * Reconnects reuse the token, so that a NATS restart does not make the whole fleet request new ones. A refused token is
 * kept until a new one arrives, because NATS also refuses valid tokens while the auth callout is down.
 *
 * @module
 */
import { decodeBytes, integer, object, optional, text } from "../../contracts/core/codec.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { Backoff, WakeUp } from "../../lib/async.ts";
import { BusConnectError } from "../../lib/bus/bus_error.ts";
import type { TokenSource } from "../../lib/bus/nats_settings.ts";
import { SECRET_FILE_MAX_BYTES } from "../../lib/config/read_config.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { removeStaleTemps, replaceFile } from "../../lib/durable/replace_file.ts";
import { requestedWaitMs } from "../../lib/identity/issuer.ts";
import type { AccessToken } from "../../lib/identity/token_request.ts";
import type { Logger } from "../../lib/log.ts";

/**
 * How long a login waits for a new token before it uses the old, unexpired one, in ms. This is enough for a few slow
 * round trips.
 */
export const TOKEN_WAIT_MS = 2_000;
/** The starting value of the backoff between failed token renewals, in ms. Jitter can shorten the actual delay. */
const TOKEN_RETRY_MIN_MS = 5_000;
/**
 * Maximum delay between retries of a failed token renewal, in ms. It is also the interval between renewals while NATS
 * refuses the login, which limits the load on the token issuer.
 */
export const TOKEN_RETRY_MAX_MS = 5 * 60_000;
/**
 * How long token renewals must keep failing before the device reports it, in ms. Reporting every single failure would
 * cause constant warnings in a large fleet.
 */
export const TOKEN_RENEWAL_GRACE_MS = 10 * 60_000;

/** Where the access token is saved, so that a restarted agent can log in even if the token's issuer is unreachable. */
interface TokenStore {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  /** Identifies the device and the token's issuer. A token that was stored with a different value here is ignored. */
  readonly owner: string;
}

interface TokenKeeperOptions {
  readonly request: (signal: AbortSignal) => Promise<AccessToken>;
  readonly store: TokenStore | null;
  readonly clock: Clock;
  readonly log: Logger;
  readonly random: () => number;
}

const STORED_NAME = "access-token.json";
const anyText = text({ what: "text", maxChars: SECRET_FILE_MAX_BYTES });
const storedToken = object({
  owner: anyText,
  value: optional(anyText),
  expiresMs: integer(0),
  /**
   * The end of the wait that the token's issuer requested with `Retry-After`. It is stored because an agent without a
   * token restarts every few minutes, and would otherwise ask again too early.
   */
  quietUntilMs: optional(integer(0)),
});

/** The longest `Retry-After` that is obeyed, in ms: one wrong header must not lock a fleet out for days. */
const RETRY_AFTER_MAX_MS = 3_600_000;
/**
 * The maximum fraction by which a `Retry-After` delay is randomly extended, so that devices that were refused together
 * do not retry together.
 */
const RETRY_AFTER_JITTER = 0.5;

/**
 * A token is renewed at a random point between these fractions of its lifetime, so that devices that started together
 * do not renew together.
 */
const RENEW_FROM = 0.5;
const RENEW_UNTIL = 0.8;

/**
 * Obtains and renews the device's access token, starting at the first connection attempt. Deadlines use the monotonic
 * clock, since a device's wall clock may jump.
 */
export class TokenKeeper implements TokenSource, Disposable {
  readonly #options: TokenKeeperOptions;
  readonly #closing = new AbortController();
  readonly #backoff: Backoff;
  readonly #wakeUp: WakeUp;
  #token = { value: "", expiresMs: -Infinity };
  #loading: Promise<void> | null = null;
  #renewing: Promise<void> | null = null;
  #dueMs = Infinity;
  /** No token is requested before this monotonic time, because of a backoff or the issuer's `Retry-After`. */
  #quietUntilMs = -Infinity;
  /** When this process last asked the issuer, by the monotonic clock and by the wall clock. */
  #asked = { monotonicMs: -Infinity, nowMs: -Infinity };
  /**
   * Whether to try renewing the token before a login even though it has not expired. True if an earlier process saved
   * the token, or NATS has refused it.
   */
  #isSuspect = true;
  /** Why the last renewal failed. */
  #problem: string | null = null;
  /**
   * Failed renewals are not reported before this monotonic time. It starts in the past, so a process that has never
   * obtained a token reports its first failure at once.
   */
  #graceUntilMs = -Infinity;

  constructor(options: TokenKeeperOptions) {
    const { clock, random } = this.#options = options;
    this.#backoff = new Backoff(clock, { minMs: TOKEN_RETRY_MIN_MS, maxMs: TOKEN_RETRY_MAX_MS, random });
    this.#wakeUp = new WakeUp(clock);
    void this.#renewWhenDue(this.#closing.signal);
  }

  get token(): string {
    return this.#token.value;
  }

  /**
   * When the token expires and the device can no longer log in to NATS, in ms since the epoch. Null unless renewals
   * keep failing.
   */
  get lockoutMs(): number | null {
    const { clock } = this.#options;
    if (this.#problem === null || this.token === "" || clock.monotonicMs() < this.#graceUntilMs) return null;
    // Round down to whole seconds. Otherwise clock jitter would change the result each time, and every change makes the
    // control plane rewrite the device's status.
    return Math.floor((clock.nowMs() + this.#leftMs()) / 1_000) * 1_000;
  }

  async beforeLogin(): Promise<void> {
    const { clock } = this.#options;
    await (this.#loading ??= this.#load());
    const mayAsk = clock.monotonicMs() >= this.#quietUntilMs;
    if (this.#leftMs() <= 0) {
      if (mayAsk) await this.#renew();
      if (this.#problem !== null) throw new BusConnectError("nats", this.#problem);
    } else if (mayAsk && this.#isSuspect && this.#sinceAskedMs() >= TOKEN_RETRY_MAX_MS) {
      await withDeadline(TOKEN_WAIT_MS, "renew the token", () => this.#renew(), { clock }).catch(() => {});
    }
  }

  onRefusal(): void {
    this.#isSuspect = true;
  }

  [Symbol.dispose](): void {
    this.#closing.abort();
  }

  #leftMs(): number {
    return this.#token.expiresMs - this.#options.clock.monotonicMs();
  }

  /**
   * Time since the last request to the issuer, in ms. The wall clock counts too, because the monotonic clock stands
   * still while the machine is suspended, and the token may expire meanwhile.
   */
  #sinceAskedMs(): number {
    const { clock } = this.#options;
    return Math.max(clock.monotonicMs() - this.#asked.monotonicMs, clock.nowMs() - this.#asked.nowMs);
  }

  async #renewWhenDue(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const waitMs = this.#dueMs - this.#options.clock.monotonicMs();
      await (waitMs > 0 ? this.#wakeUp.pause(waitMs, signal) : this.#renew());
    }
  }

  /** Renews the token, or waits for the renewal that is already in progress. Never rejects. */
  #renew(): Promise<void> {
    return this.#renewing ??= this.#request().finally(() => {
      this.#renewing = null;
      this.#wakeUp.wake();
    });
  }

  async #request(): Promise<void> {
    const { clock, log, random, request } = this.#options;
    const askedMs = clock.monotonicMs();
    this.#asked = { monotonicMs: askedMs, nowMs: clock.nowMs() };
    try {
      const { lifetimeMs, value } = await request(this.#closing.signal);
      this.#token = { value, expiresMs: askedMs + lifetimeMs };
      this.#dueMs = askedMs + lifetimeMs * (RENEW_FROM + (RENEW_UNTIL - RENEW_FROM) * random());
      this.#problem = null;
      this.#isSuspect = false;
      this.#graceUntilMs = Infinity;
      this.#backoff.reset();
      log.state("token", "got an access token");
      await this.#save();
    } catch (error) {
      this.#problem = errorText(error);
      const graceMs = Math.min(TOKEN_RENEWAL_GRACE_MS, this.#leftMs() / 2);
      this.#graceUntilMs = Math.min(this.#graceUntilMs, clock.monotonicMs() + graceMs);
      const requestedMs = Math.min(requestedWaitMs(error), RETRY_AFTER_MAX_MS);
      const waitMs = Math.max(this.#backoff.nextMs(), requestedMs * (1 + RETRY_AFTER_JITTER * random()));
      this.#dueMs = this.#quietUntilMs = clock.monotonicMs() + waitMs;
      if (this.#closing.signal.aborted) return;
      log.state("token", "cannot renew the access token", { error: this.#problem }, "warn");
      if (requestedMs > 0) await this.#save(Math.ceil(clock.nowMs() + waitMs));
    }
  }

  async #load(): Promise<void> {
    const { clock, log, store } = this.#options;
    if (store === null) return;
    try {
      const bytes = await store.fileSystem.readFile(`${store.directory}/${STORED_NAME}`, SECRET_FILE_MAX_BYTES);
      if (bytes === null) return;
      const { expiresMs, owner, quietUntilMs = 0, value } = decodeBytes(storedToken, bytes, SECRET_FILE_MAX_BYTES);
      if (owner !== store.owner) return;
      if (value !== undefined) this.#token = { value, expiresMs: clock.monotonicMs() + expiresMs - clock.nowMs() };
      const waitMs = quietUntilMs - clock.nowMs();
      // Ignore a stored `Retry-After` delay that has ended. Also ignore a delay above the maximum, which means that the
      // clock was set back.
      if (waitMs <= 0 || waitMs > RETRY_AFTER_MAX_MS * (1 + RETRY_AFTER_JITTER)) return;
      this.#problem = `Cannot get an access token yet: the issuer asked to wait until ${
        new Date(quietUntilMs).toISOString()
      }`;
      this.#dueMs = this.#quietUntilMs = clock.monotonicMs() + waitMs;
      this.#wakeUp.wake();
    } catch (error) {
      log.state("token-store", "ignoring the stored access token", { error: errorText(error) }, "warn");
    }
  }

  async #save(quietUntilMs?: number): Promise<void> {
    const { clock, log, store } = this.#options;
    if (store === null) return;
    const { directory, fileSystem, owner } = store;
    const expiresMs = Math.max(0, Math.floor(clock.nowMs() + this.#leftMs()));
    const json = JSON.stringify({ owner, value: this.token || undefined, expiresMs, quietUntilMs });
    try {
      await removeStaleTemps(fileSystem, directory, STORED_NAME);
      await replaceFile(fileSystem, `${directory}/${STORED_NAME}`, new TextEncoder().encode(json), { mode: 0o600 });
    } catch (error) {
      log.warn("cannot store the access token", { error: errorText(error) });
    }
  }
}
