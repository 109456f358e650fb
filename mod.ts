/**
 * Everything other tools need to talk to a Harmony fleet: the wire documents and their strict decoders, limits, bucket
 * keys and subjects, and the parts of the library that depend only on the runtime. Nothing here imports a package.
 *
 * Most of it can also be imported by subject: `/contracts`, `/digest`, `/durable`, `/journal` and `/systemd`. It runs on
 * Deno and on Node 22 or newer, except where a description starts with "Deno only".
 *
 * `docs/reference/wire/README.md` describes the same documents for other languages.
 *
 * @example Decode an attempt, and see why an invalid one is rejected
 * ```ts
 * import { agentUpgradeAttempt, ATTEMPT_MAX_BYTES, canonicalDigest, decodeBytes, FleetError } from "./mod.ts";
 * import { assertEquals, assertThrows } from "@std/assert";
 *
 * const document = {
 *   schema: 1,
 *   attemptId: "0197b3a2-4f6c-7d11-8a55-6f2f4f0d9a11",
 *   deviceId: "device-1",
 *   targetVersion: "1.4.0",
 *   arch: "x86_64",
 *   artifact: { url: "https://artifacts.example/fleet-agent", maxBytes: 1_048_576, sha256: "0".repeat(64) },
 * };
 * const bytes = new TextEncoder().encode(JSON.stringify(document));
 *
 * assertEquals(decodeBytes(agentUpgradeAttempt, bytes, ATTEMPT_MAX_BYTES), document);
 * assertEquals(canonicalDigest(document).length, 64);
 *
 * const bad = assertThrows(() => agentUpgradeAttempt({ ...document, targetVersion: "../1.4.0" }, ""), FleetError);
 * assertEquals(bad.message, "targetVersion: is not a semantic version such as 1.4.0");
 * ```
 *
 * @module
 */

export * from "./lib/public/contracts.ts";
export * from "./lib/public/digest.ts";
export * from "./lib/public/durable.ts";
export * from "./lib/public/journal.ts";
export * from "./lib/public/systemd.ts";
export {
  backoffMs,
  type BackoffOptions,
  type Clock,
  type DeadlineOptions,
  systemClock,
  withDeadline,
} from "./lib/deadline.ts";
export {
  createLogger,
  LOG_LEVELS,
  type LogFields,
  type Logger,
  type LoggerOptions,
  type LogLevel,
  silentLogger,
} from "./lib/log.ts";
export { exchange, type ExchangeOptions } from "./lib/unix_exchange.ts";
