import { assert, assertEquals, assertLess } from "@std/assert";
import {
  DRAIN_MUTATION_TIMEOUT_MS,
  LOOP_STALL_MS,
  WORKLOAD_RESYNC_MS,
  WORKLOAD_RETRY_MAX_MS,
  WORKLOAD_RETRY_MIN_MS,
} from "../../agent/config.ts";
import { PODMAN_ANSWER_MAX_BYTES, PODMAN_REQUEST_TIMEOUT_MS } from "../../agent/podman/api/podman_http.ts";
import { WORKLOAD_SETTLE_MS } from "../../agent/workloads/act/apply_steps.ts";
import { RESTART_STABLE_MS } from "../../agent/workloads/observe/restart_counts.ts";
import { neededByRule, WHOLE_WORKLOAD } from "../../testing/samples/stack_container.ts";
import { assertRejected, assertStrictDecoder } from "../../testing/assert/strict_decoder.ts";
import { deployment, deploymentFailed, desiredWeb } from "../../testing/samples/deployment_documents.ts";
import { WIRE_SAMPLES } from "../../testing/samples/wire_samples.ts";
import { BUCKET_SPECS, BUCKETS, deploymentStatusFilter, deploymentStatusKey } from "../buckets.ts";
import {
  CONTAINER_STATES,
  DEPLOYMENT_PHASES,
  DEPLOYMENT_REASONS,
  deploymentStatus,
  desiredDeployment,
  desiredEntry,
  desiredGeneration,
  fleetDeploymentSpec,
  fleetDeploymentStatus,
  GENERATION_TOKEN,
} from "./fleet_deployment.ts";
import { uuid } from "../core/formats.ts";
import {
  BUCKET_HEADERS_MAX_BYTES,
  CONTAINER_NAME_MAX_CHARS,
  CONTAINER_STOP_DEFAULT_S,
  CONTAINER_STOP_SHORT_S,
  DEPLOYMENT_CONTAINERS_MAX,
  DEPLOYMENT_STATUS_MAX_BYTES,
  DESIRED_STATE_MAX_BYTES,
  DETAIL_MAX_CHARS,
  DEVICE_CONTAINERS_MAX,
  DEVICE_ID_MAX_CHARS,
  HEARTBEAT_INTERVAL_MS,
  RESOURCE_MAX_BYTES,
  RESOURCE_NAME_MAX_CHARS,
  SHORT_TEXT_MAX_CHARS,
  WORKLOAD_MAX_BYTES,
} from "../core/limits.ts";
import { pure } from "../../testing/pure.ts";

const sizeBytes = (document: unknown) => new TextEncoder().encode(JSON.stringify(document)).byteLength;

const CLOSES_AT = "2026-11-30T05:00:00.000Z";
const WINDOWED = {
  startBy: CLOSES_AT,
  next: { version: "0123456789ab", images: [{ image: "registry.example/shop/app:1.5", pullPolicy: "always" }] },
};

