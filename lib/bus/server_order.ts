/**
 * Which server to try next. A site may block one route for good, and an attempt on it can cost a whole timeout, so the
 * route that worked last comes first.
 *
 * @module
 */
import type { Server } from "@nats-io/nats-core";
import { isWebSocketUrl } from "../../contracts/server_url.ts";
import type { LastRoute, Route } from "./nats_settings.ts";

type PoolServer = Pick<Server, "reconnects" | "src">;

export class ServerOrder {
  readonly #last: LastRoute;
  /** The servers tried in this round of reconnects. */
  readonly #tried = new Set<string>();

  constructor(last: LastRoute) {
    this.#last = last;
  }

  /** For the first connection. Random within a route, to spread a fleet over a cluster. */
  shuffled(urls: readonly string[], random: () => number): string[] {
    return urls.map((url) => ({ url, order: this.#rank(url) + random() }))
      .sort((a, b) => a.order - b.order).map(({ url }) => url);
  }

  /** For a reconnect. Each round tries every server once; within a route, those that keep failing come last. */
  next<S extends PoolServer>(pool: readonly S[]): S | undefined {
    if (pool.every(({ src }) => this.#tried.has(src))) this.#tried.clear();
    const [next] = pool.filter(({ src }) => !this.#tried.has(src))
      .sort((a, b) => this.#rank(a.src) - this.#rank(b.src) || a.reconnects - b.reconnects);
    if (next !== undefined) this.#tried.add(next.src);
    return next;
  }

  onConnected(url: string): void {
    this.#last.route = routeOf(url);
    this.#tried.clear();
  }

  #rank(url: string): number {
    return routeOf(url) === this.#last.route ? 0 : 1;
  }
}

function routeOf(url: string): Route {
  return isWebSocketUrl(url) ? "websocket" : "nats";
}
