/**
 * `fleet-operator auth-callout`: the server asks it about each device's login, and it answers with that device's
 * permissions or a refusal. Callouts share no state, so any number can run side by side.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import { errorText } from "../../contracts/errors.ts";
import { warnOfClearLogin } from "../../lib/bus/clear_login.ts";
import { connectBusWithin } from "../../lib/bus/connect.ts";
import type { NatsBus } from "../../lib/bus/nats_bus.ts";
import { natsAuth } from "../../lib/bus/nats_settings.ts";
import type { IncomingRequest } from "../../lib/bus/port.ts";
import { serveRequests } from "../../lib/bus/serve_requests.ts";
import { systemClock as clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { counter, gauge } from "../metrics/exposition.ts";
import { listen, type Monitored } from "../metrics/listener.ts";
import type { CalloutConfig } from "./config.ts";
import { fetchKeySet, IssuerKeys, saveKeys } from "./issuer_keys.ts";
import { LOGIN_SUBJECT, type LoginRequest, openRequest, sealAnswer, SERVER_KEY_HEADER } from "./login_protocol.ts";
import { LoginQueue, type Waiting } from "./login_queue.ts";
import { verifyToken } from "./verify_token.ts";

/** Longest pause between a callout's connection attempts, in ms: no device can log in before it is back. */
const CALLOUT_RECONNECT_MAX_MS = 250;

interface Login extends Waiting {
  readonly message: IncomingRequest;
  /** Whether the issuer's keys were fetched again for it. */
  readonly isRetry: boolean;
}

/** An overloaded callout has no time to log each dropped request. */
const DROPS_LOG_GAP_MS = 10_000;

export class Callout implements Monitored {
  /** Requests by their result. */
  readonly counts = { admitted: 0, refused: 0, dropped: 0, malformed: 0 };
  readonly #config: CalloutConfig;
  readonly #log: Logger;
  readonly #issuerKeys: IssuerKeys;
  readonly #queue: LoginQueue<Login>;
  #subscribed: NatsBus | null = null;
  #dropsLoggedMs = -Infinity;

  constructor(config: CalloutConfig, log: Logger) {
    const { bounds, savedKeySet: initial, tokens } = this.#config = config;
    this.#log = log;
    this.#issuerKeys = new IssuerKeys({
      fetch: (signal) => fetchKeySet(tokens, signal),
      save: (keys) => saveKeys(tokens, keys),
      initial,
      bounds,
      clock,
      log,
    });
    this.#queue = new LoginQueue({
      handle: (login) => this.#answer(login),
      onDrop: () => this.#onDrop(),
      ageMaxMs: bounds.requestAgeMaxMs,
      clock,
    });
  }

  /** Why it is not answering logins, or null if it is. */
  notReady(): string | null {
    if (this.#issuerKeys.current === null) return "waiting for the issuer's keys";
    return this.#subscribed?.connected ? null : "waiting for NATS";
  }

  scrape(): string {
    const logins = Object.entries(this.counts).map(([result, count]) => [{ result }, count] as const);
    return gauge("callout_ready", "Whether the auth callout is answering logins.", this.notReady() === null) +
      counter("callout_logins_total", "Login requests by result.", logins);
  }

  /** Runs until the signal aborts and the waiting requests are answered. @throws {FleetError} `E_BUS_CLOSED`, `E_LISTEN` */
  async run(signal: AbortSignal): Promise<void> {
    const { metrics } = this.#config;
    await using _listener = metrics && listen(metrics, this, this.#log);
    const ending = new AbortController();
    const firstFetch = this.#issuerKeys.refresh();
    const fetching = this.#issuerKeys.run(AbortSignal.any([signal, ending.signal]));
    try {
      // Without keys it would refuse logins that another callout can admit.
      if (this.#issuerKeys.current === null) await firstFetch;
      while (this.#issuerKeys.current === null && !signal.aborted) await this.#issuerKeys.refresh();
      await this.#serve(await this.#connect(signal), signal);
    } catch (error) {
      if (!signal.aborted || error !== signal.reason) throw error;
    } finally {
      ending.abort();
      await fetching;
    }
    this.#log.info("auth callout stopped", this.counts);
  }

  async #connect(signal: AbortSignal): Promise<NatsBus> {
    const { nats } = this.#config;
    const log = this.#log;
    const bus = await connectBusWithin({
      servers: nats.servers,
      name: "fleet-operator auth-callout",
      auth: natsAuth(nats),
      tls: defined({ caFile: nats.caFile }),
      bounds: { reconnectMaxMs: CALLOUT_RECONNECT_MAX_MS },
    }, {
      windowMs: Number.MAX_SAFE_INTEGER,
      signal,
      onAttempt: ({ error }) => log.state(error.message, "cannot connect to NATS yet", { error }, "warn"),
    });
    warnOfClearLogin(bus, log);
    bus.onStatus((status) => {
      if (status.kind === "connected") log.state("nats", "NATS is connected");
      if (status.kind === "disconnected") log.state("nats", "disconnected from NATS", {}, "warn");
      // Keyed by the text, because the errors of a cluster's servers alternate.
      if ("message" in status) log.state(status.message, "NATS reported an error", { error: status.message }, "warn");
    });
    return bus;
  }

  async #serve(bus: NatsBus, signal: AbortSignal): Promise<void> {
    try {
      await serveRequests(bus, {
        subject: LOGIN_SUBJECT,
        queue: "auth-callout",
        onRequest: (message) =>
          this.#queue.add({ message, sizeBytes: message.data.length, arrivedMs: clock.monotonicMs(), isRetry: false }),
        onSubscribed: () => {
          this.#subscribed = bus;
          this.#log.info("auth callout started", { issuer: this.#config.tokens.issuer });
        },
      }, signal);
    } finally {
      await this.#queue.idle();
      await bus.close();
    }
  }

  async #answer(login: Login): Promise<void> {
    const { keys, tokens } = this.#config;
    const request = this.#open(login.message);
    const keySet = this.#issuerKeys.current;
    if (request === null || keySet === null) return;
    const verdict = await verifyToken(request.token, keySet.find, tokens, clock.nowMs());
    if (verdict.admitted) {
      this.counts.admitted++;
      this.#log.debug("login admitted", { deviceId: verdict.deviceId, client: request.client });
    } else if (verdict.reason === "UnknownKey" && !login.isRetry) {
      return this.#queue.addAfter(this.#issuerKeys.refresh(), { ...login, isRetry: true });
    } else {
      this.counts.refused++;
      this.#log.warn("login refused", { reason: verdict.reason, subject: verdict.subject, client: request.client });
    }
    login.message.respond(sealAnswer(keys, request, verdict, clock.nowMs(), Math.random()));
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
