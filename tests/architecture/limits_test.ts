/** How the limits of the wire and the tuning constants of the programs relate. */
import { assert, assertEquals, assertGreater, assertLess, assertLessOrEqual } from "@std/assert";
import {
  DRAIN_MUTATION_TIMEOUT_MS,
  INTENT_RECHECK_MS,
  LOOP_STALL_MS,
  STARTUP_RETRY_MS,
  STATUS_REREAD_MS,
  UPDATER_AWAY_AFTER_MS,
  UPDATER_POLL_ACTIVE_MS,
  UPDATER_POLL_IDLE_MS,
} from "../../agent/config.ts";
import {
  DRAIN_FLUSH_TIMEOUT_MS,
  DRAIN_PUBLISH_TIMEOUT_MS,
  DRAIN_RECORD_TIMEOUT_MS,
  DRAIN_STATUS_TIMEOUT_MS,
} from "../../agent/lifecycle/drain.ts";
import { DRAIN_CLOSE_TIMEOUT_MS } from "../../agent/lifecycle/run_agent.ts";
import { HEARTBEAT_MIN_GAP_MS } from "../../agent/reporting/heartbeat.ts";
import {
  ARTIFACT_MAX_BYTES,
  DETAIL_MAX_CHARS,
  FLEET_SIZE_DEFAULT,
  FLEET_SIZE_MAX,
  HEARTBEAT_INTERVAL_MS,
  HEARTBEAT_JITTER_MS,
  HTTPS_CONNECT_TIMEOUT_MS,
  HTTPS_REQUEST_TIMEOUT_MS,
  LOST_AFTER_MS,
  NATS_CONNECT_TIMEOUT_MS,
  NATS_RETRY_WINDOW_MS,
  POST_MORTEM_LINE_MAX_CHARS,
  POST_MORTEM_LINES_MAX,
  PROBE_OUTPUT_MAX_BYTES,
  PROBE_TIMEOUT_MS,
  SELF_TEST_REPORT_MAX_BYTES,
  SERVICE_START_TIMEOUT_MS,
  SERVICE_STOP_TIMEOUT_MS,
  SOCKET_HANDLERS_MAX,
  SOCKET_MESSAGE_MAX_BYTES,
  SOCKET_READ_TIMEOUT_MS,
  SOCKET_STATUS_TIMEOUT_MS,
  SOCKET_UPGRADE_TIMEOUT_MS,
  STALE_AFTER_HEARTBEATS,
  STALE_AFTER_MS,
  TRANSITIONS_MAX,
  UPDATER_START_BOUND_MS,
  UPDATER_STOP_BOUND_MS,
} from "../../contracts/core/limits.ts";
import {
  NATS_MAX_PINGS_OUT,
  NATS_PING_INTERVAL_MS,
  NATS_RECONNECT_MAX_MS,
  NATS_RECONNECT_MIN_MS,
  NATS_REQUEST_TIMEOUT_MS,
  SNAPSHOT_STALL_TIMEOUT_MS,
  WATCH_HEARTBEAT_MS,
} from "../../lib/bus/nats_settings.ts";
import { CONSUMER_IDLE_MS } from "../../lib/bus/buckets/push_reader.ts";
import { SNAPSHOT_HEARTBEAT_MS } from "../../lib/bus/buckets/snapshot.ts";
import { WATCH_HEARTBEATS_MISSED_MAX } from "../../lib/bus/buckets/watch.ts";
import { TIMER_MAX_MS } from "../../lib/deadline.ts";
import { DIGEST_CHUNK_BYTES } from "../../lib/durable/file_system.ts";
import {
  FETCH_RESUME_MAX_MS,
  FETCH_RESUME_MIN_MS,
  FETCH_RESUMES_MAX,
  FETCH_STALL_TIMEOUT_MS,
} from "../../lib/http/fetch_run.ts";
import { NOTIFY_RETRY_MAX_MS, NOTIFY_RETRY_MIN_MS } from "../../lib/systemd/notify.ts";
import { FOREIGN_WRITE_SETTLE_MS, STATUS_WRITE_INTERVAL_MS } from "../../operator/config.ts";
import {
  LOST_RACE_PAUSE_MS,
  RECONCILE_RETRY_MAX_MS,
  RECONCILE_RETRY_MIN_MS,
  RECONCILE_SLICE_MS,
} from "../../operator/runtime/work_queue.ts";
import { EXEC_BUSY_PAUSE_MS, EXEC_BUSY_RETRY_MS } from "../../updater/agent_upgrade/probe.ts";
import { REPAIR_LOOK_AGAIN_MS, REPAIR_UPDATER_WAIT_MS } from "../../updater/commands/repair.ts";
import { UPDATER_SHUTDOWN_MS } from "../../updater/commands/serve.ts";
import { REPAIR_TIMEOUT_MS } from "../../updater/commands/socket_client.ts";
import { ROLLBACK_RETRY_MAX_MS, ROLLBACK_RETRY_MIN_MS } from "../../updater/config.ts";
import { KILL_GRACE_MS, PROCESS_POLL_MS } from "../../updater/services/processes.ts";
import { OUTPUT_GRACE_MS } from "../../updater/services/run_bounded.ts";
import { SERVICE_RESTART_DELAY_MS } from "../../updater/services/service_manager.ts";
import {
  AGENT_OUTPUT_KEPT_BYTES,
  AGENT_OUTPUT_MAX_BYTES,
  OUTPUT_TAIL_BYTES,
} from "../../updater/services/supervisor/agent_files.ts";
import { SYSTEM_TOOL_OUTPUT_MAX_BYTES, SYSTEM_TOOL_TIMEOUT_MS } from "../../updater/services/systemd/system_tool.ts";
import { SOCKET_LINGER_MS, SOCKET_WRITE_TIMEOUT_MS } from "../../updater/socket/request_server.ts";
import { SOCKET_UPGRADE_WAITERS_MAX } from "../../updater/socket/server.ts";
import { productNumbers } from "./product_numbers.ts";
import { pure } from "../../testing/pure.ts";

