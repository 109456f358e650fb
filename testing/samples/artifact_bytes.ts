/**
 * Contents of artifacts.
 *
 * @module
 */
import { seededRandom } from "../seeded_random.ts";

/** Bytes that nothing compresses, the same for the same seed. */
export function artifactBytes(sizeBytes: number, seed = 1): Uint8Array<ArrayBuffer> {
  const random = seededRandom(seed);
  const words = new Uint32Array(Math.ceil(sizeBytes / 4));
  for (let index = 0; index < words.length; index++) words[index] = random() * 2 ** 32;
  return new Uint8Array(words.buffer.slice(0, sizeBytes));
}

/** Bytes that begin as a program for an architecture does. */
export function programBytes(sizeBytes: number, arch: "x86_64" | "aarch64", seed = 1): Uint8Array<ArrayBuffer> {
  const bytes = artifactBytes(sizeBytes, seed);
  bytes.set([0x7f, 0x45, 0x4c, 0x46, 2, 1]);
  new DataView(bytes.buffer).setUint16(18, arch === "x86_64" ? 62 : 183, true);
  return bytes;
}