pure("FleetDeployment validates every field", () => {
  const { spec } = deployment;
  const selector = { ...spec.targetSelector, matchExpressions: [] };
  const options = { anything: ["targetSelector.matchExpressions"], neededByRule: neededByRule("podmanV0.") };
  const settings = {
    podmanV0: WHOLE_WORKLOAD,
    revision: 2,
    paused: false,
    soakSeconds: 60,
    maxInFlight: 5,
    rollBack: true,
    acknowledgedHold: "id",
    window: { days: ["Sat"], start: "22:00", end: "02:00", timeZone: "Europe/Berlin" },
    skipWindowFor: "0123456789ab",
    skipWindowForValuesBefore: "2026-06-01T12:00:00.000Z",
  };
  assertStrictDecoder(
    fleetDeploymentSpec,
    { ...spec, ...settings, targetSelector: selector, waitForOffline: false },
    options,
  );
  const at = deployment.metadata.creationTimestamp;
  const hold = {
    id: "CanarySilent-1",
    reason: "CanarySilent",
    device: "device-1",
    message: "it is silent",
    urgentUntil: at,
  };
  const waves = [{ cohort: "x86_64", number: 1, size: 10, started: 2, soaking: 1, succeeded: 1 }];
  const waitingFor = [{ reason: "OffAsUsual", devices: 1, names: ["d1"], until: at }];
  const progress = {
    waitingFor,
    startedAt: at,
    openedAt: at,
    canaries: 2,
    canariesPassed: 1,
    hold,
    waves,
    soaking: 1,
    dying: 1,
  };
  const rollout = { identity: "a".repeat(64), phase: "Waves", rule: "CanariesFirst", ...progress };
  const named = { devices: 1, names: ["device-1"] };
  assertStrictDecoder(fleetDeploymentStatus, {
    ...deployment.status,
    waiting: 1,
    unhealthy: 1,
    outageSince: at,
    lastOutage: { from: at, until: at, periods: 1, downMs: 0 },
    hasRun: true,
    lastFailure: { device: "device-1", serving: "restored" },
    rollout,
    window: {
      waiting: 1,
      downloaded: 0,
      openings: [{ timeZone: "UTC", devices: 1, opensAt: at, closesAt: CLOSES_AT }],
      absent: named,
      noTimeZone: named,
      downloadFailed: named,
      downloadError: "not found",
    },
    workloadGeneration: 3,
    lastGoodGeneration: 1,
    changedImages: ["registry.example/app:2"],
    valueChange: { type: "secret", name: "key", group: "edge", device: "device-1", action: "removed" },
    failedReruns: 1,
    kills: { devices: 1, lastDevice: "d1", lastAt: "2026-06-01T00:00:00.000Z" },
    cutAtShutdown: { devices: 1, firstDevice: "d1" },
    savedEdits: { devices: 1, lastDevice: "d1", lastAt: "2026-06-01T00:00:00.000Z" },
    secretProblems: [{ reason: "NotSet", secret: "key", devices: 1 }],
    placement: { allowedGroups: ["edge"], matchLabels: { site: "lab" }, generation: 2 },
    retained: { devices: 3, generation: 3, removeAt: at, placementDigest: "a".repeat(64) },
  });
  assertRejected(fleetDeploymentSpec, { ...deployment.spec, allowedGroups: [] }, "allowedGroups");
  for (const count of ["targets", "ready", "failed", "pending"]) {
    fleetDeploymentStatus({ ...deployment.status, [count]: 0 }, "");
    assertRejected(fleetDeploymentStatus, { ...deployment.status, [count]: -1 }, count);
  }
});

pure("a desired deployment validates every field, and is also a valid entry", () => {
  const version = "0123456789ab";
  const own = {
    values: { labels: { site: "basel" }, secrets: { password: version } },
    logins: { "r.example": version },
  };
  assertStrictDecoder(
    desiredDeployment,
    { ...desiredWeb, ...own, ...WINDOWED, isUndo: true, podmanV0: WHOLE_WORKLOAD },
    {
      neededByRule: neededByRule("podmanV0."),
    },
  );
  const { podmanV0: _, ...header } = desiredWeb;
  assertEquals(desiredEntry(desiredWeb, ""), header);
});

pure("a deployment status validates every field", () => {
  const pull = { receivedBytes: 1, totalBytes: 2 };
  const running = {
    image: "registry.example/shop/app:1.4",
    digest: `sha256:${"5".repeat(64)}`,
    imageId: "0123456789ab",
    nextImage: "registry.example/shop/app:1.5",
    startedAt: "2026-11-30T07:30:00.000Z",
  };
  const containers = [{ name: "app", state: "failed", reason: "ImageUnavailable", restarts: 1, pull, ...running }];
  const windowed = { missed: CLOSES_AT, download: { version: "0123456789ab", state: "failed", error: "not found" } };
  const whole = {
    ...deploymentFailed,
    ...windowed,
    values: "0123456789ab",
    failedContainer: "app",
    healthy: false,
    serving: "restored",
    overdue: true,
    restartedAfterRollback: true,
    limitedBy: "registry.example",
    failedRerun: "build: the previous job failed to run again",
    savedEdits: [{
      volume: "data",
      path: "/a",
      copy: "/2/a",
      copyVolume: "data.saved-edits",
      savedAt: "2026-11-30T07:30:00.000Z",
    }],
    moreSavedEdits: 1,
    stopping: [{ container: "app", until: "2026-11-30T07:40:00.000Z" }],
    killed: [{ container: "db", at: "2026-11-30T07:30:00.000Z", stopTimeoutSeconds: 10 }],
    excusedExitAt: "2026-11-30T07:30:00.000Z",
    bootId: "boot-1",
    containers,
  };
  assertStrictDecoder(deploymentStatus, whole);
  for (const phase of DEPLOYMENT_PHASES) deploymentStatus({ ...deploymentFailed, phase }, "");
  for (const reason of DEPLOYMENT_REASONS) deploymentStatus({ ...deploymentFailed, reason }, "");
  for (const state of CONTAINER_STATES) {
    deploymentStatus({ ...deploymentFailed, containers: [{ name: "app", state }] }, "");
  }
});

