/**
 * `fleet-operator auth-callout`: the service that checks device logins. NATS asks it about each login, and it answers
 * with the device's permissions or a refusal. Its shared state is all in NATS, so any number of instances can run.
 *
 * A device logs in with its own key, or with a token from an OpenID issuer. The two ways are independent: for example,
 * logins by key still work while the issuer is down.
 *
 * The NATS server must have its accounts in its configuration file. The callout does not work in NATS's operator mode.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { pause } from "../../lib/async.ts";
import { busError } from "../../lib/bus/bus_error.ts";
import type { NatsBus } from "../../lib/bus/client/nats_bus.ts";
import type { IncomingRequest } from "../../lib/bus/port.ts";
import { readRestoreHold } from "../../lib/bus/admin/restore_hold.ts";
import { systemClock as clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { counter, gauge } from "../metrics/exposition.ts";
import { listen, type Monitored } from "../metrics/listener.ts";
import type { CalloutConfig } from "./config.ts";
import { connectCallout } from "./connection.ts";
import { evict } from "./evictions.ts";
import { sendHeartbeats } from "./heartbeats.ts";
import { fetchKeySet, IssuerKeys, saveKeys } from "./issuer_keys.ts";
import { KeyLogins } from "./key_logins.ts";
import {
  type KeyAnswer,
  LOGIN_SUBJECT,
  type LoginRequest,
  openRequest,
  sealAnswer,
  SERVER_KEY_HEADER,
} from "./login_protocol.ts";
import { LoginQueue, type QueuedLogin } from "./login_queue.ts";
import { Registry } from "./registry.ts";
import { type LoginVerdict, verifyToken } from "./verify_token.ts";

interface Login extends QueuedLogin {
  readonly message: IncomingRequest;
  /**
   * True on a login's second try. The first try did not know the token's signing key, so the issuer's keys were fetched
   * again.
   */
  readonly isRetry: boolean;
  /**
   * Whether the request arrived through {@link KEYS_ONLY_GROUP}, the queue group for instances that cannot verify
   * tokens. NATS gives each queue group its own copy of a request, so another instance might be answering it too.
   */
  readonly isCopy: boolean;
}

/**
 * Shortest interval between warnings about dropped requests, in ms. An overloaded callout has no time to log each
 * dropped request.
 */
const DROPS_LOG_GAP_MS = 10_000;
/**
 * How long to wait at startup for the list of revoked devices, in ms. After that, devices with a valid token can log in
 * even though the list has not loaded.
 */
const REGISTRY_WAIT_MS = 2_000;

/**
 * The NATS queue group that this process joins while it cannot verify an issuer's tokens. In the usual group, it would
 * take token logins away from instances that can verify them. In this group it gets copies of the login requests, and
 * answers only the devices that log in with their own key.
 */
const KEYS_ONLY_GROUP = "auth-callout-keys";

const NO_REGISTRY: LoginVerdict = { admitted: false, reason: "NoRegistry" };

export class Callout implements Monitored {
  /** The number of login requests with each outcome. */
  readonly counts = { admitted: 0, refused: 0, dropped: 0, malformed: 0 };
  /** How often each answer was given to devices that asked to join the fleet, or asked whether they are approved. */
  readonly answers = { admitted: 0, waiting: 0, refused: 0 };
  readonly #config: CalloutConfig;
  readonly #log: Logger;
  readonly #issuerKeys: IssuerKeys | undefined;
  readonly #queue: LoginQueue<Login>;
  /** Logins that need a lookup in NATS. They queue separately, so that they do not delay the other logins. */
  readonly #slowQueue: LoginQueue<Login & { readonly request: LoginRequest }>;
  readonly #registryTried = Promise.withResolvers<void>();
  #registry: Registry | undefined;
  #keyLogins: KeyLogins | undefined;
  #subscribed: NatsBus | null = null;
  #dropsLoggedMs = -Infinity;

