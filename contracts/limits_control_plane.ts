/**
 * Limits of the generated NATS configuration, and of backups.
 *
 * @module
 */

/** The lowest `max_connections`, which is the server's default. */
export const SERVER_CONNECTIONS_MIN = 65_536;
/** Storage limits as a multiple of what the buckets reserve, so that a later release can add buckets. */
export const SERVER_STORAGE_FACTOR = 2;
/** Time between disk syncs in a cluster, in s. It bounds what is lost if all servers lose power together. */
export const CLUSTER_SYNC_INTERVAL_S = 10;
/** Lifetime of the generated CA, in days. Replacing it means visiting every device. */
export const AUTHORITY_VALID_DAYS = 10_950;
/** Lifetime of a generated server certificate, in days. Its expiry locks out every device. */
export const CERTIFICATE_VALID_DAYS = 3_650;
/** A generated certificate is renewed with fewer days left than this, so that a yearly upgrade is enough. */
export const CERTIFICATE_RENEW_DAYS = 730;
/** Administrators of one control plane; each is a line in every server's configuration. */
export const ADMINISTRATORS_MAX = 100;
/** Size of one message of a backup or restore, in bytes; well below the default `max_payload`. */
export const BACKUP_CHUNK_BYTES = 131_072;
/** Longest silence in a backup or restore, in ms. The server unpacks a whole bucket before its last answer. */
export const BACKUP_STALL_MS = 300_000;
/** How often an operator that a restore holds back checks whether it may resume, in ms. Someone is waiting for it. */
export const RESTORE_HOLD_POLL_MS = 2_000;
