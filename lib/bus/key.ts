/**
 * The syntax of bucket keys and key filters.
 *
 * @module
 */
import { BUCKET_KEY_MAX_CHARS } from "../../contracts/core/limits.ts";
import { busError } from "./bus_error.ts";

const KEY_REGEXP = /^[A-Za-z0-9_=/-]+(?:\.[A-Za-z0-9_=/-]+)*$/;
const FILTER_REGEXP = /^(?:(?:\*|[A-Za-z0-9_=/-]+)\.)*(?:>|\*|[A-Za-z0-9_=/-]+)$/;

/** Whether a key is dot-separated tokens of letters, digits and `-_=/`, and not too long. */
export function isKey(key: string): boolean {
  return key.length <= BUCKET_KEY_MAX_CHARS && KEY_REGEXP.test(key);
}

/**
 * Checks the syntax of a key.
 *
 * @throws {FleetError} `E_BUS_KEY` unless {@link isKey} accepts it
 */
export function checkKey(key: string): void {
  if (isKey(key)) return;
  const expected = `up to ${BUCKET_KEY_MAX_CHARS} characters A-Z a-z 0-9 - _ = / and inner dots`;
  throw busError("E_BUS_KEY", `Cannot use key ${JSON.stringify(key.slice(0, 64))}: expected ${expected}`);
}

/**
 * Checks the syntax of a key filter.
 *
 * @throws {FleetError} `E_BUS_KEY` unless the filter is a key in which any token may be `*` and the last `>`
 */
export function checkFilter(filter: string): void {
  if (filter.length <= BUCKET_KEY_MAX_CHARS && FILTER_REGEXP.test(filter)) return;
  const expected = "a key in which any token may be * and the last may be >";
  throw busError("E_BUS_KEY", `Cannot use key filter ${JSON.stringify(filter.slice(0, 64))}: expected ${expected}`);
}

/** Whether a key matches a filter, by the wildcard rules of NATS subjects. */
export function matchesFilter(filter: string, key: string): boolean {
  const have = key.split(".");
  const want = filter.split(".");
  for (const [index, token] of want.entries()) {
    if (token === ">") return have.length > index;
    if (have[index] === undefined || (token !== "*" && token !== have[index])) return false;
  }
  return want.length === have.length;
}
