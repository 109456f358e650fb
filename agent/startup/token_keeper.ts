/**
 * Keeps the device's access token fresh: it is renewed for each new connection, and well before it expires. A token is
 * given up only for a newer one, because a refused login may just mean that the auth callout is down.
 *
 * @module
 */
import { decodeBytes, integer, object, text } from "../../contracts/codec.ts";
import { errorText } from "../../contracts/errors.ts";
import {
  SECRET_FILE_MAX_BYTES,
  TOKEN_RENEWAL_GRACE_MS,
  TOKEN_RETRY_MAX_MS,
  TOKEN_RETRY_MIN_MS,
  TOKEN_WAIT_MS,
} from "../../contracts/limits.ts";
import { Backoff, WakeUp } from "../../lib/async.ts";
import { BusConnectError } from "../../lib/bus/bus_error.ts";
import type { TokenSource } from "../../lib/bus/nats_settings.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { removeStaleTemps, replaceFile } from "../../lib/durable/replace_file.ts";
import type { AccessToken } from "../../lib/identity/token_request.ts";
import type { Logger } from "../../lib/log.ts";

/** Where the token survives a restart of the agent, in case the issuer is unreachable then. */
interface TokenStore {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  /** A stored token is ignored once this changes. */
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
const storedToken = object({ owner: anyText, value: anyText, expiresMs: integer(0) });

/** Renewal is due at a random share of the lifetime, so that a fleet that started together drifts apart. */
const RENEW_FROM = 0.5;
const RENEW_UNTIL = 0.8;

/** Idle until the first connection attempt. Its times are monotonic, since a device's clock may jump. */
export class TokenKeeper implements TokenSource, Disposable {
  readonly #options: TokenKeeperOptions;
  readonly #closing = new AbortController();
  readonly #backoff: Backoff;
  readonly #wakeUp: WakeUp;
  #token = { value: "", expiresMs: -Infinity };
  #renewing: Promise<void> | null = null;
  #dueMs = Infinity;
  /** Until then, attempts to connect reuse the token. */
  #reuseUntilMs = -Infinity;
  /** Why the last renewal failed. */
  #problem: string | null = null;
  /** Until then, failed renewals are no cause for alarm. A process that has never renewed gets no such time. */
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

  /** When the device will be locked out, in ms since the epoch; null unless renewals keep failing. */
  get lockoutMs(): number | null {
    const { clock } = this.#options;
    if (this.#problem === null || this.token === "" || clock.monotonicMs() < this.#graceUntilMs) return null;
    // Whole seconds: the two clocks jitter, and the operator rewrites the device's status for each new value.
    return Math.floor((clock.nowMs() + this.#leftMs()) / 1_000) * 1_000;
  }

  async beforeLogin(): Promise<void> {
    const { clock } = this.#options;
    if (this.token === "") await this.#load();
    if (this.#leftMs() <= 0) {
      await this.#renew();
      if (this.#problem !== null) throw new BusConnectError("nats", this.#problem);
    } else if (clock.monotonicMs() >= this.#reuseUntilMs) {
      await withDeadline(TOKEN_WAIT_MS, "renew the token", () => this.#renew(), { clock }).catch(() => {});
    }
  }

  onLogin(): void {
    this.#reuseUntilMs = -Infinity;
  }

  [Symbol.dispose](): void {
    this.#closing.abort();
  }

  #leftMs(): number {
    return this.#token.expiresMs - this.#options.clock.monotonicMs();
  }

  async #renewWhenDue(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const waitMs = this.#dueMs - this.#options.clock.monotonicMs();
      await (waitMs > 0 ? this.#wakeUp.pause(waitMs, signal) : this.#renew());
    }
  }

  /** Joins a renewal in progress. Never rejects. */
  #renew(): Promise<void> {
    return this.#renewing ??= this.#request().finally(() => {
      this.#renewing = null;
      this.#wakeUp.wake();
    });
  }

  async #request(): Promise<void> {
    const { clock, log, random, request } = this.#options;
    const askedMs = clock.monotonicMs();
    this.#reuseUntilMs = askedMs + TOKEN_RETRY_MAX_MS;
    try {
      const { lifetimeMs, value } = await request(this.#closing.signal);
      this.#token = { value, expiresMs: askedMs + lifetimeMs };
      this.#dueMs = askedMs + lifetimeMs * (RENEW_FROM + (RENEW_UNTIL - RENEW_FROM) * random());
      this.#problem = null;
      this.#graceUntilMs = Infinity;
      this.#backoff.reset();
      log.state("token", "got an access token");
      await this.#save();
    } catch (error) {
      this.#problem = errorText(error);
      const graceMs = Math.min(TOKEN_RENEWAL_GRACE_MS, this.#leftMs() / 2);
      this.#graceUntilMs = Math.min(this.#graceUntilMs, clock.monotonicMs() + graceMs);
      this.#dueMs = clock.monotonicMs() + this.#backoff.nextMs();
      if (this.#closing.signal.aborted) return;
      log.state("token", "cannot renew the access token", { error: this.#problem }, "warn");
    }
  }

  async #load(): Promise<void> {
    const { clock, log, store } = this.#options;
    if (store === null) return;
    try {
      const bytes = await store.fileSystem.readFile(`${store.directory}/${STORED_NAME}`, SECRET_FILE_MAX_BYTES);
      if (bytes === null) return;
      const { expiresMs, owner, value } = decodeBytes(storedToken, bytes, SECRET_FILE_MAX_BYTES);
      if (owner === store.owner) this.#token = { value, expiresMs: clock.monotonicMs() + expiresMs - clock.nowMs() };
    } catch (error) {
      log.state("token-store", "ignoring the stored access token", { error: errorText(error) }, "warn");
    }
  }

  async #save(): Promise<void> {
    const { clock, log, store } = this.#options;
    if (store === null) return;
    const { directory, fileSystem, owner } = store;
    const json = JSON.stringify({ owner, value: this.token, expiresMs: Math.floor(clock.nowMs() + this.#leftMs()) });
    try {
      await removeStaleTemps(fileSystem, directory, STORED_NAME);
      await replaceFile(fileSystem, `${directory}/${STORED_NAME}`, new TextEncoder().encode(json), { mode: 0o600 });
    } catch (error) {
      log.warn("cannot store the access token", { error: errorText(error) });
    }
  }
}
