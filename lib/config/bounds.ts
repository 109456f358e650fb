/**
 * Bounds: limits that a configuration may lower, for tests and small fleets, but never raise.
 *
 * @module
 */
import { type Decoder, integer, object, optional } from "../../contracts/core/codec.ts";
import { described } from "../../contracts/core/schema.ts";

/** The values in effect for a table of limits, which a configuration may have lowered. */
export type Bounds<Limits> = { readonly [Name in keyof Limits]: number };

/** Decodes the `bounds` of a configuration: each name in `limits` is optional, from 1 up to its limit. */
export function boundsDecoder<Limits extends Bounds<Limits>>(limits: Limits): Decoder<Partial<Bounds<Limits>>> {
  const bound = (limit: number) => described("The default is the highest value.", optional(integer(1, limit)));
  const members = Object.entries<number>(limits).map(([name, limit]) => [name, bound(limit)]);
  const bounds = object(Object.fromEntries(members)) as Decoder<Partial<Bounds<Limits>>>;
  return described("Shortens timeouts and intervals, in milliseconds, for tests and demos.", bounds);
}

/** The lower of a limit and its configured bound, if there is one. */
export function loweredBound(limit: number, wanted: number | undefined): number {
  return Math.min(limit, wanted ?? limit);
}