const SECOND_MS = 1_000;
const MINUTE_MS = 60_000;
const MIB = 1_048_576;

pure("limits: the upgrade protocol's values are pinned", () => {
  assertEquals([HTTPS_CONNECT_TIMEOUT_MS, HTTPS_REQUEST_TIMEOUT_MS], [15 * SECOND_MS, 5 * MINUTE_MS]);
  assertEquals(ARTIFACT_MAX_BYTES, 100 * MIB);
  assertEquals([NATS_CONNECT_TIMEOUT_MS, NATS_RETRY_WINDOW_MS], [15 * SECOND_MS, 3 * MINUTE_MS]);
  assertEquals(PROBE_TIMEOUT_MS, 4 * MINUTE_MS);
  assertEquals([SERVICE_STOP_TIMEOUT_MS, UPDATER_STOP_BOUND_MS], [60 * SECOND_MS, 65 * SECOND_MS]);
  assertEquals([SERVICE_START_TIMEOUT_MS, UPDATER_START_BOUND_MS], [240 * SECOND_MS, 255 * SECOND_MS]);
  assertEquals([SOCKET_READ_TIMEOUT_MS, SOCKET_STATUS_TIMEOUT_MS], [10 * SECOND_MS, 15 * SECOND_MS]);
  assertEquals(SOCKET_UPGRADE_TIMEOUT_MS, 20 * MINUTE_MS);
  assertEquals([SOCKET_MESSAGE_MAX_BYTES, SOCKET_HANDLERS_MAX], [MIB, 32]);
  assertEquals([TRANSITIONS_MAX, DETAIL_MAX_CHARS], [16, 1_024]);
});

Deno.test("limits: every number is a positive safe integer", async () => {
  for (const [name, value] of await productNumbers()) {
    if (!/_(?:MS|S|BYTES|CHARS|MAX|MIN)$/.test(name)) continue;
    assert(Number.isSafeInteger(value) && value > 0, `${name} is ${value}`);
  }
});

pure("limits: each bound of the updater leaves the service manager time to answer first", () => {
  assertLess(SERVICE_STOP_TIMEOUT_MS, UPDATER_STOP_BOUND_MS);
  assertLess(SERVICE_START_TIMEOUT_MS, UPDATER_START_BOUND_MS);
});

pure("limits: an agent reports that it cannot reach NATS before its callers time out", () => {
  assertLess(NATS_CONNECT_TIMEOUT_MS, NATS_RETRY_WINDOW_MS);
  const connectedAfterMs = NATS_RETRY_WINDOW_MS + NATS_CONNECT_TIMEOUT_MS;
  assertLess(connectedAfterMs + SNAPSHOT_STALL_TIMEOUT_MS, SERVICE_START_TIMEOUT_MS);
  assertLess(connectedAfterMs + SNAPSHOT_STALL_TIMEOUT_MS, PROBE_TIMEOUT_MS);
  assertLess(NATS_RECONNECT_MAX_MS, NATS_RETRY_WINDOW_MS);
  assertLess(NATS_RECONNECT_MIN_MS, NATS_RECONNECT_MAX_MS);
  assertLess(NATS_REQUEST_TIMEOUT_MS, SNAPSHOT_STALL_TIMEOUT_MS);
});

