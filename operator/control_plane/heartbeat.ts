/**
 * The operators' shared heartbeat, by which `fleetctl status` notices that all have stopped, even in an idle fleet.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { errorText } from "../../contracts/errors.ts";
import { OPERATOR_HEARTBEAT_KEY } from "../../contracts/history.ts";
import { OPERATOR_HEARTBEAT_MS } from "../../contracts/limits.ts";
import { pause } from "../../lib/async.ts";
import type { OperatorContext } from "../controller/context.ts";
import { documentBytes } from "../runtime/documents.ts";

/** Runs until the signal aborts. It pauses first, so that an operator that keeps crashing does not look alive. */
export async function sendHeartbeats(
  { bucket, clock, log }: Pick<OperatorContext, "bucket" | "clock" | "log">,
  isCurrent: () => boolean,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    await pause(clock, OPERATOR_HEARTBEAT_MS, signal);
    if (signal.aborted || !isCurrent()) continue;
    try {
      await (await bucket(BUCKETS.taskHistory)).put(OPERATOR_HEARTBEAT_KEY, documentBytes({}));
    } catch (error) {
      log.state("heartbeat", "cannot write the operator's heartbeat", { error: errorText(error) }, "warn");
    }
  }
}
