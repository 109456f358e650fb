/**
 * What tests write to disks and buckets.
 *
 * @module
 */

/** A text in UTF-8. */
export function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** A document as JSON in UTF-8. */
export function bytesOf(document: unknown): Uint8Array {
  return bytes(JSON.stringify(document));
}
