/**
 * Limits for artifacts, registries and transfers. Import them from `limits.ts`.
 *
 * @module
 */

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const KIB = 1_024;
const MIB = 1_024 * KIB;

// ---- Transfer ----

/** Bytes that a connection must deliver to count as progress: a link that repeatedly delivers less is down. */
export const FETCH_PROGRESS_MIN_BYTES = 256 * KIB;
/** Maximum downloads from scratch per attempt: one for mismatched parts, two for wrong responses. */
export const FETCH_STARTS_MAX = 3;
/**
 * Age at which a file's modification time reliably identifies its version, in ms. RFC 9110, 8.8.2.2 asks for a second,
 * but clocks and file systems differ by more.
 *
 * @deprecated Transfers are verified by SHA-256 alone. Kept for programs that import it.
 */
export const LAST_MODIFIED_SETTLED_MS: number = MINUTE_MS;

// ---- Delta downloads ----

/** Size of a block in a block index, in bytes. Part of the format; an agent's index then has 11 KiB. */
export const DELTA_BLOCK_BYTES = 32 * KIB;
/** Smallest saving that is worth an index or the search of another binary, in bytes. Script builds are below it. */
export const DELTA_MIN_BYTES: number = MIB;
/** Buffer size of a delta download, in bytes: it has several sources, and must fit in a whole download's memory. */
export const DELTA_CHUNK_BYTES = 256 * KIB;
/** Installed binaries that are searched for blocks: each takes seconds to read from an SD card. */
export const DELTA_SEEDS_MAX = 3;
/** Ranges that one delta download requests: each costs a round trip. */
export const DELTA_RANGES_MAX = 32;
/** Largest share of an artifact that is downloaded in ranges, in percent: the most that a wrong index can waste. */
export const DELTA_DOWNLOAD_MAX_PERCENT = 50;
/** Share of a download's time for one try at its index, in percent: enough to outlast one stalled connection. */
export const DELTA_INDEX_TIME_PERCENT = 20;
/** Maximum delay before an index is requested again, in ms: some hosts answer a missing file with an error page. */
export const DELTA_INDEX_RETRY_MAX_MS = 2 * SECOND_MS;
/** Most bytes that one device adds to its release's total, so that a false report cannot overflow it. */
export const DOWNLOAD_COUNTED_MAX_BYTES = 4_096 * MIB;

// ---- OCI registries ----

/** Maximum size of an OCI manifest or index, in bytes; an agent's is about 1 KB. */
export const OCI_MANIFEST_MAX_BYTES: number = MIB;
/** Maximum number of redirects per blob: from the registry to its storage, and from there to a mirror. */
export const OCI_REDIRECTS_MAX = 3;
/** Manifests that an index may list: one for each platform that a runtime knows of. */
export const OCI_INDEX_MANIFESTS_MAX = 256;
/** Layers that a manifest may list before it is refused unread; an agent has one. */
export const OCI_LAYERS_MAX = 1_024;
/** Maximum length of a media type, in characters: two names of at most 127 and a slash (RFC 6838, 4.2). */
export const OCI_MEDIA_TYPE_MAX_CHARS = 255;
/** Maximum length of a repository's name, in characters, as registries limit it. */
export const OCI_REPOSITORY_MAX_CHARS = 255;
/** Maximum length of a tag (OCI Distribution Specification 1.1, Pulling manifests), in characters. */
export const OCI_TAG_MAX_CHARS = 128;
/** Maximum length of a `WWW-Authenticate` header, in characters. */
export const OCI_CHALLENGE_MAX_CHARS = 4 * KIB;
/** Maximum size of a token service's answer, in bytes. */
export const OCI_TOKEN_ANSWER_MAX_BYTES = 64 * KIB;
/** Maximum length of a token, in characters: what common servers accept in one header line, minus room for the name. */
export const OCI_TOKEN_MAX_CHARS = 7 * KIB;

// ---- Devices ----

/**
 * Maximum number of failures remembered per device. A failure is never retried while its release exists, so a device at
 * this limit gets nothing new until some of those releases are deleted.
 */
export const NOT_RETRIED_MAX = 64;

/** Heartbeats in a row that alternate between two machines before a device's id is called shared. */
export const SHARED_ID_ALTERNATIONS = 3;

// ---- fleetctl artifact ----

/** Size of an upload chunk, in bytes: registries behind proxies reject larger ones, and a broken link loses one. */
export const PUSH_PIECE_BYTES = 4 * MIB;
/** Largest chunk that a registry may require, in bytes: it is held in memory. */
export const PUSH_PIECE_MAX_BYTES = 32 * MIB;
/** Maximum number of times a file's upload is started before the link counts as down. */
export const PUSH_STARTS_MAX = 3;
/** Upload timeout per chunk's worth of bytes, in ms: 20 KiB/s. */
export const PUSH_REQUEST_TIMEOUT_MS = 4 * MINUTE_MS;
/** Time for a whole push, in ms: two programs at 50 KiB/s. */
export const PUSH_TIMEOUT_MS = 60 * MINUTE_MS;
/** Maximum number of files per push: one for each architecture. */
export const PUSH_FILES_MAX = 2;
/** Maximum delay before `fleetctl` retries a request to a registry or host, in ms: a person is waiting. */
export const FLEETCTL_REPEAT_MAX_MS: number = SECOND_MS;
/** Bytes read to detect an artifact's build type: an executable's header, or a script's first line. */
export const ARTIFACT_HEAD_BYTES = 256;
