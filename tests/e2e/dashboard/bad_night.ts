/**
 * The stored documents of an invented fleet on a bad night: a release has stopped by itself, a site is dark, a run
 * and a deployment have failures, and a year of runs lies behind.
 *
 * @module
 */
import { type BucketName, BUCKETS, runKey, systemUpgradeKey } from "../../../contracts/buckets.ts";
import type { DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import { tickKey } from "../../../contracts/history/history_records.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import type { TaskHistoryRecord } from "../../../contracts/tasks/task_run.ts";
import type { ResourceOf } from "../../../fleet/ports/resource_store.ts";
import { encodeDocument, resourceKey } from "../../../fleet/stores/resource_document.ts";
import { planDocuments } from "../../../fleet/tasks/plan.ts";
import { sampleDeviceStatus, sampleReleaseStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { goodRollout } from "../../../testing/fleetctl/troubled_fleet.ts";
import { TILL_INVENTORY } from "../../../testing/samples/inventory.ts";
import { deployment, digest, release } from "../../../testing/samples/operator_samples.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { runSpec, taskRun } from "../../../testing/samples/task_samples.ts";

/** `minutes` is how long ago the broker should have received it. */
type Stored = [bucket: BucketName, key: string, bytes: Uint8Array, minutes: number];

const DAY = 1_440;
/** A resource that has had an earlier version can be undone. */
const UNDOABLE = { generation: 2 };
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
    for (const part of [this.#release(), this.#run(4), this.#deployment(), this.#history()]) yield* part;
  }

  /** The same fleet on a calmer night, for the README's picture: a broken application has stopped at its canary. */
  *calmerNight(): Generator<Stored> {
    for (const part of [this.#healthyDevices(), this.#stoppedAtCanary(), this.#run(0), this.#history()]) yield* part;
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
    { labels = {}, generation = 1 } = {},
  ): Stored {
    const metadata = { name, labels, uid, generation, creationTimestamp: this.#ago(160) };
    return [BUCKETS.resources, resourceKey(kind, name), encodeDocument({ kind, metadata, spec, status }), 0];
  }

  /** Its canaries were x86_64, which went on in waves. The first wave of aarch64 began to crash late in its soak. */
  *#release(): Generator<Stored> {
    const counts = { targets: this.#size, current: 0, rolledBack: 0 };
    const reached = Math.round(this.#size * 0.38);
    for (let index = 0; index < this.#size; index++) {
      const arch = index % 13 === 12 ? "aarch64" : "x86_64";
      const isFirstArm = arch === "aarch64" && index < 130;
      const site = index % 36 === 0 ? "old-harbour" : `station-${index % 36}`;
      const at = this.#ago(index < 3 ? 159 : index < 130 ? 97 : 94 - 50 * (index / reached) ** 0.9);
      const attempt = { releaseName: "edge-agent", targetVersion: "2.4.0", startedAt: at, updatedAt: at };
      const error = `cannot open /dev/ttyAMA0: permission denied${this.#taint}`;
      const progress: Partial<DeviceStatus> = isFirstArm && index < 26
        ? { desiredReason: "RolledBack", upgrade: { ...attempt, phase: "failed", reason: "ExitedBeforeReady", error } }
        : isFirstArm || (arch === "x86_64" && index < reached)
        ? { desiredReason: "UpToDate", agentVersion: "2.4.0", upgrade: { ...attempt, phase: "complete" } }
        : { desiredReason: "ReleaseHeld" };
      if (progress.upgrade !== undefined) counts[progress.upgrade.phase === "failed" ? "rolledBack" : "current"]++;
      const status = sampleDeviceStatus({
        agentVersion: "2.3.1",
        arch,
        os: { name: `Debian${this.#taint}`, version: "12", kernel: "6.1.0-18" },
        inventory: {
          ...TILL_INVENTORY,
          hostName: `counter-${index}`,
          model: `${TILL_INVENTORY.model}${this.#taint}`.slice(0, 128),
        },
        desiredRelease: "edge-agent",
        ...index % 17 !== 3 && { systemUpgradedAt: this.#ago((index % 7 === 4 ? 44 : 2) * DAY) },
        ...progress,
        ...isFirstArm && index >= 26 && { restartingSince: this.#ago(44 + index / 60) },
        ...index % 97 === 5 && { step: "podman", blocked: `Cannot reach Podman: connection refused${this.#taint}` },
        ...index < 60 && index % 20 === 1 && { applications: { reason: "Unhealthy", since: this.#ago(150 - index) } },
        ...index % 211 === 7 && { fullDisks: ["/var"] },
        ...site === "old-harbour" && { liveness: "Stale", livenessSince: this.#ago(15 + 0.7 * index / this.#size) },
      });
      yield this.#resource("Device", idOf(index), uuid(1_000 + index), { groups: ["edge"] }, status, {
        labels: { site, "device-id": idOf(index) },
      });
    }
    const times = { startedAt: this.#ago(160), openedAt: this.#ago(98) };
    const message = "8 of 8 aarch64 script devices have restarted or keep failing on version 2.4.0; " +
      `0 of the ${Math.floor(this.#size / 13) - 8} without it do`;
    const hold = { id: "DevicesRestarting-1", reason: "DevicesRestarting", device: idOf(38), message } as const;
    const waves = [
      { cohort: "aarch64 script", number: 1, size: 10, started: 10, soaking: 8, succeeded: 0 },
      { cohort: "x86_64 script", number: 4 },
    ];
    const canaries = { rule: "CanariesFirst", canaries: 3, canariesPassed: 3 } as const;
    const rollout = { identity: digest("a"), ...canaries, ...times, hold, dying: 8, waves };
    const held = { type: "Held", status: "True", reason: hold.reason, message, observedGeneration: 2 } as const;
    const conditions = [{ ...held, lastTransitionTime: this.#ago(44) }];
    const { spec } = release({ name: "edge-agent", version: "2.4.0", soakSeconds: 3_600, maxInFlight: 100 });
    const status = sampleReleaseStatus({ ...counts, rollout, conditions });
    yield this.#resource("AgentRelease", "edge-agent", uuid(1), spec, status, UNDOABLE);
    const { key, record } = goodRollout("AgentRelease", "edge-agent", uuid(1));
    yield [BUCKETS.taskHistory, key, json({ ...record, startedAt: this.#ago(30 * DAY) }), 0];
    const transitions = ["preparing", "stopping", "starting", "complete"].map((phase, step) => ({
      phase,
      at: this.#ago(159 - step / 20),
    }));
    const upgrade = { schema: 1, attemptId: uuid(1), deviceId: idOf(1), targetVersion: "2.4.0", phase: "complete" };
    yield [
      BUCKETS.upgradeStatus,
      idOf(1),
      json({ ...upgrade, startedAt: this.#ago(159), updatedAt: this.#ago(158), transitions }),
      158,
    ];
  }

  *#healthyDevices(): Generator<Stored> {
    for (let index = 0; index < this.#size; index++) {
      const status = sampleDeviceStatus({
        agentVersion: "2.3.1",
        desiredRelease: "edge-agent",
        desiredReason: "UpToDate",
        systemUpgradedAt: this.#ago(2 * DAY),
      });
      const labels = { site: `station-${index % 36 + 1}`, "device-id": idOf(index) };
      yield this.#resource("Device", idOf(index), uuid(1_000 + index), { groups: ["edge"] }, status, { labels });
    }
    const { spec } = release({ name: "edge-agent", version: "2.3.1" });
    const status = sampleReleaseStatus({ targets: this.#size, current: this.#size });
    yield this.#resource("AgentRelease", "edge-agent", uuid(1), spec, status);
  }

  /** The new container exited on the canary, which runs the previous one again. No other device has got the change. */
  *#stoppedAtCanary(): Generator<Stored> {
    const [canary, at] = [idOf(1), this.#ago(12)];
    const [image, nextImage] = ["registry.example/stations/tickets:3.1", "registry.example/stations/tickets:3.2"];
    const podmanV0 = { containers: [{ name: "app", image: nextImage }] };
    const entry = { schema: 1, deploymentId: uuid(5), name: "tickets", ...UNDOABLE };
    const error = "app: rolled back to the previous container: exited with code 1 right after starting";
    const failure = { phase: "failed", reason: "ContainerFailed", error, serving: "restored", healthy: true };
    const containers = [{ name: "app", state: "failed", image, nextImage }];
    const report = {
      ...entry,
      ...failure,
      deviceId: canary,
      failedContainer: "app",
      containers,
      since: at,
      updatedAt: at,
    };
    yield [BUCKETS.desiredState, `${canary}.${uuid(5)}`, json({ ...entry, podmanV0 }), 13];
    yield [BUCKETS.deploymentStatus, `${canary}.${uuid(5)}`, json(report), 12];

    const message = `canary ${canary} failed: ${error}`;
    const hold = { id: "CanaryFailed-1", reason: "CanaryFailed", device: canary, message } as const;
    const canaries = { rule: "CanariesFirst", canaries: 1, canariesPassed: 0 } as const;
    const rollout = { identity: digest("b"), ...canaries, startedAt: this.#ago(13), hold };
    const held = { type: "Held", status: "True", reason: hold.reason, message, lastTransitionTime: at } as const;
    const counts = { targets: this.#size, ready: 0, failed: 1, pending: this.#size - 1, waiting: this.#size - 1 };
    const last = { lastError: `${canary}: ${error}`, lastFailure: { device: canary, serving: "restored" } } as const;
    const status = { ...counts, observedGeneration: 2, ...last, rollout, conditions: [held] };
    const { spec } = deployment({ name: entry.name, podmanV0 });
    yield this.#resource("FleetDeployment", entry.name, uuid(5), spec, status, UNDOABLE);
    const { key, record } = goodRollout("FleetDeployment", entry.name, uuid(5));
    yield [BUCKETS.taskHistory, key, json({ ...record, startedAt: this.#ago(9 * DAY) }), 0];
  }

  /** @param failed How many of the 210 devices that have finished have failed, up to 4 */
  *#run(failed: number): Generator<Stored> {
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
      const status = index % 50 === 30 && index < 50 * failed
        ? systemStatus(attempt, "failed", { reason: "DiskFull", error: `/boot has 12 MiB free${this.#taint}` })
        : systemStatus(attempt, "succeeded", { firstHeartbeat: FIRST_HEARTBEAT });
      yield [
        BUCKETS.systemUpgradeStatus,
        systemUpgradeKey(deviceId, runId),
        json(status),
        85 - 85 * (index / 210) ** 1.5,
      ];
    }
    const counts = { targets: 300, canaries: 1, released: 300, succeeded: 210 - failed, failed, incapable: 0 };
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
      const image = { image: "registry.example/stations/timetable:1.4", digest: `sha256:${"5d1c".repeat(16)}` };
      const state = index % 20 === 1 ? { state: "failed" } : { state: "running", startedAt: since };
      const containers = [{ name: "app", ...state, ...image }];
      const status = { ...entry, deviceId: idOf(index), phase: "ready", containers, since, updatedAt: since };
      yield [BUCKETS.desiredState, key, json({ ...entry, podmanV0: deployment(entry).spec.podmanV0 }), 160];
      yield [BUCKETS.deploymentStatus, key, json({ ...status, ...index % 20 === 1 && failure }), 150 - index];
    }
    const status = {
      targets: 60,
      ready: 57,
      pending: 0,
      failed: 3,
      unhealthy: 3,
      observedGeneration: 1,
      lastError: failure.error,
    };
    yield this.#resource("FleetDeployment", entry.name, uuid(3), deployment({ name: entry.name }).spec, status);
  }

  /** A deployment whose change waits for its window in two time zones. It is not part of the night unless it is asked for. */
  *windowedDeployment(): Generator<Stored> {
    const [running, next] = ["registry.example/stations/tickets:3.1", "registry.example/stations/tickets:3.2"];
    const entry = { schema: 1, deploymentId: uuid(5), name: "tickets", generation: 1 };
    const workload = (image: string) => ({ containers: [{ name: "app", image }] });
    const since = this.#ago(9 * DAY);
    for (let index = 0; index < 12; index++) {
      const key = `${idOf(index)}.${uuid(5)}`;
      const image = { image: running, digest: `sha256:${"a07e".repeat(16)}` };
      const containers = [{ name: "app", state: "running", ...image, restarts: index % 3, startedAt: since }];
      const status = { ...entry, deviceId: idOf(index), phase: "ready", containers, since, updatedAt: this.#ago(20) };
      yield [BUCKETS.desiredState, key, json({ ...entry, podmanV0: workload(running) }), 9 * DAY];
      yield [BUCKETS.deploymentStatus, key, json(status), 20];
    }
    const opening = (timeZone: string, devices: number, hours: number) => (
      { timeZone, devices, opensAt: this.#ago(-60 * hours), closesAt: this.#ago(-60 * (hours + 3)) }
    );
    const waits = {
      waiting: 12,
      downloaded: 11,
      openings: [opening("Europe/Berlin", 9, 12), opening("America/New_York", 3, 18)],
      absent: { devices: 1, names: [idOf(0)] },
    };
    const window = { start: "02:00", end: "05:00" };
    const { spec } = deployment({ name: entry.name, podmanV0: workload(next), window });
    const status = { targets: 12, ready: 0, pending: 12, failed: 0, observedGeneration: 1, window: waits };
    yield this.#resource("FleetDeployment", entry.name, uuid(5), spec, status);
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
