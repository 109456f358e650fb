/**
 * Sends heartbeats from the auth callout, the service that checks device logins, so that the operator can tell when it
 * is down. Devices cannot tell: new logins fail as if the credentials were wrong, and open connections keep working.
 *
 * The operator could probe the service with a dummy login instead. But each probe would log an error on the server, and
 * only timing would distinguish a refusal from an outage.
 *
 * @module
 */
import { errorText } from "../../contracts/core/errors.ts";
import { CALLOUT_HEARTBEAT_KEY, CALLOUT_HEARTBEAT_MS } from "../../fleet/logins/records.ts";
import { pause } from "../../lib/async.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { documentBytes } from "../runtime/documents.ts";
import type { Registry } from "./registry.ts";

/** How often to check whether this process has become ready, in ms. The check is local, so it can be frequent. */
const READY_POLL_MS = 250;

/**
 * Writes regular heartbeats to NATS while this process is ready to answer device logins. Runs until `signal` aborts.
 */
export async function sendHeartbeats(
  registry: Pick<Registry, "bucket" | "isCurrent">,
  isReady: () => boolean,
  { clock, log }: { readonly clock: Clock; readonly log: Logger },
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    if (!registry.isCurrent || !isReady()) {
      await pause(clock, READY_POLL_MS, signal);
      continue;
    }
    try {
      await registry.bucket.put(CALLOUT_HEARTBEAT_KEY, documentBytes({}));
    } catch (error) {
      log.state("heartbeat", "cannot write the callout's heartbeat", { error: errorText(error) }, "warn");
    }
    await pause(clock, CALLOUT_HEARTBEAT_MS, signal);
  }
}
