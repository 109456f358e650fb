/**
 * The names that most tools need, so that an editor completes only these. `mod.ts` describes them by job. Runs on Deno
 * and Node.
 *
 * @module
 */
export { validateManifest } from "../manifest/validate_manifest.ts";
export { readUpdaterStatus } from "../updater/status.ts";
export { type DeviceJournal, type DeviceLedger, readJournal, readLedger } from "../updater/records.ts";
export type { Manifest, ManifestProblem, ManifestResult } from "../manifest/check_manifest.ts";
export { BUCKETS } from "../../contracts/buckets.ts";
export { decodeBytes } from "../../contracts/core/codec.ts";
export { type DeviceInfo, deviceInfo, type Heartbeat, heartbeat } from "../../contracts/devices/device.ts";
export { canonicalDigest } from "../../contracts/core/digest.ts";
export { FleetError, isFleetError } from "../../contracts/core/errors.ts";
export { DEVICE_DOCUMENT_MAX_BYTES } from "../../contracts/core/limits.ts";
export { managedPaths } from "../../contracts/core/managed_paths.ts";
export type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
export { decodeJournal, encodeJournal } from "../durable/journal_codec.ts";
