/**
 * Whole operators on a fake clock, and devices that act once a second.
 *
 * @module
 */
import { assert } from "@std/assert";
import type { AgentRelease, AgentReleaseSpec } from "../../../contracts/releases/agent_release.ts";
import type { AgentUpgradeAttempt, UpgradePhase } from "../../../contracts/releases/agent_upgrade.ts";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import type { WorkloadSupport } from "../../../contracts/devices/device.ts";
import type { FailureClass } from "../../../contracts/core/errors.ts";
import { RELEASE_NUMBER } from "../../../contracts/core/release_number.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { FakeClock, settle } from "../../../testing/fakes/fake_clock.ts";
import { MemoryBucket } from "../../../testing/fakes/memory_bucket.ts";
import { MemoryBroker } from "../../../testing/fakes/memory_bus.ts";
import { sampleHeartbeat } from "../../../testing/fleetctl/memory_fleet.ts";
import { attemptOf, statusOf } from "../../../testing/samples/agent_samples.ts";
import { ARTIFACT, release } from "../../../testing/samples/operator_samples.ts";
import { type OperatorFaults, startOperator } from "../fleet/faulty_operator.ts";

export const NAME = "agent";
const BOUNDS = { heartbeatIntervalMs: 2_000, staleAfterMs: 8_000, lostAfterMs: 30_000 };

export class ModelDevice {
  isOnline = true;
  /** Whether it puts off every attempt, as with a full disk. */
  defers = false;
  failure: FailureClass | undefined;
  /** It starts this version, which never gets ready, and rolls back. */
  rollsBack: string | undefined;
  failureReason: string | undefined;
  /** Whether starting a new version takes it down for good. */
  isFragile = false;
  upgradeS = 1;
  version = "1.0.0";
  /** Only a newer agent reports it. */
  binarySha256: string | undefined;
  workloads: WorkloadSupport | undefined;
  arch = "x86_64";
  form = "script";
  bootId = "b";
  /** How far its agent's start gets. */
  step = "ready";
  /** Whether its heartbeats say that the agent has been running for long. */
  isSteady = true;
  startedAtMs = 0;
  readonly executed: AgentUpgradeAttempt[] = [];
  running: { readonly attempt: AgentUpgradeAttempt; leftS: number } | undefined;
  #ageS = 0;

  constructor(readonly id: string, readonly world: SimulatedFleet) {}

  /** Starts a new agent process. */
  restart(): void {
    this.startedAtMs = this.world.clock.nowMs();
    this.#ageS = 0;
    const at = new Date(this.startedAtMs).toISOString();
    const { arch, binarySha256, bootId, form } = this;
    const machine = { arch, binarySha256, form, os: { name: "Debian", version: "12", kernel: "6" }, bootId };
    const state = {
      updater: { version: "1.0.0", releaseNumber: RELEASE_NUMBER, capabilities: ["https"] },
      workloads: this.workloads,
      step: this.step,
      startedAt: at,
      updatedAt: at,
    };
    this.#put(BUCKETS.deviceInfo, {
      schema: 1,
      deviceId: this.id,
      agentVersion: this.version,
      releaseNumber: RELEASE_NUMBER,
      ...machine,
      ...state,
    });
  }

  /** Root has replaced a version 1.1.0 that install.sh brought, so the report names no release. */
  reportRepair(): void {
    const attempt = attemptOf(1, { deviceId: this.id, targetVersion: "1.1.0", artifact: ARTIFACT });
    this.#reportRollback(attempt, "RepairRequested");
  }

  get intent(): AgentUpgradeAttempt | undefined {
    const entry = this.world.broker.stream(BUCKETS.upgradeIntent)?.newest(this.id);
    return entry === undefined || entry.deleted ? undefined : JSON.parse(new TextDecoder().decode(entry.value));
  }

  tick(): void {
    if (!this.isOnline) return;
    const { intent, running } = this;
    if (running !== undefined) {
      if (--running.leftS <= 0) this.#finish(running.attempt);
    } else if (intent && !this.defers && !this.executed.some(({ attemptId }) => attemptId === intent.attemptId)) {
      this.executed.push(intent);
      this.running = { attempt: intent, leftS: this.upgradeS };
      this.#report(intent, "preparing");
    }
    if (this.#ageS++ % 2 !== 0) return;
    const beat = sampleHeartbeat(this.id, { sequence: Math.ceil(this.#ageS / 2) });
    const deferred = this.defers && intent
      ? { attemptId: intent.attemptId, reason: "DiskLow", since: beat.at }
      : undefined;
    this.#put(BUCKETS.deviceHeartbeat, {
      ...beat,
      deferred,
      uptimeMs: this.isSteady ? beat.uptimeMs : this.#ageS * 1_000,
    });
  }

  #finish(attempt: AgentUpgradeAttempt): void {
    this.running = undefined;
    if (this.isFragile) {
      this.isOnline = false;
      return this.#report(attempt, "starting");
    }
    if (this.failure !== undefined) {
      return this.#report(attempt, "failed", { failureClass: this.failure, reason: this.failureReason, error: "bad" });
    }
    if (attempt.targetVersion === this.rollsBack) {
      return this.#reportRollback(attempt, this.failureReason ?? "NeverReady");
    }
    this.version = attempt.targetVersion;
    this.binarySha256 &&= attempt.artifact.sha256;
    this.restart();
    this.#report(attempt, "complete");
  }

  #reportRollback(attempt: AgentUpgradeAttempt, reason: string): void {
    const at = new Date(this.startedAtMs).toISOString();
    const transitions = ["rolling-back", "failed"].map((phase) => ({ phase, at }));
    this.#report(attempt, "failed", { failureClass: "version", reason, error: "bad", transitions });
  }

  #report(attempt: AgentUpgradeAttempt, phase: UpgradePhase, more = {}): void {
    const { artifact: { sha256: artifactSha256 }, releaseIdentity } = attempt;
    this.#put(BUCKETS.upgradeStatus, { ...statusOf(attempt, phase), artifactSha256, releaseIdentity, ...more });
    this.world.onReport(this, phase);
  }

  #put(bucket: BucketName, document: unknown): void {
    this.world.broker.stream(bucket)?.write(this.id, bytesOf(document), null, false);
  }
}

