/**
 * Tells the operators that a callout answers logins. To a device, a callout that is down looks like a wrong credential,
 * and the devices that are connected notice nothing.
 *
 * A trial login by the operator would put an error into the server's log each time, and only its delay would tell a
 * refusal from a missing callout.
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

/** Pause between checks of a callout that is not ready, in ms. They cost no request. */
const READY_POLL_MS = 250;

/** Writes heartbeats whenever the callout is ready, until the signal aborts. */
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
