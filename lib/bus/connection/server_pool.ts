/**
 * The servers that a program may dial, and which comes next. A server is reached by one of two routes: its own port or
 * WebSocket. A site may block one route for good, and trying it can cost a whole timeout, so the route that worked last
 * comes first. A device that has switched to WebSocket during an outage therefore stays there until that route fails.
 *
 * @module
 */
import { isWebSocketUrl } from "../../../contracts/devices/server_url.ts";
import type { LastRoute, Route } from "../nats_settings.ts";

export interface PoolServer {
  readonly url: string;
  /**
   * The configured URL through which the client learned of this server, if the cluster has announced it. This server
   * may show a certificate for that URL's host.
   */
  readonly announcedBy?: string;
}

export class ServerPool {
  readonly #last: LastRoute;
  readonly #random: () => number;
  #configured: readonly string[];
  #announced: readonly PoolServer[] = [];
  /** The number of attempts on each server since it last worked, by URL. */
  #attempts = new Map<string, number>();
  /** The URLs already dialed in the current pass through all servers. */
  readonly #tried = new Set<string>();

  /** @param random Source of randomness in [0, 1) */
  constructor(configured: readonly string[], last: LastRoute, random: () => number) {
    this.#configured = configured;
    this.#last = last;
    this.#random = random;
  }

  get size(): number {
    return this.#configured.length + this.#announced.length;
  }

  /** Replaces all servers, the announced ones too. */
  configure(configured: readonly string[]): void {
    this.#configured = configured;
    this.#setAnnounced([]);
  }

  /**
   * Replaces the servers that the cluster has announced. An announcement is ignored if it came over a WebSocket,
   * because it names the ports behind the reverse proxy. It is also ignored if its sender has left the pool, because
   * the fleet has then moved away from that cluster.
   *
   * @param addresses Each is `host:port`. Undefined if the server has announced nothing yet
   */
  announce(by: PoolServer, addresses: readonly string[] | undefined): void {
    if (addresses === undefined) return;
    const announcedBy = by.announcedBy ?? by.url;
    if (isWebSocketUrl(announcedBy) || !this.#configured.includes(announcedBy)) return;
    const known = new Set(this.#configured.filter((url) => !isWebSocketUrl(url)).map((url) => new URL(url).host));
    const urls = new Set(addresses.filter((address) => !known.has(address)).map((address) => `nats://${address}`));
    this.#setAnnounced([...urls].filter((url) => URL.canParse(url)).map((url) => ({ url, announcedBy })));
  }

  /**
   * Picks the next server to dial. Each pass through the pool tries every server once. Among servers with the same
   * route (direct or WebSocket), those that keep failing come last. Ties are broken at random, to spread a fleet over a
   * cluster.
   */
  next(): PoolServer {
    const servers = this.#servers();
    if (servers.every(({ url }) => this.#tried.has(url))) this.#tried.clear();
    const next = servers.filter(({ url }) => !this.#tried.has(url))
      .map((server) => ({ server, rank: this.#rank(server.url), order: this.#attemptsOn(server.url) + this.#random() }))
      .reduce((best, each) => (each.rank - best.rank || each.order - best.order) < 0 ? each : best).server;
    this.#tried.add(next.url);
    this.#attempts.set(next.url, this.#attemptsOn(next.url) + 1);
    return next;
  }

  onConnected({ url }: PoolServer): void {
    this.#last.route = routeOf(url);
  }

  /**
   * Starts a new pass through all servers, when the client leaves a server that it has used. A login alone starts no
   * new pass. So if a route (direct or WebSocket) ends every connection soon after its login, the client moves on to
   * the other route.
   */
  startRound({ url }: PoolServer): void {
    this.#tried.clear();
    // The server that the client has just left is the most likely to be down, so it comes after the servers that were
    // never tried.
    this.#attempts.set(url, 1);
  }

  #servers(): PoolServer[] {
    return [...this.#configured.map((url) => ({ url })), ...this.#announced];
  }

  #setAnnounced(announced: readonly PoolServer[]): void {
    this.#announced = announced;
    this.#attempts = new Map(this.#servers().map(({ url }) => [url, this.#attemptsOn(url)]));
  }

  #attemptsOn(url: string): number {
    return this.#attempts.get(url) ?? 0;
  }

  #rank(url: string): number {
    return routeOf(url) === this.#last.route ? 0 : 1;
  }
}

/** Formats a server's address for logs: `host:port`, or the whole URL of a WebSocket, whose path matters. */
export function addressOf({ url }: PoolServer): string {
  return isWebSocketUrl(url) ? url : new URL(url).host;
}

function routeOf(url: string): Route {
  return isWebSocketUrl(url) ? "websocket" : "nats";
}
