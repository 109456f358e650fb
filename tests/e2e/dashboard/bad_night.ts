/**
 * The stored documents of an invented fleet on a bad night: a release fails on one architecture, a site is dark, a run
 * and a deployment have failures, and a year of runs lies behind.
 *
 * @module
 */
import { type BucketName, BUCKETS, runKey, systemUpgradeKey } from "../../../contracts/buckets.ts";
import type { DeviceStatus } from "../../../contracts/device_resource.ts";
import { tickKey } from "../../../contracts/history.ts";
import type { ResourceKind } from "../../../contracts/resource.ts";
import type { TaskHistoryRecord } from "../../../contracts/task_run.ts";
import type { ResourceOf } from "../../../fleet/resource_store.ts";
import { encodeDocument, resourceKey } from "../../../fleet/stores/resource_document.ts";
import { planDocuments } from "../../../fleet/tasks/plan.ts";
import { sampleDeviceStatus, sampleReleaseStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { deployment, digest, release } from "../../../testing/samples/operator_samples.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { runSpec, taskRun } from "../../../testing/samples/task_samples.ts";

/** `minutes` is how long ago the broker should have received it. */
type Stored = [bucket: BucketName, key: string, bytes: Uint8Array, minutes: number];

const DAY = 1_440;
const uuid = (number: number) => `00000000-0000-4000-8000-${String(number).padStart(12, "0")}`;
const idOf = (index: number) => `till-${String(index).padStart(5, "0")}`;
const json = (value: unknown) => new TextEncoder().encode(JSON.stringify(value));

export class BadNight {
  readonly #nowMs: number;
  readonly #size: number;
  readonly #taint: string;

  /** @param taint Appended to every free text */
  constructor(nowMs: number, size: number, taint = "") {
    this.#nowMs = nowMs;
    this.#size = size;
    this.#taint = taint;
  }

  *[Symbol.iterator](): Generator<Stored> {
    for (const part of [this.#release(), this.#run(), this.#deployment(), this.#history()]) yield* part;
  }

  #ago(minutes: number): string {
    return new Date(this.#nowMs - minutes * 60_000).toISOString();
  }

  #resource<K extends ResourceKind>(
    kind: K,
    name: string,
    uid: string,
    spec: ResourceOf[K]["spec"],
    status: ResourceOf[K]["status"],
    labels = {},
  ): Stored {
    const metadata = { name, labels, uid, generation: 1, creationTimestamp: this.#ago(160) };
    return [BUCKETS.resources, resourceKey(kind, name), encodeDocument({ kind, metadata, spec, status }), 0];
  }

  *#release(): Generator<Stored> {
    const counts = { targets: this.#size, current: 0, upgrading: 0, rolledBack: 0 };
    for (let index = 0; index < this.#size; index++) {
      const turn = index / this.#size / 0.7;
      const at = this.#ago(135 * (1 - turn) + 6 * Math.sin(turn * 3 * Math.PI));
      const isArm = turn > 0.6 && (index * index) % 101 < 5;
      const attempt = { releaseName: "agent-2-4", targetVersion: "2.4.0", startedAt: at, updatedAt: at };
      const error = `cannot open /dev/ttyAMA0: permission denied${this.#taint}`;
      const progress: Partial<DeviceStatus> = turn >= 1
        ? { desiredReason: turn < 1.02 ? "Upgrading" : "Queued" }
        : isArm
        ? { desiredReason: "RolledBack", upgrade: { ...attempt, phase: "failed", reason: "ExitedBeforeReady", error } }
        : { desiredReason: "UpToDate", agentVersion: "2.4.0", upgrade: { ...attempt, phase: "complete" } };
      if (turn < 1) counts[isArm ? "rolledBack" : "current"]++;
      else if (turn < 1.02) counts.upgrading++;
      const site = index % 36 === 0 ? "old-harbour" : `station-${index % 36}`;
      const status = sampleDeviceStatus({
        agentVersion: "2.3.1",
        arch: isArm ? "aarch64" : "x86_64",
        os: { name: `Debian${this.#taint}`, version: "12", kernel: "6.1.0-18" },
        desiredRelease: "agent-2-4",
        ...progress,
        ...index % 97 === 5 && { step: "podman", blocked: `Cannot reach Podman: connection refused${this.#taint}` },
        ...index % 211 === 7 && { fullDisks: ["/var"] },
        ...site === "old-harbour" && { liveness: "Stale", livenessSince: this.#ago(15 + turn / 2) },
      });
      yield this.#resource("Device", idOf(index), uuid(1_000 + index), { groups: ["edge"] }, status, {
        site,
        "device-id": idOf(index),
      });
    }
    const times = { startedAt: this.#ago(160), openedAt: this.#ago(137) };
    const rollout = { identity: digest("a"), rule: "CanariesFirst", canaries: 3, canariesPassed: 3, ...times } as const;
    const { spec } = release({ name: "agent-2-4", version: "2.4.0" });
    yield this.#resource("AgentRelease", "agent-2-4", uuid(1), spec, sampleReleaseStatus({ ...counts, rollout }));
    const transitions = ["preparing", "stopping", "starting", "complete"].map((phase, step) => ({
      phase,
      at: this.#ago(135 - step / 20),
    }));
    const upgrade = { schema: 1, attemptId: uuid(1), deviceId: idOf(1), targetVersion: "2.4.0", phase: "complete" };
    yield [
      BUCKETS.upgradeStatus,
      idOf(1),
      json({ ...upgrade, startedAt: this.#ago(135), updatedAt: this.#ago(134), transitions }),
      134,
    ];
  }

  *#run(): Generator<Stored> {
    const runId = uuid(2);
    const run = taskRun({ name: "os-north", uid: runId, spec: { deadlineSeconds: 17_400 } });
    const ids = Array.from({ length: 300 }, (_, index) => idOf(index));
    const [startedAt, expiresAt] = [this.#ago(110), this.#ago(-130)];
    const targets = { canaries: ids.slice(0, 1), others: ids.slice(1), incapable: 0 };
    const { chunks, manifest } = planDocuments({
      run,
      nonce: runId,
      targets,
      createdAtMs: Date.parse(startedAt),
      expiresAtMs: Date.parse(expiresAt),
    });
    for (const { bytes, key } of chunks) yield [BUCKETS.taskPlan, key, bytes, 0];
    yield [BUCKETS.taskPlan, runKey(runId), json(manifest), 0];
    for (const [index, deviceId] of ids.slice(0, 210).entries()) {
      const attempt = { attemptId: runId, runId, deviceId };
      const status = index % 50 === 30
        ? systemStatus(attempt, "failed", { reason: "DiskFull", error: `/boot has 12 MiB free${this.#taint}` })
        : systemStatus(attempt, "succeeded", { firstHeartbeat: FIRST_HEARTBEAT });
      yield [
        BUCKETS.systemUpgradeStatus,
        systemUpgradeKey(deviceId, runId),
        json(status),
        85 - 85 * (index / 210) ** 1.5,
      ];
    }
    const counts = { targets: 300, canaries: 1, released: 300, succeeded: 206, failed: 4, incapable: 0 };
    yield this.#resource("TaskRun", "os-north", runId, run.spec, {
      phase: "Running",
      reason: "AllReleased",
      ...counts,
      startedAt,
      expiresAt,
    });
  }

  *#deployment(): Generator<Stored> {
    const entry = { schema: 1, deploymentId: uuid(3), name: "timetable", generation: 1 };
    const failure = { phase: "failed", reason: "ImageUnavailable", error: `429 Too Many Requests${this.#taint}` };
    for (let index = 0; index < 60; index++) {
      const [key, since] = [`${idOf(index)}.${uuid(3)}`, this.#ago(150 - index)];
      const status = { ...entry, deviceId: idOf(index), phase: "ready", containers: [], since, updatedAt: since };
      yield [BUCKETS.desiredState, key, json({ ...entry, podmanV0: deployment(entry).spec.podmanV0 }), 160];
      yield [BUCKETS.deploymentStatus, key, json({ ...status, ...index % 20 === 1 && failure }), 150 - index];
    }
    const status = { targets: 60, ready: 57, pending: 0, failed: 3, observedGeneration: 1, lastError: failure.error };
    yield this.#resource("FleetDeployment", entry.name, uuid(3), deployment({ name: entry.name }).spec, status);
  }

  *#history(): Generator<Stored> {
    const spec = { schedule: { weekly: { day: "Saturday", at: "23:00" } }, template: runSpec() } as const;
    yield this.#resource("TaskSchedule", "weekly", uuid(4), spec, {
      nextTick: this.#ago(-5 * DAY - 660),
      observedGeneration: 1,
    });
    for (let index = 0; index < 60; index++) {
      const [name, days] = index < 52
        ? [`weekly-${52 - index}`, 2 + 7 * index]
        : [`depots-${60 - index}`, 4 + 41 * (index - 52)];
      const [createdAt, completedAt] = [this.#ago(days * DAY), this.#ago(days * DAY - 40 - index)];
      const failed = index % 11 === 1 ? 2 : 0;
      const totals = { succeeded: 44 - failed, failed };
      const record: TaskHistoryRecord = {
        schema: 1,
        runId: uuid(100 + index),
        name,
        spec: runSpec(),
        ...failed ? { phase: "Failed", reason: "DevicesFailed" } : { phase: "Complete", reason: "AllSucceeded" },
        ...{ targets: 44, canaries: 1, released: 44, ...totals, incapable: 0, lateSucceeded: 0, lateFailed: 0 },
        createdAt,
        completedAt,
        expiresAt: this.#ago(days * DAY - 360),
        reasons: failed
          ? [{ reason: "LockTimeout", devices: 2, deviceId: idOf(7), error: `apt is busy${this.#taint}` }]
          : [],
        progress: [{ at: completedAt, ...totals }],
      };
      yield [BUCKETS.taskHistory, runKey(record.runId), json(record), 0];
      const tick = { schema: 1, name: "weekly", uid: uuid(4), dueAt: createdAt, manual: false, run: name };
      if (index < 52) yield [BUCKETS.taskHistory, tickKey(tick), json(tick), 0];
    }
  }
}
