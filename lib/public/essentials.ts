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
export { decodeBytes } from "../../contracts/codec.ts";
export { type DeviceInfo, deviceInfo, type Heartbeat, heartbeat } from "../../contracts/device.ts";
export { canonicalDigest } from "../../contracts/digest.ts";
export { FleetError, isFleetError } from "../../contracts/errors.ts";
export { DEVICE_DOCUMENT_MAX_BYTES } from "../../contracts/limits.ts";
export { managedPaths } from "../../contracts/managed_paths.ts";
export type { UpdaterState } from "../../contracts/updater_protocol.ts";
export { decodeJournal, encodeJournal } from "../durable/journal_codec.ts";
