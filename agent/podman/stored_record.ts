/**
 * Decodes the records that the agent keeps in Podman's own storage, where a person or another version may change them.
 *
 * @module
 */
import type { Decoder } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";

/** Decodes a record's JSON text. Returns undefined if there is no text, or if it is unreadable. */
export function decodeStoredRecord<T>(decoder: Decoder<T>, json: string | undefined): T | undefined {
  if (json === undefined) return undefined;
  try {
    return decoder(JSON.parse(json), "");
  } catch (error) {
    if (error instanceof SyntaxError || isFleetError(error, "E_DECODE")) return undefined;
    throw error;
  }
}