  constructor(config: CalloutConfig, log: Logger) {
    const { bounds, savedKeySet: initial, tokens } = this.#config = config;
    this.#log = log;
    this.#issuerKeys = tokens && new IssuerKeys({
      fetch: (signal) => fetchKeySet(tokens, signal),
      save: (keys) => saveKeys(tokens, keys),
      initial,
      bounds,
      clock,
      log,
    });
    const queueing = { onDrop: () => this.#onDrop(), ageMaxMs: bounds.requestAgeMaxMs, clock };
    this.#queue = new LoginQueue({ ...queueing, handle: (login) => this.#route(login) });
    this.#slowQueue = new LoginQueue({ ...queueing, handle: (login) => this.#answerKey(login, login.request) });
  }

  /** Why this process cannot answer every kind of login yet. Null when it is ready. */
  notReady(): string | null {
    if (this.#issuerKeys?.current === null) return "waiting for the issuer's keys";
    if (!this.#subscribed?.connected) return "waiting for NATS";
    return this.#issuerKeys !== undefined || this.#registry?.isCurrent ? null : "waiting for the registry";
  }

  scrape(): string {
    const byResult = (counts: Record<string, number>) =>
      Object.entries(counts).map(([result, count]) => [[result], count] as const);
    const isCurrent = this.#config.registry === null ? undefined : this.#registry?.isCurrent === true;
    return gauge("callout_ready", this.notReady() === null) +
      gauge("callout_registry_current", isCurrent) +
      counter("callout_logins_total", byResult(this.counts)) +
      counter("callout_joins_total", byResult(this.answers));
  }

  /**
   * Runs until the signal aborts and the waiting requests are answered.
   *
   * @throws {FleetError} `E_BUS_CLOSED`, `E_LISTEN`
   */
  async run(signal: AbortSignal): Promise<void> {
    const { metrics } = this.#config;
    await using _listener = metrics && listen(metrics, this, this.#log);
    const ending = new AbortController();
    const running = AbortSignal.any([signal, ending.signal]);
    const served = new AbortController();
    const firstFetch = this.#issuerKeys?.refresh();
    const fetching = this.#issuerKeys?.run(running);
    const following = this.#followRegistry(served.signal).catch((error) => ending.abort(error));
    try {
      await this.#serve(firstFetch, running);
      if (!signal.aborted) ending.signal.throwIfAborted();
    } catch (error) {
      if (!signal.aborted || error !== signal.reason) throw error;
    } finally {
      ending.abort();
      served.abort();
      await Promise.all([fetching, following]);
    }
    this.#log.info("auth callout stopped", this.counts);
  }

  /**
   * Updates the registry (the cache of device keys and revocations), sends this service's heartbeats and disconnects
   * revoked devices, until the signal aborts.
   *
   * @throws {FleetError} `E_BUS_CLOSED` if the connection ends for good
   */
  async #followRegistry(signal: AbortSignal): Promise<void> {
    const { registry: settings } = this.#config;
    if (settings === null) return this.#registryTried.resolve();
    const bus = await connectCallout(settings.nats, this.#log, signal);
    const closed = new AbortController();
    bus.onStatus(({ kind }) => kind === "closed" && closed.abort());
    const source = { bucket: () => bus.bucket(BUCKETS.logins), restoreHold: () => readRestoreHold(bus.core) };
    const registry = this.#registry = new Registry(source, clock, this.#log);
    this.#keyLogins = new KeyLogins(registry, settings.receipts, clock, this.#log);
    void registry.tried.then(this.#registryTried.resolve);
    const following = AbortSignal.any([signal, closed.signal]);
    const evicting = settings.system && evict(registry, settings.system, this.#log, following);
    const beating = sendHeartbeats(registry, () => this.notReady() === null, { clock, log: this.#log }, following);
    await Promise.all([evicting?.finally(() => closed.abort()), beating, registry.run(following)]);
    await bus.close();
    if (!signal.aborted) throw busError("E_BUS_CLOSED", "Cannot read the registry: the connection is closed");
  }

  async #serve(firstFetch: Promise<void> | undefined, signal: AbortSignal): Promise<void> {
    const bus = await connectCallout(this.#config.nats, this.#log, signal);
    const subscribe = (queue: string, onSubscribed: () => void, until: AbortSignal) =>
      bus.serve({
        subject: LOGIN_SUBJECT,
        queue,
        onRequest: (message) =>
          this.#queue.add({
            message,
            sizeBytes: message.data.length,
            arrivedMs: clock.monotonicMs(),
            isRetry: false,
            isCopy: queue === KEYS_ONLY_GROUP,
          }),
        onSubscribed,
      }, until);
    try {
      await pause(clock, REGISTRY_WAIT_MS, abortWhenDone(this.#registryTried.promise, signal));
      if (this.#issuerKeys?.current === null) {
        const keysKnown = abortWhenDone(this.#waitForIssuerKeys(firstFetch, signal), signal);
        await subscribe(
          KEYS_ONLY_GROUP,
          () => this.#log.info("admitting only keys until the issuer answers"),
          keysKnown,
        );
      }
      if (signal.aborted) return;
      await subscribe("auth-callout", () => {
        this.#subscribed = bus;
        this.#log.info("auth callout started", { issuer: this.#config.tokens?.issuer });
      }, signal);
    } finally {
      await this.#queue.idle();
      await this.#slowQueue.idle();
      await bus.close();
    }
  }

  async #waitForIssuerKeys(firstFetch: Promise<void> | undefined, signal: AbortSignal): Promise<void> {
    await firstFetch;
    while (this.#issuerKeys?.current === null && !signal.aborted) await this.#issuerKeys.refresh();
  }

  async #route(login: Login): Promise<void> {
    const request = this.#open(login.message);
    if (request === null) return;
    if (request.key === "") return await this.#answerToken(login, request);
    if (this.#keyLogins?.isCached(request) === false) return this.#slowQueue.add({ ...login, request });
    await this.#answerKey(login, request);
  }

  async #answerToken(login: Login, request: LoginRequest): Promise<void> {
    const { tokens } = this.#config;
    const issuerKeys = this.#issuerKeys;
    if (tokens === undefined || issuerKeys === undefined) {
      return this.#respond(login, request, { admitted: false, reason: request.token ? "WrongIssuer" : "NoToken" });
    }
    if (login.isCopy || issuerKeys.current === null) return;
    const isRevoked = (deviceId: string) => this.#registry?.isRevoked(deviceId) === true;
    const trust = { findKey: issuerKeys.current.find, isRevoked };
    const verdict = await verifyToken(request.token, trust, tokens, clock.nowMs());
    if (!verdict.admitted && verdict.reason === "UnknownKey" && !login.isRetry) {
      this.#queue.addAfter(issuerKeys.refresh(), { ...login, isRetry: true });
    } else {
      this.#respond(login, request, verdict);
    }
  }

  async #answerKey(login: Login, request: LoginRequest): Promise<void> {
    const verdict = await this.#keyLogins?.decide(request).catch((error) => {
      this.#log.state("registry", "cannot use the registry", { error: errorText(error) }, "warn");
    });
    this.#respond(login, request, verdict ?? NO_REGISTRY);
  }

  #respond({ message }: Login, request: LoginRequest, verdict: LoginVerdict | KeyAnswer): void {
    const { client } = request;
    if ("answer" in verdict) {
      const { answer, key } = verdict;
      this.answers[answer.state]++;
      if (answer.state === "refused") this.#log.warn("join refused", { reason: answer.reason, subject: key, client });
    } else if (verdict.admitted) {
      this.counts.admitted++;
      this.#log.debug("login admitted", { deviceId: verdict.deviceId, client });
    } else {
      this.counts.refused++;
      this.#log.warn("login refused", { reason: verdict.reason, subject: verdict.subject, client });
    }
    message.respond(sealAnswer(this.#config.keys, request, verdict, clock.nowMs(), Math.random()));
  }

  #open(message: IncomingRequest): LoginRequest | null {
    try {
      return openRequest(this.#config.keys, message.data, message.header(SERVER_KEY_HEADER));
    } catch (error) {
      this.counts.malformed++;
      this.#log.state("malformed", "ignoring a malformed request", { error: errorText(error) }, "warn");
      return null;
    }
  }

  #onDrop(): void {
    this.counts.dropped++;
    if (clock.monotonicMs() - this.#dropsLoggedMs < DROPS_LOG_GAP_MS) return;
    this.#dropsLoggedMs = clock.monotonicMs();
    this.#log.warn("dropping logins that cannot be answered in time", { total: this.counts.dropped });
  }
}

/** Returns a signal that aborts when `work` resolves or `signal` aborts. */
function abortWhenDone(work: Promise<void>, signal: AbortSignal): AbortSignal {
  const done = new AbortController();
  void work.then(() => done.abort());
  return AbortSignal.any([signal, done.signal]);
}
