/**
 * A fleet in memory with the product's real timings: real operators, real `fleetctl` commands, and the devices of `machine.ts`.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { HEARTBEAT_INTERVAL_MS, LOST_AFTER_MS, STALE_AFTER_MS } from "../../../contracts/core/limits.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { deviceSecretKey } from "../../../contracts/containers/secrets.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import type { Finding } from "../../../fleet/status/finding.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import {
  emptyFollowedBuckets,
  readRewindReportTime,
  releaseFleet,
  tasksToStop,
} from "../../../fleetctl/nats/backup/resume.ts";
import type { BusEntry } from "../../../lib/bus/port.ts";
import { isFollowed } from "../../../lib/bus/buckets/republish.ts";
import { STATUS_WRITE_INTERVAL_MS } from "../../../operator/config.ts";
import { FakeClock, settle } from "../../../testing/fakes/fake_clock.ts";
import { MemoryBucket } from "../../../testing/fakes/memory_bucket.ts";
import { MemoryBroker } from "../../../testing/fakes/memory_bus.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { assertActionsMatchText } from "../../../testing/fleetctl/checked_report.ts";
import { type Flaw, type Kind, RESOURCES, type Traits } from "./changes.ts";
import { type OperatorFaults, startOperator } from "./faulty_operator.ts";
import { Machine, type Start, type Surroundings } from "./machine.ts";

/** Devices act this often. */
export const TICK_S = 5;

const BOUNDS = { heartbeatIntervalMs: HEARTBEAT_INTERVAL_MS, staleAfterMs: STALE_AFTER_MS, lostAfterMs: LOST_AFTER_MS };
const NO_MAIL = new Map<string, Uint8Array>();

export type Backup = ReadonlyMap<BucketName, readonly BusEntry[]>;

export interface Status {
  readonly findings: readonly Finding[];
  readonly text: string;
}

export interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string; readonly labels?: Readonly<Record<string, string>> | undefined };
  readonly spec: object;
}

export class World implements Surroundings, AsyncDisposable {
  readonly clock = new FakeClock();
  readonly broker = new MemoryBroker(() => this.#restoredAtMs ?? this.nowMs());
  readonly machines = new Map<string, Machine>();
  readonly flaws = new Map<number, Flaw>();
  /** The latest value of the secret, by scope. */
  readonly secrets = new Map<string, string>();
  readonly operators = new Set<Awaited<ReturnType<typeof startOperator>>>();
  readonly store: EmbeddedStore;
  /** What happened, for the report of a failure. */
  readonly diary: string[] = [];
  onStart: (start: Start) => void = () => {};
  readonly #fleetSize: number;
  readonly #bus = this.broker.connect();
  readonly #inboxes = new Map<string, Map<string, Uint8Array>>();
  readonly #storeOptions = {
    nowMs: () => this.nowMs(),
    newUid: () => `00000000-0000-4000-8000-${String(++this.#uids).padStart(12, "0")}`,
  };
  #uids = 0;
  #unusedFleet: MemoryFleet | undefined;
  #restoredAtMs: number | undefined;