pure("limits: an upgrade with a short download, its rollback included, is answered within the socket's bound", () => {
  const slowest = HTTPS_REQUEST_TIMEOUT_MS + PROBE_TIMEOUT_MS +
    2 * (UPDATER_STOP_BOUND_MS + UPDATER_START_BOUND_MS);
  assertEquals(slowest, LOST_AFTER_MS);
  assertEquals(slowest, 19 * MINUTE_MS + 40 * SECOND_MS);
  assertLess(slowest, SOCKET_UPGRADE_TIMEOUT_MS);
});

pure("limits: parts of a transfer fit the whole", () => {
  assertLess(HTTPS_CONNECT_TIMEOUT_MS, HTTPS_REQUEST_TIMEOUT_MS);
  assertLess(FETCH_STALL_TIMEOUT_MS, HTTPS_REQUEST_TIMEOUT_MS);
  assertLess(FETCH_RESUME_MIN_MS, FETCH_RESUME_MAX_MS);
  assertLess(FETCH_STALL_TIMEOUT_MS + FETCH_RESUME_MAX_MS, HTTPS_REQUEST_TIMEOUT_MS / 2);
  assertLess(FETCH_RESUMES_MAX * FETCH_RESUME_MAX_MS, HTTPS_REQUEST_TIMEOUT_MS);
  assertEquals(ARTIFACT_MAX_BYTES % DIGEST_CHUNK_BYTES, 0);
});

pure("limits: the socket's client limits are consistent", () => {
  assertLess(SOCKET_READ_TIMEOUT_MS, SOCKET_STATUS_TIMEOUT_MS);
  assertLess(SOCKET_STATUS_TIMEOUT_MS, SOCKET_UPGRADE_TIMEOUT_MS);
  // Whatever is repeated for 20 minutes, status is answered.
  assertLess(SOCKET_UPGRADE_WAITERS_MAX, SOCKET_HANDLERS_MAX);
  assertLess(SOCKET_LINGER_MS, SOCKET_WRITE_TIMEOUT_MS);
  assertLess(UPDATER_POLL_ACTIVE_MS, UPDATER_POLL_IDLE_MS);
});

pure("limits: liveness", () => {
  const staleAfterMs = HEARTBEAT_INTERVAL_MS * STALE_AFTER_HEARTBEATS;
  assertGreater(staleAfterMs, HEARTBEAT_INTERVAL_MS + HEARTBEAT_JITTER_MS);
  assertLess(staleAfterMs, LOST_AFTER_MS);
  assertLess(HEARTBEAT_MIN_GAP_MS, HEARTBEAT_INTERVAL_MS);
  assertLessOrEqual(FLEET_SIZE_DEFAULT, FLEET_SIZE_MAX);
  // A half-dead link is noticed before the device is called stale.
  assertLess(NATS_PING_INTERVAL_MS * (NATS_MAX_PINGS_OUT + 1), staleAfterMs);
});

pure("limits: a drain ends before the service manager kills it, even when every part of it times out", () => {
  const drain = DRAIN_MUTATION_TIMEOUT_MS + DRAIN_STATUS_TIMEOUT_MS + DRAIN_PUBLISH_TIMEOUT_MS +
    DRAIN_RECORD_TIMEOUT_MS + DRAIN_FLUSH_TIMEOUT_MS + DRAIN_CLOSE_TIMEOUT_MS;
  assertLess(drain, SERVICE_STOP_TIMEOUT_MS);
});

Deno.test("limits: pauses and timers fit the runtime's 31 bits", async () => {
  for (const [name, value] of await productNumbers()) {
    if (name.endsWith("_MS") && name !== "CLOCK_EARLIEST_MS") {
      assertLessOrEqual(value, TIMER_MAX_MS, name);
    }
  }
});

pure("limits: a device that reconnects after an outage is heard before its silence counts", () => {
  const backAfterMs = NATS_RECONNECT_MAX_MS + HEARTBEAT_INTERVAL_MS + HEARTBEAT_JITTER_MS;
  assertLess(backAfterMs, STALE_AFTER_MS);
  assertLess(STALE_AFTER_MS, LOST_AFTER_MS);
});

