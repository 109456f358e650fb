import type { Decoder } from "../contracts/core/codec.ts";
import { knownProblems, unknownProblems } from "../contracts/core/decode_problems.ts";
import type { FleetError } from "../contracts/core/errors.ts";

/** Lists everything that is wrong with a value: its invalid members, and then its unknown ones. */
export function decodeProblems(decoder: Decoder<unknown>, value: unknown, path = ""): FleetError[] {
  return [...knownProblems(decoder, value, path), ...unknownProblems(decoder, value, path)];
}
