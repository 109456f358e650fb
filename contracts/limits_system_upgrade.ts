/**
 * Limits for system upgrades on the device. Import them from `limits.ts`.
 *
 * @module
 */

const KIB = 1_024;
const MIB = 1_024 * KIB;
const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;

// ---- The ledger ----

/** Maximum number of unexpired attempts in the ledger; more runs than this in a week indicate a loop. */
export const LEDGER_ENTRIES_MAX = 128;
/** Maximum size of the ledger, in bytes: every entry at its longest, and one status. */
export const LEDGER_MAX_BYTES = 96 * KIB;
/** Preallocated ledger slots: more than an upgrade writes once it starts changing packages. */
export const LEDGER_RESERVE_SLOTS = 8;

// ---- Free space before an upgrade ----

/** Bytes that an upgrade must leave free on `/` and `/usr`, for logs and the next agent binary. */
export const UPGRADE_ROOT_RESERVE_BYTES = 256 * MIB;
/** Bytes that an upgrade must leave free on `/var`, in addition to the archives. */
export const UPGRADE_VAR_RESERVE_BYTES = 128 * MIB;
/**
 * Free bytes required on a separate `/boot` or `/boot/firmware` that has no kernel to measure: enough for a typical
 * kernel and initrd.
 */
export const UPGRADE_BOOT_RESERVE_BYTES = 64 * MIB;
/** Allowance for growth of the next kernel and initrd, in percent. */
export const BOOT_FILES_GROWTH_PERCENT = 10;
/** Maximum disk bytes per archive byte: Debian's compression ratio, with old and new files present together. */
export const UNPACKED_TO_ARCHIVE_MAX = 5;

// ---- Wall-clock timeouts for apt and dpkg, which have none themselves ----

/** Timeout for a query of dpkg's state or the host, in ms. */
export const APT_LOOK_TIMEOUT_MS = 2 * MINUTE_MS;
/** Timeout for refreshing the package index, in ms: enough for the slowest usable link. */
export const APT_REFRESH_TIMEOUT_MS = 15 * MINUTE_MS;
/** Timeout for a simulation, in ms: the slowest devices need a minute. */
export const APT_SIMULATE_TIMEOUT_MS = 10 * MINUTE_MS;
/** Timeout for downloading all archives, in ms: 1 GiB at 150 KiB/s. */
export const APT_DOWNLOAD_TIMEOUT_MS = 2 * HOUR_MS;
/** Timeout for unpacking and configuring, in ms: ten times what a release upgrade takes on an SD card. */
export const APT_UPGRADE_TIMEOUT_MS = 3 * HOUR_MS;
/** Timeout for removing old kernels, in ms: each one regenerates the boot menu, possibly on an SD card. */
export const KERNELS_TIMEOUT_MS = 20 * MINUTE_MS;
/** Time between TERM and KILL after a timeout, in ms, so that dpkg can finish the current package. */
export const APT_KILL_GRACE_MS = 30 * SECOND_MS;
/** How long to wait for an apt or dpkg lock, in ms: apt's timers hold it right after boot. */
export const APT_LOCK_TIMEOUT_MS = 20 * MINUTE_MS;
/** Interval between fetch retries, in ms. It also covers the index lock, which apt does not wait for. */
export const APT_FETCH_RETRY_MS = 20 * SECOND_MS;
/** Maximum number of fetch failures not caused by a lock: a syncing mirror is consistent again within a minute. */
export const APT_FETCH_TRIES_MAX = 4;
/** Maximum size of one command's output, in bytes: a simulation of every package of a full desktop has 1 MiB. */
export const APT_OUTPUT_MAX_BYTES = 4 * MIB;
/** Interval between checks of the unit in which packages are changed, in ms. */
export const UPGRADE_UNIT_POLL_MS: number = SECOND_MS;
/** Maximum number of requests to start the upgrade unit: one can get lost when the service manager is slow. */
export const UNIT_STARTS_MAX = 5;
/** Maximum size of the result that the unit leaves, in bytes. */
export const UPGRADE_RESULT_MAX_BYTES = 64;
/** How soon a requested reboot must be visible in the service manager, in ms. */
export const REBOOT_SHOWS_WITHIN_MS = 30 * SECOND_MS;
/** How long a refused reboot is retried, in ms: an inhibitor held for longer is unlikely to be released. */
export const REBOOT_RETRY_WINDOW_MS = 10 * MINUTE_MS;
/** Interval between retries of a refused reboot, in ms. */
export const REBOOT_RETRY_MS = 20 * SECOND_MS;
/** Time in which a reboot that is under way must end this process, in ms: twice systemd's own bound on one job. */
export const REBOOT_UNDER_WAY_MS = 15 * MINUTE_MS;

// ---- A Raspberry Pi's boot partition ----

/** Maximum size of `config.txt` or a file that it includes, in bytes: one that explains every option has 50 KiB. */
export const BOOT_CONFIG_MAX_BYTES = 256 * KIB;
/** Maximum size of a `config.txt` that gets more lines, in bytes: some boot loaders are reported to stop at 16 KiB. */
export const BOOT_CONFIG_APPEND_MAX_BYTES = 15 * KIB;
/** Maximum number of boot configuration files that are read: distributions include two or three. */
export const BOOT_CONFIG_FILES_MAX = 64;
/** Timeout for copying or checking the boot files, in ms: 200 MiB on a card that writes 200 KiB/s. */
export const BOOT_COPY_TIMEOUT_MS = 20 * MINUTE_MS;

// ---- The agent's part ----

/** Maximum number of system upgrade intents that an agent tracks; the operator removes each when its run ends. */
export const SYSTEM_INTENTS_MAX = 256;

// ---- The updater's package ----

/** How often an updater on trial looks for the trial's end, in ms: short next to the 30 s that it lasts. */
export const TRIAL_POLL_MS = 500;
/** Maximum size of the note on a failed takeover, in bytes. The script writes one line of under 500. */
export const PACKAGE_PROBLEM_MAX_BYTES = 1_024;
/** Updater versions that a release's status counts, so that the status does not grow with the fleet. */
export const UPDATER_VERSIONS_MAX = 16;
