/**
 * Records in a device's history who has asked to run a command there, to forward a port, or to transfer volumes.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import type { DeviceEvent } from "../../contracts/history/device_history.ts";
import type { ChangeAuthor } from "../../contracts/history/history_records.ts";
import { storeDeviceChanges } from "../../fleet/history/device_events.ts";
import { NatsBucket } from "../../lib/bus/buckets/kv_bucket.ts";
import { readBrokerTimeMs } from "../../lib/bus/client/nats_bus.ts";
import type { BusCore } from "../../lib/bus/messaging/bus_core.ts";
import { note, type Terminal } from "../render/terminal.ts";

interface Session {
  readonly deviceId: string;
  readonly author: ChangeAuthor;
  readonly event: DeviceEvent;
}

/** Records a session. Only warns if the write fails, because a full history must not keep anyone from a repair. */
export async function recordSession(
  core: BusCore,
  terminal: Terminal,
  { author, deviceId, event }: Session,
): Promise<void> {
  try {
    const nowMs = await readBrokerTimeMs(core);
    const stamp = { at: instantAt(nowMs), author };
    await storeDeviceChanges(new NatsBucket(core, BUCKETS.taskHistory), stamp, [{ deviceId, events: [event] }]);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    await note(terminal, `warning: the history will not show this request: ${error.message}`);
  }
}
