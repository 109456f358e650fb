/**
 * SHA-256 of documents (as canonical JSON), streams and files. Runs on Deno and Node.
 *
 * @module
 */
export * from "../../contracts/canonical_json.ts";
export * from "../../contracts/digest.ts";
export * from "../durable/sha256_stream.ts";
