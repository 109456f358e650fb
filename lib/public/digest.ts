/**
 * SHA-256 of documents (as canonical JSON), streams and files. Runs on Deno and Node.
 *
 * @module
 */
export { canonicalJson } from "../../contracts/core/canonical_json.ts";
export { canonicalDigest, sha256Hex } from "../../contracts/core/digest.ts";
export { type DigestBounds, digestFile, type FileDigest, Sha256Stream } from "../durable/sha256_stream.ts";
