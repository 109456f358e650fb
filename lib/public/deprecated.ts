/**
 * Tuning constants that earlier releases exported. Each is frozen at the value that it had, and the programs do not
 * read it, so it promises nothing about their behaviour. Nothing is ever added here.
 *
 * The `deprecated` tag makes editors list a name last, and the `ignore` tag keeps it out of `deno doc`.
 *
 * @module
 */

/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ACCOUNT_NAME_MAX_CHARS = 32;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ACTIVE_STORE_POLL_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ADMINISTRATORS_MAX = 100;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ADOPTED_POLL_MS = 250;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const AGENT_OUTPUT_CHECK_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const AGENT_OUTPUT_KEPT_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const AGENT_OUTPUT_MAX_BYTES = 4_194_304;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_DOWNLOAD_TIMEOUT_MS = 7_200_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_FETCH_RETRY_MS = 20_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_FETCH_TRIES_MAX = 4;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_KILL_GRACE_MS = 30_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_LOCK_TIMEOUT_MS = 1_200_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_LOOK_TIMEOUT_MS = 120_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_OUTPUT_MAX_BYTES = 4_194_304;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_REFRESH_TIMEOUT_MS = 900_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_SIMULATE_TIMEOUT_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const APT_UPGRADE_TIMEOUT_MS = 10_800_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ARTIFACT_HEAD_BYTES = 256;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const AUTHORITY_VALID_DAYS = 10_950;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BACKUP_CHUNK_BYTES = 131_072;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BACKUP_STALL_MS = 300_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BINARIES_LISTED_MAX = 4_096;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BINARIES_SHOWN_MAX = 200;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BOOT_CONFIG_APPEND_MAX_BYTES = 15_360;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BOOT_CONFIG_FILES_MAX = 64;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BOOT_CONFIG_MAX_BYTES = 262_144;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BOOT_COPY_TIMEOUT_MS = 1_200_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BOOT_FILES_GROWTH_PERCENT = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BRAKE_FAILURES_MIN = 3;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BRAKE_ONE_IN = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BROKER_CLOCK_REFRESH_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BUCKET_CHECK_INTERVAL_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BUCKET_CROWDED_PERCENT = 75;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BUCKET_ENTRY_OVERHEAD_BYTES = 100;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const BUCKET_FULL_PERCENT = 90;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CALLOUT_CONCURRENCY = 4;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CALLOUT_QUEUE_MAX_BYTES = 33_554_432;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CALLOUT_RECONNECT_MAX_MS = 250;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CALLOUT_REQUEST_AGE_MAX_MS = 7_500;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CALLOUT_REQUEST_MAX_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CALLOUT_SERVER_KEYS_MAX = 64;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CANARY_DEFERRAL_MAX_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CA_BUNDLE_MAX_BYTES = 1_048_576;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CA_FOLDER_FILES_MAX = 1_024;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CERTIFICATE_RENEW_DAYS = 730;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CERTIFICATE_VALID_DAYS = 3_650;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CLOCK_JUMP_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CLUSTER_SYNC_INTERVAL_S = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CLUSTER_WATCH_HEARTBEAT_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const COMMAND_TIMEOUT_MAX_S = 3_600;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const COMPLETION_TIMEOUT_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CONFIG_MAX_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CONFIG_PROBLEMS_MAX = 32;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CONFLICT_RETRIES_MAX = 16;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CONSUMER_IDLE_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CONTAINER_LOG_MAX_BYTES = 10_485_760;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CONTAINER_LOG_MIN_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CONTAINER_LOOK_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CONTAINER_PROVEN_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CREDENTIALS_EXPIRY_URGENT_MS = 172_800_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const CREDENTIALS_EXPIRY_WARNING_MS = 1_209_600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_FORM_MAX_BYTES = 1_048_576;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_OLD_AFTER_MS = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_POLL_MS = 3_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_PORT_DEFAULT = 8_470;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_READ_FRESH_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_READ_KEPT_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_READ_REST_FACTOR = 8;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_READ_WAIT_MS = 300;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_ROWS_MAX = 100;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DASHBOARD_RUNS_MAX = 50;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DEADLINE_SETTLE_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DELETION_KEPT_MS = 1_814_400_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DELTA_CHUNK_BYTES = 262_144;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DELTA_DOWNLOAD_MAX_PERCENT = 50;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DELTA_INDEX_RETRY_MAX_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DELTA_INDEX_TIME_PERCENT = 20;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DELTA_RANGES_MAX = 32;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DELTA_SEEDS_MAX = 3;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DEPLOYMENT_ERROR_KEPT_MAX_CHARS = 256;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DEPLOYMENT_FAILING_AFTER_MS = 900_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DEPLOYMENT_FAILING_PERCENT = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DEPLOYMENT_REREAD_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DEVICE_CONSUMER_IDLE_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DEVICE_INFO_SETTLE_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DIGEST_CHUNK_BYTES = 1_048_576;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DOWNLOAD_COUNTED_MAX_BYTES = 4_294_967_296;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DRAIN_CLOSE_TIMEOUT_MS = 3_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DRAIN_FLUSH_TIMEOUT_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DRAIN_MUTATION_TIMEOUT_MS = 40_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DRAIN_PUBLISH_TIMEOUT_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DRAIN_RECORD_TIMEOUT_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const DRAIN_STATUS_TIMEOUT_MS = 3_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ENDED_RUN_LOOK_MS = 3_600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const EXEC_BUSY_PAUSE_MS = 25;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const EXEC_BUSY_RETRY_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FAILOVER_PAUSE_MS = 250;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FAILOVER_TIMEOUT_MIN_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FETCHED_IMAGES_MAX = 1_024;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FETCH_PROGRESS_MIN_BYTES = 262_144;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FETCH_READ_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FETCH_RESUMES_MAX = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FETCH_RESUME_MAX_MS = 15_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FETCH_RESUME_MIN_MS = 500;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FETCH_STALL_TIMEOUT_MS = 30_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FETCH_STARTS_MAX = 3;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FIELD_CHANGE_MAX_CHARS = 400;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FLEETCTL_PROBLEMS_MAX = 20;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FLEETCTL_REPEAT_MAX_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FLEET_SILENT_PERCENT = 5;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FLEET_SILENT_WINDOW_MS = 3_600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const FOREIGN_WRITE_SETTLE_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const GROUPS_CATCH_UP_MS = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const HEARTBEATS_ONE_BY_ONE_MAX = 16;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const HEARTBEAT_MIN_GAP_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const HOLD_DEFAULT_MS = 86_400_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const HOLD_FILE_MAX_BYTES = 4_096;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const HOLD_LOOK_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const HOLD_MAX_S = 7_776_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const IDENTITY_TEXT_MAX_CHARS = 512;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const IMPORT_CONCURRENCY = 16;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const IMPORT_MAX_BYTES = 419_430_400;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const INTENT_PENDING_WARNING_MS = 120_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const INTENT_RECHECK_MS = 15_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const INTERNED_TEXTS_MAX = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const INTERNED_TEXTS_PER_DEVICE = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ISSUER_KEYS_GAP_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ISSUER_KEYS_REFRESH_MS = 300_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ISSUER_RESPONSE_MAX_BYTES = 262_144;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ISSUER_TIMEOUT_MS = 12_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const JOURNAL_HISTORY_MAX = 64;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const JOURNAL_RESERVE_SLOTS = 12;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KEPT_WORKLOADS_MAX_BYTES = 4_194_304;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KERNELS_TIMEOUT_MS = 1_200_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KILL_GRACE_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBECONFIG_ITEMS_MAX = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBECONFIG_MAX_BYTES = 8_388_608;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBE_EXEC_TIMEOUT_MS = 300_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBE_LOGIN_REREAD_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBE_PAGE_ITEMS = 500;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBE_REQUEST_TIMEOUT_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBE_RESTORE_JUMP_REVISIONS = 500_000_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBE_RETRY_MAX_MS = 30_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBE_RETRY_MIN_MS = 800;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBE_WATCH_MIN_S = 300;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const KUBE_WATCH_STALL_MS = 150_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LAST_DRAIN_MAX_BYTES = 4_096;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LAST_MODIFIED_SETTLED_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LEADER_WAIT_MS = 15_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LEDGER_ENTRIES_MAX = 128;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LEDGER_RESERVE_SLOTS = 8;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LIVENESS_OVERDUE_MS = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LOCK_TRIES_MAX = 8;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LOG_FIELDS_MAX = 32;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LOG_FIELD_DEPTH_MAX = 4;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LOG_FIELD_MAX_CHARS = 2_048;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LOG_FIELD_NODES_MAX = 256;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LOG_STATES_MAX = 256;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LOG_STATES_PER_DEVICE = 4;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LOOP_STALL_MS = 120_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const LOST_RACE_PAUSE_MS = 200;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const MALFORMED_LOG_WINDOW_MS = 86_400_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const MANIFEST_DOCUMENTS_MAX = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const MANIFEST_MAX_BYTES = 4_194_304;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const MARKER_MIN_AGE_MS = 900_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NAMED_DEVICES_MAX = 5;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NATS_INFO_MAX_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NATS_MAX_PINGS_OUT = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NATS_PING_INTERVAL_MS = 20_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NATS_RECONNECT_MAX_MS = 30_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NATS_RECONNECT_MIN_MS = 500;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NATS_REQUEST_TIMEOUT_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NATS_SERVERS_MAX = 16;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NOTICE_KEYS_MAX = 16;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NOTICE_READS_MAX = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NOTICE_READ_GAP_MS = 50;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NOTIFY_RETRY_MAX_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NOTIFY_RETRY_MIN_MS = 50;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const NOTIFY_SEND_TIMEOUT_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OBSERVED_WRITES_BASE = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OBSERVED_WRITES_PER_DEVICE = 16;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OCI_CHALLENGE_MAX_CHARS = 4_096;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OCI_REDIRECTS_MAX = 3;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OCI_TOKEN_ANSWER_MAX_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OCI_TOKEN_MAX_CHARS = 7_168;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OPERATOR_DOWN_AFTER_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OUTAGE_ERRORS_TOLD_MAX = 8;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OUTPUT_GRACE_MS = 500;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const OUTPUT_TAIL_BYTES = 32_768;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PACE_WINDOW_MS = 1_800_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PACKAGE_PROBLEM_MAX_BYTES = 1_024;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PLACE_TEXT_MAX_CHARS = 1_024;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PLAN_CHUNKS_AT_ONCE = 8;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PODMAN_ANSWER_MAX_BYTES = 8_388_608;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PODMAN_PULL_LINE_MAX_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PODMAN_PULL_TIMEOUT_MS = 7_200_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PODMAN_REQUEST_TIMEOUT_MS = 30_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PROCESS_POLL_MS = 20;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PROCESS_RECORD_MAX_BYTES = 4_096;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PROGRESS_AFTER_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PUSH_FILES_MAX = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PUSH_PIECE_BYTES = 4_194_304;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PUSH_PIECE_MAX_BYTES = 33_554_432;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PUSH_REQUEST_TIMEOUT_MS = 240_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PUSH_STARTS_MAX = 3;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const PUSH_TIMEOUT_MS = 3_600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const QUARANTINED_URGENT_MIN = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REBOOTS_OVERDUE_URGENT_MIN = 5;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REBOOT_OVERDUE_MS = 1_200_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REBOOT_RETRY_MS = 20_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REBOOT_RETRY_WINDOW_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REBOOT_SHOWS_WITHIN_MS = 30_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REBOOT_UNDER_WAY_MS = 900_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RECONCILE_CONCURRENCY = 32;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RECONCILE_RETRY_MAX_MS = 30_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RECONCILE_RETRY_MIN_MS = 500;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RECONCILE_SLICE_MS = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RECONNECT_SPREAD_MAX_MS = 45_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RECONNECT_SPREAD_PER_DEVICE_MS = 5;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REGISTRY_AUTH_MAX_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RELEASE_BATCH = 64;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RELEASE_FAILING_PERCENT = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RELEASE_FAILING_WINDOW_MS = 3_600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RELEASE_REREAD_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RELEASE_STUCK_AFTER_MS = 3_600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REPAIR_LOOK_AGAIN_MS = 250;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REPAIR_TIMEOUT_MS = 335_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REPAIR_UPDATER_WAIT_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REPLACE_RETRY_LATE_MS = 86_400_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REPLACE_RETRY_MS = 3_600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const REPLACE_TRIES_MAX = 3;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RESERVE_REFILL_INTERVAL_MS = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RESTART_STABLE_MS = 180_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RESTORE_HOLD_POLL_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ROLLBACK_RETRY_MAX_MS = 300_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ROLLBACK_RETRY_MIN_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ROLLOUT_RECHECK_MS = 86_400_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ROLLOUT_RECORD_INTERVALS = 30;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const ROLLOUT_STEP_MS = 100;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RUN_CLAIM_MS = 240_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RUN_FAILED_SHOWN_MS = 259_200_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const RUN_REQUEST_LATE_MAX_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SCHEDULE_LATE_AFTER_MS = 900_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SCHEDULE_LOOK_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SCHEDULE_RUNS_KEPT = 30;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SECRET_FILE_MAX_BYTES = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SERVER_CONNECTIONS_MIN = 65_536;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SERVER_STORAGE_FACTOR = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SERVICE_RESTART_DELAY_MS = 3_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SHARED_ID_ALTERNATIONS = 3;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SILENCE_URGENT_AFTER_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SILENCE_URGENT_FOR_MS = 43_200_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SITE_SILENT_WINDOW_MS = 300_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SNAPSHOT_HEARTBEAT_MS = 250;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SNAPSHOT_STALL_TIMEOUT_MS = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SOAK_DEFAULT_HEARTBEATS = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SOCKET_ACCEPT_PAUSE_MS = 100;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SOCKET_LINGER_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SOCKET_REFUSALS_MAX = 32;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SOCKET_UPGRADE_WAITERS_MAX = 16;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SOCKET_WRITE_TIMEOUT_MS = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const STALLED_DOUBLINGS_MAX = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const STARTUP_RETRY_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const STATUS_REREAD_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const STATUS_WRITE_INTERVAL_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SWEEP_CONCURRENCY = 8;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SWEEP_DEVICES_MAX = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SWEEP_ENTRIES_MAX = 100_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SWEEP_GROWTH_PERCENT = 5;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SWEEP_INTERVAL_MS = 21_600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SYNC_BEHIND_BYTES = 8_388_608;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SYSTEM_INTENTS_MAX = 256;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SYSTEM_TOOL_OUTPUT_MAX_BYTES = 1_048_576;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SYSTEM_TOOL_TIMEOUT_MS = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const SYSTEM_UPGRADES_LISTED_MAX = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TEMP_NAME_TRIES_MAX = 8;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TICK_LATE_MAX_MS = 10_800_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TICK_LATE_MAX_PERCENT = 25;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TICK_OVERDUE_MS = 300_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TIMER_MAX_MS = 2_147_483_647;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TOKEN_CLOCK_TOLERANCE_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TOKEN_RENEWAL_GRACE_MS = 600_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TOKEN_RETRY_MAX_MS = 300_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TOKEN_RETRY_MIN_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TOKEN_SCOPES_MAX = 16;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TOKEN_WAIT_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TRAIT_FAILED_PERCENT = 80;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TRAIT_SUCCEEDED_PERCENT = 30;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TRAIT_SUCCESSES_MIN = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const TRIAL_POLL_MS = 500;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UNIT_STARTS_MAX = 5;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UNIX_SOCKET_PATH_MAX_BYTES = 107;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UNPACKED_TO_ARCHIVE_MAX = 5;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UNUSED_IMAGES_KEPT = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UPDATER_AWAY_AFTER_MS = 15_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UPDATER_LOOK_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UPDATER_POLL_ACTIVE_MS = 500;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UPDATER_POLL_IDLE_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UPDATER_SHUTDOWN_MS = 5_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UPGRADE_BOOT_RESERVE_BYTES = 67_108_864;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UPGRADE_RESULT_MAX_BYTES = 64;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const UPGRADE_UNIT_POLL_MS = 1_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const URGENT_DEVICES_MIN = 3;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WAIT_TIMEOUT_MAX_S = 1_209_600;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WATCH_HEARTBEATS_MISSED_MAX = 2;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WATCH_HEARTBEAT_MS = 30_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WATCH_RECHECK_MS = 10_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WATCH_REREAD_HEARTBEATS = 10;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WITHDRAW_BATCH = 64;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WORKLOAD_RESYNC_MS = 60_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WORKLOAD_RETRY_MAX_MS = 300_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WORKLOAD_RETRY_MIN_MS = 2_000;
/** @deprecated A setting from an earlier release, kept for compatibility. Harmony Fleet no longer reads it.
 * @ignore */
export const WORKLOAD_SETTLE_MS = 5_000;
