/**
 * Records the requests to devices in the history. A help desk's request is refused if its record cannot be written,
 * whereas an administrator's goes ahead.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { type ChangeAuthor, HISTORY_SCHEMA } from "../../contracts/history/history_records.ts";
import { readKey, type ReadRecord, readRecord } from "../../contracts/history/reads.ts";
import { NatsBucketSpace } from "../../lib/bus/admin/bucket_space.ts";
import { NatsBucket } from "../../lib/bus/buckets/kv_bucket.ts";
import { readBrokerTimeMs } from "../../lib/bus/client/nats_bus.ts";
import { type DeviceLink, isHelpDesk, senderOf } from "./device_requests.ts";

/**
 * No read is recorded while the history is fuller than this. The operator trims it well before, so the rest stays free
 * for other records even if reads come faster than the operator trims, or no operator runs.
 */
const READS_STOP_PERCENT = 90;

export interface Read {
  readonly device: string;
  readonly author: ChangeAuthor;
  readonly what: ReadRecord["what"];
}

/**
 * Records that someone reads a device's logs or usage, unless the history has such a read of theirs in this hour.
 *
 * @throws {FleetError} `E_NOT_RECORDED`
 */
export async function recordRead(link: DeviceLink, { author, device, what }: Read): Promise<void> {
  const sender = senderOf(link);
  const reader = isHelpDesk(link) ? link.reader : link;
  try {
    const at = new Date(await readBrokerTimeMs(sender)).toISOString();
    // Decoding rejects a name with which readers would skip the record.
    const record = readRecord({ schema: HISTORY_SCHEMA, at, author, deviceId: device, what }, "");
    const key = readKey(record);
    if (await new NatsBucket(reader, BUCKETS.taskHistory).get(key) !== null) return;
    const { maxBytes, usedBytes } = await new NatsBucketSpace(reader).usage(BUCKETS.taskHistory);
    if (100 * usedBytes > READS_STOP_PERCENT * maxBytes) {
      throw new FleetError(`${BUCKETS.taskHistory} is nearly full`, { code: "E_BUS_FULL" });
    }
    // Revision 0 keeps the first of two simultaneous reads. `create` would then read, which a help desk may not.
    await new NatsBucket(sender, BUCKETS.taskHistory).update(key, new TextEncoder().encode(JSON.stringify(record)), 0);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    throw notRecorded(link, `the request for the ${what} of ${device}`, error);
  }
}

/** The error for a request whose record could not be written. Its message says what helps. */
export function notRecorded(link: DeviceLink, request: string, cause: FleetError): FleetError {
  let problem = cause.message;
  if (cause.code === "E_BUS_FULL") problem = "the history is full until the operator trims it; try again later";
  if (cause.code === "E_BUS_AUTH" && isHelpDesk(link)) {
    problem = "an earlier version configured the NATS server; run 'install.sh --control-plane' again";
  }
  const options = { code: "E_NOT_RECORDED", failureClass: "environment", cause } as const;
  return new FleetError(`Cannot record ${request}: ${problem}`, options);
}
