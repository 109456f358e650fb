/**
 * Digest of bytes in memory: ours chunk by chunk, as a download arrives; theirs with Web Crypto, which needs all the
 * bytes at once.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { Sha256Stream } from "../../lib/durable/sha256_stream.ts";
import { compare } from "../measure/comparison.ts";

const SIZE_BYTES = 16 * 1_024 * 1_024;
const CHUNK_BYTES = 64 * 1_024;

const bytes = new Uint8Array(SIZE_BYTES).fill(1);
const expected = sha256Hex(bytes);

function requireDigest(found: string): void {
  if (found !== expected) throw new Error(`The digest is ${found}, not ${expected}`);
}

compare({
  group: "sha256-stream-16mib",
  ours: {
    runSync: () => {
      const digest = new Sha256Stream(SIZE_BYTES);
      for (let at = 0; at < SIZE_BYTES; at += CHUNK_BYTES) digest.update(bytes.subarray(at, at + CHUNK_BYTES));
      requireDigest(digest.hex());
    },
  },
  theirs: {
    "web-crypto": {
      run: async () => requireDigest(Buffer.from(await crypto.subtle.digest("SHA-256", bytes)).toString("hex")),
    },
  },
});
