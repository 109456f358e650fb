/**
 * Records in a device's history who has asked to run a command there, or to forward one of its ports.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import type { ChangeAuthor } from "../../contracts/history/history_records.ts";
import type { ExecRequest } from "../../contracts/support/documents.ts";
import { withDetail } from "../../fleet/display/format.ts";
import { storeDeviceChanges } from "../../fleet/history/device_events.ts";
import { NatsBucket } from "../../lib/bus/buckets/kv_bucket.ts";
import { readBrokerTimeMs } from "../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { note, type Terminal } from "../render/terminal.ts";

interface Session {
  readonly deviceId: string;
  readonly author: ChangeAuthor;
  readonly target: Pick<ExecRequest, "container" | "deployment" | "user"> | { readonly port: number };
}

/** Records a session. Only warns if the write fails, because a full history must not keep anyone from a repair. */
export async function recordSession(
  core: BusCore,
  terminal: Terminal,
  { author, deviceId, target }: Session,
): Promise<void> {
  const event = "port" in target ? { action: "PortForward", detail: `port ${target.port}` } : {
    action: "Exec",
    detail: withDetail(`${target.deployment}/${target.container}`, target.user && `as ${target.user}`),
  };
  try {
    const nowMs = await readBrokerTimeMs(core);
    const stamp = { at: instantAt(nowMs), author };
    await storeDeviceChanges(new NatsBucket(core, BUCKETS.taskHistory), stamp, [{ deviceId, events: [event] }]);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(terminal, `warning: the history will not show this request: ${error.message}`);
  }
}