pure("the largest deployment status fits its bucket, with room for newer fields", () => {
  const longest = "A".repeat(SHORT_TEXT_MAX_CHARS);
  const containers = Array(DEPLOYMENT_CONTAINERS_MAX).fill({
    name: "c".repeat(CONTAINER_NAME_MAX_CHARS),
    state: "restarting",
    reason: longest,
    pull: { receivedBytes: Number.MAX_SAFE_INTEGER, totalBytes: Number.MAX_SAFE_INTEGER },
  });
  const largest = deploymentStatus({
    ...deploymentFailed,
    deviceId: "d".repeat(DEVICE_ID_MAX_CHARS),
    name: "n".repeat(RESOURCE_NAME_MAX_CHARS),
    generation: Number.MAX_SAFE_INTEGER,
    phase: "progressing",
    reason: longest,
    error: "\u0001".repeat(DETAIL_MAX_CHARS),
    containers,
  }, "");
  assertLess(sizeBytes(largest), DEPLOYMENT_STATUS_MAX_BYTES * 0.9);
  assertRejected(deploymentStatus, { ...largest, containers: [...containers, containers[0]] }, "containers");
});

pure("a workload at its limit fits its resource and its entry", () => {
  const room = WORKLOAD_MAX_BYTES + sizeBytes({ ...desiredWeb, podmanV0: {} });
  assertLess(room + RESOURCE_NAME_MAX_CHARS, DESIRED_STATE_MAX_BYTES);
  assertLess(WORKLOAD_MAX_BYTES * 2, RESOURCE_MAX_BYTES + 1);
});

pure("a few deployment statuses per device fit the bucket, under the device's key prefix", () => {
  const spec = BUCKET_SPECS.find(({ name }) => name === BUCKETS.deploymentStatus);
  assert(spec !== undefined);
  assertLess(4 * (sizeBytes(deploymentFailed) + BUCKET_HEADERS_MAX_BYTES), spec.bytesPerDevice);
  const id = uuid(deploymentFailed.deploymentId, "");
  assertEquals([deploymentStatusKey("device-1", id), deploymentStatusFilter("device-1")], [
    `device-1.${id}`,
    "device-1.*",
  ]);
});

pure("limits: a short stop, or any other single mutation, finishes before its callers time out", () => {
  assertLess(CONTAINER_STOP_DEFAULT_S, CONTAINER_STOP_SHORT_S + 1);
  assertLess(CONTAINER_STOP_SHORT_S * 1_000, DRAIN_MUTATION_TIMEOUT_MS);
  assertLess(CONTAINER_STOP_SHORT_S * 1_000 + PODMAN_REQUEST_TIMEOUT_MS, LOOP_STALL_MS);
  assertLess(PODMAN_REQUEST_TIMEOUT_MS, DRAIN_MUTATION_TIMEOUT_MS);
  assertLess(WORKLOAD_RETRY_MIN_MS, WORKLOAD_RETRY_MAX_MS);
  assertLess(WORKLOAD_SETTLE_MS, WORKLOAD_RESYNC_MS);
  assertLess(WORKLOAD_RESYNC_MS, RESTART_STABLE_MS);
  // The pause that wakes a loop to show that it turns is far below the watchdog's patience.
  assertLess(HEARTBEAT_INTERVAL_MS, LOOP_STALL_MS);
});

pure("limits: a list of all containers fits one answer of Podman", () => {
  // What Podman says of one beside its labels, and the labels that a deployment may have.
  const averageBytes = 2 * 1_024 + 4 * 1_024;
  assertLess(DEVICE_CONTAINERS_MAX * averageBytes, PODMAN_ANSWER_MAX_BYTES);
});

function sample(name: string): Record<string, unknown> {
  const found = WIRE_SAMPLES.find((candidate) => candidate.name === name);
  assert(found !== undefined);
  return found.document as Record<string, unknown>;
}

pure("a desired generation validates every field", () => {
  const document = sample("desired_generation");
  assertStrictDecoder(desiredGeneration, document);
  assertRejected(desiredGeneration, { ...document, generation: 0 }, "generation");
  desiredGeneration({ ...document, entries: 0 }, "");
  assertRejected(desiredGeneration, { ...document, entries: -1 }, "entries");
});

pure("a desired entry validates every field, whatever else its workload contains", () => {
  const document = sample("desired_entry");
  assertStrictDecoder(desiredEntry, {
    ...document,
    ...WINDOWED,
    version: "5f1c0a9e37b2",
    revision: 2,
    rollBack: false,
    isUndo: true,
  });
  desiredEntry({ ...document, podmanV0: { containers: [] } }, "");
});

pure("the generation's token is not a valid deployment ID", () => assertRejected(uuid, GENERATION_TOKEN, ""));