pure("limits: an operator that is behind catches up before it answers another one", () => {
  assertLess(STATUS_WRITE_INTERVAL_MS, FOREIGN_WRITE_SETTLE_MS);
  assertLess(LOST_RACE_PAUSE_MS, STATUS_WRITE_INTERVAL_MS);
  assertLess(RECONCILE_RETRY_MIN_MS, RECONCILE_RETRY_MAX_MS);
  assertLess(RECONCILE_SLICE_MS, HEARTBEAT_INTERVAL_MS);
});

pure("limits: a supervisor's timeout outlasts what it supervises", () => {
  assertLess(KILL_GRACE_MS, UPDATER_STOP_BOUND_MS - SERVICE_STOP_TIMEOUT_MS);
  assertLess(OUTPUT_GRACE_MS + KILL_GRACE_MS, PROBE_TIMEOUT_MS);
  assertLess(EXEC_BUSY_PAUSE_MS, EXEC_BUSY_RETRY_MS);
  assertLess(PROCESS_POLL_MS, KILL_GRACE_MS);
  assertLess(SELF_TEST_REPORT_MAX_BYTES, PROBE_OUTPUT_MAX_BYTES);
  assertLess(AGENT_OUTPUT_KEPT_BYTES, AGENT_OUTPUT_MAX_BYTES);
  // Four bytes for the costliest character of a line.
  assertLessOrEqual(
    POST_MORTEM_LINES_MAX * (4 * POST_MORTEM_LINE_MAX_CHARS + 1),
    OUTPUT_TAIL_BYTES,
  );
});

pure("limits: a lost consumer is detected promptly, before it is given up on", () => {
  assertLess(WATCH_HEARTBEATS_MISSED_MAX * SNAPSHOT_HEARTBEAT_MS, SNAPSHOT_STALL_TIMEOUT_MS);
  const lostWatchMs = (WATCH_HEARTBEATS_MISSED_MAX + 1) * WATCH_HEARTBEAT_MS;
  assertLess(lostWatchMs, STALE_AFTER_HEARTBEATS * HEARTBEAT_INTERVAL_MS);
  // The server drops a consumer that nobody listens to before its next reader is likely to come.
  assertLess(CONSUMER_IDLE_MS, NATS_RECONNECT_MAX_MS);
});

pure("limits: each backoff starts below its ceiling", () => {
  assertLess(ROLLBACK_RETRY_MIN_MS, ROLLBACK_RETRY_MAX_MS);
  assertLess(NOTIFY_RETRY_MIN_MS, NOTIFY_RETRY_MAX_MS);
  assertLess(STARTUP_RETRY_MS, NATS_RETRY_WINDOW_MS);
  assertLess(INTENT_RECHECK_MS, STATUS_REREAD_MS);
  assertLess(SERVICE_RESTART_DELAY_MS, UPDATER_AWAY_AFTER_MS);
});

pure("limits: a loop counts as stalled only after every timeout within one iteration", () => {
  const longestTurnMs = Math.max(
    SOCKET_STATUS_TIMEOUT_MS + 3 * NATS_REQUEST_TIMEOUT_MS,
    HEARTBEAT_INTERVAL_MS + HEARTBEAT_JITTER_MS + 3 * NATS_REQUEST_TIMEOUT_MS,
    NATS_RECONNECT_MAX_MS + SNAPSHOT_STALL_TIMEOUT_MS,
  );
  assertLess(longestTurnMs, LOOP_STALL_MS);
});

pure("limits: the wait for a repair covers its stop and start", () => {
  assertEquals(
    REPAIR_TIMEOUT_MS,
    UPDATER_STOP_BOUND_MS + UPDATER_START_BOUND_MS + SOCKET_STATUS_TIMEOUT_MS,
  );
  assertLess(REPAIR_LOOK_AGAIN_MS, REPAIR_UPDATER_WAIT_MS);
  assertLess(UPDATER_SHUTDOWN_MS, SOCKET_STATUS_TIMEOUT_MS);
  // The service manager's tools answer within one check of the agent, and their answer holds its last output.
  assertLess(SYSTEM_TOOL_TIMEOUT_MS, SOCKET_STATUS_TIMEOUT_MS);
  assertLess(OUTPUT_TAIL_BYTES, SYSTEM_TOOL_OUTPUT_MAX_BYTES);
});
