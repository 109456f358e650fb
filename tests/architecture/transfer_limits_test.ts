/** How the limits of downloads, uploads and system upgrades relate. */
import { assert, assertEquals, assertGreater, assertLess } from "@std/assert";
import { LEDGER_MAX_BYTES } from "../../contracts/updater/ledger.ts";
import {
  ARTIFACT_MAX_BYTES,
  ARTIFACT_URL_MAX_CHARS,
  HTTPS_REQUEST_TIMEOUT_MS,
  OCI_MANIFEST_MAX_BYTES,
  OCI_REPOSITORY_MAX_CHARS,
  OCI_TAG_MAX_CHARS,
  SYSTEM_STATUS_MAX_BYTES,
  TASK_DEADLINE_MAX_S,
  UPGRADE_VAR_RESERVE_BYTES,
} from "../../contracts/core/limits.ts";
import {
  FLEETCTL_REPEAT_MAX_MS,
  PUSH_PIECE_BYTES,
  PUSH_PIECE_MAX_BYTES,
  PUSH_REQUEST_TIMEOUT_MS,
  PUSH_TIMEOUT_MS,
} from "../../fleetctl/artifacts/push_artifact.ts";
import { PUSH_FILES_MAX } from "../../fleetctl/commands/rollouts/artifact.ts";
import {
  FETCH_OUTAGE_MAX_MS,
  FETCH_OUTAGE_RESUMES_MAX,
  FETCH_RESUME_MAX_MS,
  FETCH_RESUME_MIN_MS,
  FETCH_RESUMES_MAX,
} from "../../lib/http/fetch_run.ts";
import { OCI_TOKEN_MAX_CHARS } from "../../lib/oci/registry_auth.ts";
import { OCI_REDIRECTS_MAX, OCI_TOKEN_ANSWER_MAX_BYTES } from "../../lib/oci/registry_session.ts";
import {
  APT_DOWNLOAD_TIMEOUT_MS,
  APT_FETCH_RETRY_MS,
  APT_LOCK_TIMEOUT_MS,
  APT_REFRESH_TIMEOUT_MS,
  APT_UPGRADE_TIMEOUT_MS,
  REBOOT_RETRY_MS,
  REBOOT_RETRY_WINDOW_MS,
} from "../../updater/config.ts";
import { APT_SIMULATE_TIMEOUT_MS } from "../../updater/system_upgrade/apt/apt_commands.ts";
import { APT_FETCH_TRIES_MAX } from "../../updater/system_upgrade/apt/apt_package_manager.ts";
import { APT_KILL_GRACE_MS } from "../../updater/system_upgrade/apt/change_unit.ts";
import { LEDGER_RESERVE_SLOTS } from "../../updater/system_upgrade/ledger_store.ts";
import {
  APT_LOOK_TIMEOUT_MS,
  REBOOT_SHOWS_WITHIN_MS,
  REBOOT_UNDER_WAY_MS,
} from "../../updater/system_upgrade/linux_host.ts";
import { pure } from "../../testing/pure.ts";

pure("limits of artifacts: the specified values are pinned", () => {
  assertEquals([OCI_MANIFEST_MAX_BYTES, OCI_REDIRECTS_MAX], [1_048_576, 3]);
});

pure("limits of artifacts: a download that is under way has more patience than one that has brought nothing", () => {
  assertGreater(FETCH_OUTAGE_MAX_MS, HTTPS_REQUEST_TIMEOUT_MS);
  assertGreater(FETCH_OUTAGE_RESUMES_MAX, FETCH_RESUMES_MAX);
});

pure("limits of artifacts: the longest reference fits an attempt's URL", () => {
  const longest = "oci://".length + 253 + ":65535/".length + OCI_REPOSITORY_MAX_CHARS +
    "@sha256:".length + 64;
  assertLess(longest, ARTIFACT_URL_MAX_CHARS);
  assertLess(longest - 64 + OCI_TAG_MAX_CHARS, ARTIFACT_URL_MAX_CHARS);
});

pure("limits of artifacts: a registry's responses fit their buffers", () => {
  assertLess(OCI_TOKEN_MAX_CHARS, OCI_TOKEN_ANSWER_MAX_BYTES);
  // A token goes into one line of a request.
  assertLess(OCI_TOKEN_MAX_CHARS, 8_192 - "authorization: Bearer ".length);
});

pure("limits of artifacts: an upload's chunk sizes and timeouts are consistent", () => {
  assertLess(PUSH_PIECE_BYTES, PUSH_PIECE_MAX_BYTES);
  assertLess(PUSH_PIECE_MAX_BYTES, ARTIFACT_MAX_BYTES);
  assertLess(FETCH_RESUME_MIN_MS, FLEETCTL_REPEAT_MAX_MS);
  assertLess(FLEETCTL_REPEAT_MAX_MS, FETCH_RESUME_MAX_MS);
  assertLess(PUSH_REQUEST_TIMEOUT_MS, PUSH_TIMEOUT_MS);
  // A whole push has time for all files at the rate that one piece is allowed.
  const bytesPerMs = 50 * 1_024 / 1_000;
  assertGreater(PUSH_TIMEOUT_MS * bytesPerMs, PUSH_FILES_MAX * 85 * 1_048_576);
});

pure("limits of system upgrades: each outer limit exceeds the limits inside it", () => {
  assert(APT_KILL_GRACE_MS < APT_LOOK_TIMEOUT_MS && APT_LOOK_TIMEOUT_MS < APT_SIMULATE_TIMEOUT_MS);
  assert(APT_FETCH_TRIES_MAX * APT_FETCH_RETRY_MS < APT_REFRESH_TIMEOUT_MS);
  assert(APT_LOCK_TIMEOUT_MS < APT_DOWNLOAD_TIMEOUT_MS && APT_DOWNLOAD_TIMEOUT_MS < APT_UPGRADE_TIMEOUT_MS);
  assert(REBOOT_RETRY_MS < REBOOT_SHOWS_WITHIN_MS && REBOOT_SHOWS_WITHIN_MS < REBOOT_RETRY_WINDOW_MS);
  assert(REBOOT_RETRY_WINDOW_MS < REBOOT_UNDER_WAY_MS);
  assert(SYSTEM_STATUS_MAX_BYTES < LEDGER_MAX_BYTES);
  assert(LEDGER_RESERVE_SLOTS * LEDGER_MAX_BYTES < UPGRADE_VAR_RESERVE_BYTES);
});

pure("limits of system upgrades: an upgrade whose downloads stall ends long before the longest deadline", () => {
  const fetches = APT_FETCH_TRIES_MAX * (APT_REFRESH_TIMEOUT_MS + APT_DOWNLOAD_TIMEOUT_MS + 2 * APT_FETCH_RETRY_MS);
  const changes = 2 * (APT_UPGRADE_TIMEOUT_MS + APT_LOCK_TIMEOUT_MS);
  const rest = 4 * APT_LOOK_TIMEOUT_MS + 2 * APT_SIMULATE_TIMEOUT_MS + REBOOT_RETRY_WINDOW_MS + REBOOT_UNDER_WAY_MS;
  assert(4 * (fetches + changes + rest) < TASK_DEADLINE_MAX_S * 1_000);
});