  constructor(fleetSize: number) {
    this.#fleetSize = fleetSize;
    this.#createBuckets();
    this.store = new EmbeddedStore(new MemoryBucket(this.#bus, BUCKETS.resources), this.#storeOptions);
  }

  nowMs(): number {
    return this.clock.nowMs();
  }

  note(text: string): void {
    this.diary.push(`${new Date(this.nowMs()).toISOString().slice(5, 19).replace("T", " ")} ${text}`);
  }

  inbox(bucket: BucketName, deviceId: string): ReadonlyMap<string, Uint8Array> {
    return this.#inboxes.get(`${bucket} ${deviceId}`) ?? NO_MAIL;
  }

  publish(bucket: BucketName, key: string, value: Uint8Array | null): void {
    this.broker.stream(bucket)?.write(key, value ?? new Uint8Array(), null, value === null);
  }

  stored(bucket: BucketName, key: string): BusEntry | undefined {
    const entry = this.broker.stream(bucket)?.newest(key);
    return entry?.deleted === false ? entry : undefined;
  }

  delivered(deviceId: string, version: string): Uint8Array | null {
    return this.stored(BUCKETS.deviceSecrets, deviceSecretKey(deviceId, version))?.value ?? null;
  }

  /** @param scope Such as `--group edge` */
  async setSecret(scope: string, value: string): Promise<void> {
    this.secrets.set(scope, value);
    this.note(`secret ${scope}: ${value}`);
    assertEquals((await this.fleetctl(`secret set key ${scope}`, value)).code, 0);
  }

  /** Enrolls a device in the group `edge`, and switches it on. */
  async add(id: string, traits: Traits, labels: Record<string, string> = {}): Promise<Machine> {
    const { model, site } = traits;
    await this.store.create("Device", {
      name: id,
      labels: { ...defined({ model, site }), ...labels },
      spec: { groups: ["edge"] },
    });
    const machine = new Machine(id, traits, this, this.machines.size * TICK_S * 1_000 % HEARTBEAT_INTERVAL_MS);
    this.machines.set(id, machine);
    return machine;
  }

  async startOperator(faults: OperatorFaults = {}): Promise<void> {
    const { broker, clock } = this;
    const timings = { bounds: BOUNDS, statusWriteIntervalMs: STATUS_WRITE_INTERVAL_MS };
    const setting = { broker, clock, fleetSize: this.#fleetSize, storeOptions: this.#storeOptions, ...timings };
    this.operators.add(await startOperator(setting, faults));
  }

  async stopOperators(which: "all" | "dead" = "all"): Promise<void> {
    for (const operator of this.operators) {
      if (which === "dead" && !operator.bus.isDead) continue;
      this.operators.delete(operator);
      await operator.stop();
    }
  }

  async tick(): Promise<void> {
    await this.clock.advance(TICK_S * 1_000);
    for (const machine of this.machines.values()) machine.tick();
    await settle();
    for (const machine of this.machines.values()) machine.flush();
    await settle();
  }

  async run(seconds: number): Promise<void> {
    for (let passed = 0; passed < seconds; passed += TICK_S) await this.tick();
  }

  /** Jumps ahead. It leaves the fleet without an operator, which would otherwise have to hear every heartbeat. */
  async skip(ms: number): Promise<void> {
    this.note(`${ms / 3_600_000} hours pass`);
    await this.stopOperators();
    await this.clock.advance(ms);
    await this.run(35);
  }

  /** @param input Its standard input */
  async fleetctl(line: string, input: readonly Manifest[] | string = []) {
    const access = this.#access();
    const text = typeof input === "string"
      ? input
      : input.map((manifest) => JSON.stringify({ apiVersion: API_VERSION, ...manifest })).join("\n---\n");
    return await runLine(this.#unusedFleet ??= await MemoryFleet.open(), line, {
      openFleet: () => Promise.resolve({ ...access, close: () => Promise.resolve() }),
      readInput: () => Promise.resolve(new TextEncoder().encode(text)),
    });
  }

  #access() {
    return busFleet(this.#bus, this.store, () => this.nowMs(), this.#bus.space);
  }

  /** What `fleetctl status` says. */
  async status(): Promise<Status> {
    const { out } = await this.fleetctl("status -o json");
    const { findings } = JSON.parse(out);
    findings.forEach(assertActionsMatchText);
    return { findings, text: out.replaceAll(/\s+/g, " ") };
  }

  /** Runs a command that must succeed. @returns its output */
  async command(line: string, input: readonly Manifest[] = []): Promise<string> {
    const { code, out, err } = await this.fleetctl(line, input);
    this.note(`fleetctl ${line} ${input.length === 1 ? abridged(input[0]?.spec) : ""}`);
    if (/^(release|deployment) /.test(line)) this.note(`  ${`${out}${err}`.trim().replaceAll(/\n\s*/g, " | ")}`);
    assert(code === 0, `fleetctl ${line}: ${out}${err}`);
    return out;
  }

  resource(kind: Kind) {
    return this.store.get(RESOURCES[kind].kind, RESOURCES[kind].name);
  }

  /** The manifest of the release or deployment, with these members of its spec changed. */
  async edited(kind: Kind, changes: object): Promise<Manifest[]> {
    const { spec = { allowedGroups: ["edge"], targetSelector: {} } } = await this.resource(kind) ?? {};
    return [{ kind: RESOURCES[kind].kind, metadata: { name: RESOURCES[kind].name }, spec: { ...spec, ...changes } }];
  }

  /** What Git would hold now. */
  async manifests(): Promise<Manifest[]> {
    const { store } = this;
    const resources = [
      await store.list("Device"),
      await store.list("AgentRelease"),
      await store.list("FleetDeployment"),
    ];
    return resources.flat().map(({ kind, metadata: { labels, name }, spec }) => (
      { kind, metadata: { name, labels }, spec: kind === "Device" ? spec : { paused: false, ...spec } }
    ));
  }

  /** Brings the resources and secrets up to date after the server has lost changes. */
  async applyAgain(manifests: readonly Manifest[]): Promise<void> {
    await this.command("apply -f -", manifests);
    for (const [scope, value] of this.secrets) await this.setSecret(scope, value);
    // An apply leaves alone what commands have set.
    for (const { metadata: { name }, spec } of await this.store.list("Device")) {
      const wanted = manifests.find(({ metadata }) => metadata.name === name)?.spec ?? {};
      if (spec.hold && !("hold" in wanted)) await this.command(`device unhold ${name}`);
      if (spec.retired && !("retired" in wanted)) await this.command(`device reinstate ${name}`);
    }
  }

  /** What `fleetctl nats backup` saves and a restore brings back: neither heartbeats nor what devices act on. */
  backUp(): Backup {
    return new Map([...this.snapshot()].filter(([name]) => !isFollowed(name)));
  }

  /** What a snapshot of the server's disk holds: everything but the heartbeats. */
  snapshot(): Backup {
    const saved = BUCKET_SPECS.filter(({ storage }) => storage === "file");
    return new Map(saved.map(({ name }) => [name, this.broker.stream(name)?.matching(">") ?? []]));
  }

  /**
   * The steps of `fleetctl nats resume` after a snapshot. The command itself needs a real server for its hold, so this
   * stops the operators instead, and leaves the fleet without one.
   */
  async resume(): Promise<void> {
    const [bus, heldSince] = [this.#bus, new Date(this.nowMs()).toISOString()];
    await this.stopOperators();
    const isReported = await readRewindReportTime(bus) !== undefined;
    this.note(`resume, ${isReported ? "with" : "without"} a device's report`);
    const [runs, schedules] = [await this.store.list("TaskRun"), await this.store.list("TaskSchedule")];
    await emptyFollowedBuckets(bus, bus.space, tasksToStop(runs, schedules, isReported));
    for (const name of Object.values(BUCKETS).filter(isFollowed)) {
      // Emptying a bucket tells no listener.
      for (const id of this.machines.keys()) this.#inboxes.delete(`${name} ${id}`);
      for (const entry of this.broker.stream(name)?.matching(">") ?? []) this.#deliver(name, entry);
    }
    await releaseFleet(bus, { heldSince, isAfterSnapshot: true, warn: (text) => Promise.reject(new Error(text)) });
  }

  /** As when a cluster loses the bucket. Devices stay connected, and do not notice. */
  loseHeartbeats(): void {
    this.note("heartbeats lost");
    this.broker.deleteBucket(BUCKETS.deviceHeartbeat);
    for (const spec of BUCKET_SPECS) {
      if (spec.name === BUCKETS.deviceHeartbeat) this.broker.createBucket(spec, this.#fleetSize);
    }
  }

  /** Leaves the fleet without an operator, as a restore does until `fleetctl nats resume`. */
  async restore(backup: Backup): Promise<void> {
    await this.stopOperators();
    for (const { name } of BUCKET_SPECS) this.broker.deleteBucket(name);
    this.#createBuckets();
    for (const [name, entries] of backup) {
      const stream = this.broker.stream(name);
      for (const { deleted, key, receivedAtMs, revision, value } of entries) {
        this.#restoredAtMs = receivedAtMs;
        // An entry keeps its revision and its time.
        while (stream && stream.lastRevision < revision) stream.write(key, value, null, deleted);
      }
    }
    this.#restoredAtMs = undefined;
    const statuses = new Map(backup.get(BUCKETS.deploymentStatus)?.map(({ key, value }) => [key, value]));
    for (const machine of this.machines.values()) machine.onBrokerRestored((key) => statuses.get(key));
  }

  #createBuckets(): void {
    this.#inboxes.clear();
    for (const spec of BUCKET_SPECS) {
      this.broker.createBucket(spec, this.#fleetSize);
      if (!isFollowed(spec.name)) continue;
      this.broker.stream(spec.name)?.listen({ onEnd() {}, onEntry: (entry) => this.#deliver(spec.name, entry) });
    }
  }

  #deliver(bucket: BucketName, { deleted, key, value }: BusEntry): void {
    const [id = ""] = key.split(".");
    const inbox = this.#inboxes.get(`${bucket} ${id}`) ?? new Map();
    this.#inboxes.set(`${bucket} ${id}`, inbox);
    if (deleted) inbox.delete(key);
    else inbox.set(key, value);
    const machine = this.machines.get(id);
    if (machine !== undefined) machine.hasMail = true;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stopOperators();
  }
}

/** The members of a spec that the diary leaves out. */
const OMITTED = ["artifacts", "allowedGroups", "dependsOn", "healthCheck", "secrets"];

function abridged(spec: object | undefined): string {
  return JSON.stringify(
    spec,
    (key, value) => OMITTED.includes(key) ? undefined : value,
  );
}
