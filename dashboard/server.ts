/**
 * The dashboard's web server, which `fleetctl dashboard` and `fleet-operator dashboard` both start. It has no logins of
 * its own for people: a key protects one person's dashboard, and a proxy and the {@link Gate} protect a team's.
 *
 * @module
 */
import { errorText, FleetError } from "../contracts/core/errors.ts";
import type { FleetAccess } from "../fleet/ports/fleet_access.ts";
import type { Buckets } from "../lib/bus/port.ts";
import { type Abilities, FleetRouter } from "./fleet_router.ts";
import { Gate, type GateOptions } from "./gate.ts";
import { KeyGuard } from "./guards.ts";
import type { Manifests, RunCommand } from "./model/actions.ts";
import { LiveFleet } from "./model/live_fleet.ts";

interface DashboardOptions extends GateOptions {
  readonly host: string;
  /** The port to listen on. With 0, the system picks a free port. */
  readonly port: number;
  /** The access key and command runner of one person's dashboard. */
  readonly personal?: Abilities & { readonly key: string; readonly run: RunCommand; readonly manifests: Manifests };
}

const HEADERS = {
  "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
  "x-content-type-options": "nosniff",
  "referrer-policy": "no-referrer",
  "cache-control": "private, no-cache",
};

export class Dashboard implements AsyncDisposable {
  /** The message that every page displays until {@link show} is called. */
  waitingFor = "Connecting to NATS";
  readonly #options: DashboardOptions;
  readonly #closing = new AbortController();
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  readonly #gate: Gate;
  #live: LiveFleet | undefined;

  /**
   * Starts the server, which listens until the dashboard is disposed.
   *
   * @throws {FleetError} `E_LISTEN`
   */
  constructor(options: DashboardOptions) {
    this.#options = options;
    const { helpDesk, host, personal, port } = options;
    const keyGuard = personal && new KeyGuard(personal.key);
    const pages = new FleetRouter({
      ...options,
      fleet: () => this.#live ?? this.waitingFor,
      hasCommands: Boolean(personal || helpDesk),
      keyGuard,
      manifests: personal?.manifests,
    });
    const gate = this.#gate = new Gate(options, pages.answer);
    const fetch = async (request: Request) => {
      const response = personal && keyGuard
        ? await pages.answer(keyGuard.withoutRoot(request), {
          ...personal,
          actor: { person: "", runOn: () => personal.run },
        })
        : await gate.answer(request, this.#live);
      for (const [name, value] of Object.entries(HEADERS)) response.headers.set(name, value);
      return response;
    };
    try {
      this.#server = Deno.serve({ hostname: host, port, signal: this.#closing.signal, onListen: () => {} }, fetch);
    } catch (error) {
      throw new FleetError(`Cannot listen on ${host}, port ${port}: ${errorText(error)}`, { code: "E_LISTEN" });
    }
  }

  get port(): number {
    return this.#server.addr.port;
  }

  /**
   * Watches a fleet and serves its pages until the signal aborts.
   *
   * @param bus Lets a team's dashboard know during an outage who has no access rule
   */
  async show(fleet: FleetAccess, signal: AbortSignal, bus?: Buckets): Promise<void> {
    this.#live = new LiveFleet(fleet, this.#options.log);
    await Promise.all([this.#live.run(signal), bus && this.#gate.rules.watch(bus, signal)]);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    return this.#server.finished;
  }
}