export class SimulatedFleet implements AsyncDisposable {
  readonly clock = new FakeClock();
  readonly broker = new MemoryBroker(() => this.clock.nowMs());
  readonly store = new EmbeddedStore(new MemoryBucket(this.broker.connect(), BUCKETS.resources));
  readonly devices: ModelDevice[] = [];
  onReport: (device: ModelDevice, phase: UpgradePhase) => void = () => {};
  readonly #stack = new AsyncDisposableStack();

  constructor() {
    for (const spec of BUCKET_SPECS) this.broker.createBucket(spec, 100);
  }

  /** A device whose id starts with `c` is a canary. */
  async add(id: string, changes: Partial<ModelDevice> = {}): Promise<ModelDevice> {
    const device = Object.assign(new ModelDevice(id, this), changes);
    const labels = id.startsWith("c") ? { canary: "true" } : {};
    await this.store.create("Device", { name: id, labels, spec: { groups: ["edge"] } });
    this.devices.push(device);
    device.restart();
    device.tick();
    return device;
  }

  /** Adds devices that are no canaries. */
  async addMany(count: number, changes: Partial<ModelDevice> = {}): Promise<ModelDevice[]> {
    for (let index = 0; index < count; index++) await this.add(`d${this.devices.length}`, changes);
    return this.devices.slice(-count);
  }

  async edit(name: string, labels: Record<string, string>, groups = ["edge"]): Promise<void> {
    const version = (await this.store.get("Device", name))?.metadata.resourceVersion ?? "";
    assert((await this.store.replace("Device", { name, labels, spec: { groups } }, version)).ok);
  }

  async operator(options: OperatorFaults & { staleAfterMs?: number; namespace?: string; groupSource?: "bucket" } = {}) {
    const { broker, clock } = this;
    const { groupSource, namespace, staleAfterMs = BOUNDS.staleAfterMs, ...faults } = options;
    const bounds = { ...BOUNDS, staleAfterMs };
    const setting = { broker, clock, bounds, groupSource, namespace, fleetSize: 100, statusWriteIntervalMs: 500 };
    const operator = await startOperator(setting, faults);
    this.#stack.defer(operator.stop);
    return operator;
  }

  /** Creates the release, or changes these fields of it. */
  async apply(changes: Partial<AgentReleaseSpec> = {}): Promise<void> {
    const stored = await this.store.get("AgentRelease", NAME);
    const written = stored === null
      ? await this.store.create("AgentRelease", {
        name: NAME,
        labels: {},
        spec: release({ name: NAME, soakSeconds: 3, ...changes }).spec,
      })
      : await this.store.changeSpec("AgentRelease", NAME, changes, stored.metadata.resourceVersion);
    if (!written.ok) await this.apply(changes);
  }

  async release(): Promise<AgentRelease> {
    const stored = await this.store.get("AgentRelease", NAME);
    assert(stored !== null);
    return stored;
  }

  async proceed(): Promise<void> {
    const hold = (await this.release()).status?.rollout?.hold;
    if (hold !== undefined) await this.apply({ acknowledgedHold: hold.id });
  }

  /** The ids of the devices that have begun an attempt. */
  get reached(): string[] {
    return this.devices.filter(({ executed }) => executed.length > 0).map(({ id }) => id);
  }

  async run(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      await this.clock.advance(1_000);
      for (const device of this.devices) device.tick();
      await settle();
    }
  }

  /** Runs until a condition of the release has this reason. @returns its message */
  async until(reason: string): Promise<string> {
    for (let second = 0;; second++) {
      await this.run(1);
      const { metadata, status } = await this.release();
      const found = status?.conditions?.find((condition) => condition.reason === reason);
      if (found?.observedGeneration === metadata.generation) return found.message;
      assert(second < 300, `no ${reason}: ${JSON.stringify(status)}`);
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }
}

/** Declares a test with a fleet of its own. */
export function fleetTest(title: string, body: (world: SimulatedFleet) => Promise<void>): void {
  Deno.test(title, async () => {
    await using world = new SimulatedFleet();
    await body(world);
  });
}
