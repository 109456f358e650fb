/**
 * The library of Harmony Fleet. Most tools need only the names below, which `/essentials` exports on their own.
 *
 * - **Validate a manifest** as `fleetctl apply` does: {@link validateManifest} returns a {@link ManifestResult}, with a
 *   {@link Manifest} or each {@link ManifestProblem}.
 * - **Read a device's upgrades**: {@link readJournal} returns a {@link DeviceJournal}, and {@link readLedger} a
 *   {@link DeviceLedger}. {@link managedPaths} says where the files are.
 * - **Check a device's health**: {@link readUpdaterStatus} returns the {@link UpdaterState}.
 * - **Read what devices report** to the {@link BUCKETS} of NATS: {@link decodeBytes} with {@link heartbeat} or
 *   {@link deviceInfo} returns a {@link Heartbeat} or a {@link DeviceInfo} of at most {@link DEVICE_DOCUMENT_MAX_BYTES}.
 * - **Detect damage or change**: {@link encodeJournal}, {@link decodeJournal} and {@link canonicalDigest}.
 * - **Handle errors**: a {@link FleetError} has a stable code, which {@link isFleetError} tests.
 *
 * `docs/reference/library.md` has runnable programs, and `docs/reference/wire/README.md` describes the documents for
 * other languages.
 *
 * The other names are grouped by subject: `/contracts`, `/digest`, `/durable`, `/journal` and `/systemd`. Nothing here
 * imports a package. It runs on Deno and on Node 22 or newer, except where a description starts with "Deno only".
 *
 * @example Decode an attempt, and see why an invalid one is rejected
 * ```ts
 * import {
 *   agentUpgradeAttempt,
 *   ATTEMPT_MAX_BYTES,
 *   canonicalDigest,
 *   decodeBytes,
 *   FleetError,
 * } from "@nationtech/harmony-fleet";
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

// The front page of `deno doc --html` shows the first five names that this file exports by name.
export { validateManifest } from "./lib/manifest/validate_manifest.ts";
export { readJournal, readLedger } from "./lib/updater/records.ts";
export { readUpdaterStatus } from "./lib/updater/status.ts";
export { managedPaths } from "./contracts/core/managed_paths.ts";

export * from "./lib/public/essentials.ts";
export * from "./lib/public/contracts.ts";
export * from "./lib/public/digest.ts";
export * from "./lib/public/durable.ts";
export * from "./lib/public/journal.ts";
export * from "./lib/public/systemd.ts";
export type { Clock } from "./lib/deadline.ts";
export { exchange, type ExchangeOptions } from "./lib/unix_exchange.ts";
