/**
 * Remembers across restarts how the agent last reached NATS. An empty marker file exists if it used WebSocket. Losing
 * the file only delays one start, so the file is not synced and errors are ignored.
 *
 * @module
 */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import type { LastRoute, Route } from "../../lib/bus/nats_settings.ts";

export function storedRoute(stateDirectory: string): LastRoute {
  const path = `${stateDirectory}/use-websocket`;
  let last: Route = existsSync(path) ? "websocket" : "nats";
  return {
    get route() {
      return last;
    },
    set route(route: Route) {
      if (route === last) return;
      last = route;
      try {
        if (route === "websocket") writeFileSync(path, "");
        else rmSync(path);
      } catch {
        // Ignore a full or read-only disk: an outdated file only slows down connecting after the next start.
      }
    },
  };
}
