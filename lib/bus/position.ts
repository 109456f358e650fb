/**
 * Compares the writes of a bucket.
 *
 * @module
 */
import type { BusEntry } from "./port.ts";

/** Identifies a write. The revision alone does not, because a recreated bucket counts from 1 again. */
export type Position = Pick<BusEntry, "revision" | "receivedAtMs">;

/** The position before a bucket's first write. */
export const START: Position = { revision: 0, receivedAtMs: 0 };

export function isSameWrite(one: Position, other: Position): boolean {
  return one.revision === other.revision && one.receivedAtMs === other.receivedAtMs;
}

export function isAtOrPast(position: Position, other: Position): boolean {
  return position.revision >= other.revision && position.receivedAtMs >= other.receivedAtMs;
}
