/**
 * A document as it stands in NATS: its value, or why there is none.
 *
 * @module
 */
import { decodeBytes, type Decoder } from "../../contracts/codec.ts";
import { isFleetError } from "../../contracts/errors.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Reported } from "../../fleet/fleet_access.ts";

/**
 * Reads a document.
 *
 * @param entry What stands in the bucket, if anything
 * @param decoder Its decoder
 * @param maxBytes Its limit
 */
export function readReported<T>(
  entry: BusEntry | null | undefined,
  decoder: Decoder<T>,
  maxBytes: number,
): Reported<T> {
  if (entry === null || entry === undefined) return { kind: "absent" };
  const { receivedAtMs } = entry;
  try {
    return { kind: "value", value: decodeBytes(decoder, entry.value, maxBytes), receivedAtMs };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return { kind: "unreadable", problem: error.message, receivedAtMs };
  }
}
