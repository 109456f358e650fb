/**
 * Caches the deployments, and each device's desired state and reports. It keeps only the fields that the operator uses.
 * Handling an update takes the same time in a fleet of any size, unless a deployment itself has changed.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import {
  type DesiredDeployment,
  type FleetDeployment,
  GENERATION_TOKEN,
} from "../../contracts/deployments/fleet_deployment.ts";
import { DESIRED_ENTRIES_MAX } from "../../contracts/core/limits.ts";
import { place, type PlacementSubject } from "../../contracts/resources/placement.ts";
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import type { StoredMetadata } from "../../contracts/resources/resource.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import {
  type DeploymentFacts,
  type GenerationFacts,
  type PlacedDeployment,
  reportsUnknown,
  type StoredDesiredState,
} from "../../fleet/deployments/desired_plan.ts";
import type { DeploymentSurvey } from "../../fleet/deployments/figures.ts";
import { type WorkloadHealth, workloadHealth } from "../../fleet/deployments/health.ts";
import { hasAnswered } from "../../fleet/deployments/reports.ts";
import { deploymentChange, workloadGenerationOf } from "../../fleet/deployments/staged_deployment.ts";
import { takenChanges } from "../../fleet/deployments/taken_changes.ts";
import { type RemovalVerdict, retains } from "../../fleet/deployments/removal.ts";
import { addCount } from "../../fleet/rollout/timeline.ts";
import type { TakenChange } from "../../fleet/rollout/change.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { KeySet } from "../../lib/informer.ts";
import { Deletions } from "./deletions.ts";
import type { CachedEntry, CachedReport } from "./deployment_documents.ts";
import { type ResourceChange, resourceChange } from "./fleet_cache.ts";

export interface KnownDeployment extends PlacedDeployment {
  readonly resource: FleetDeployment;
  /** Identifies the deployment's workload and revision. */
  readonly identity: string;
  readonly workloadGeneration: number;
}

type CachedDesiredState = Pick<StoredDesiredState, "generation"> & {
  readonly entries: ReadonlyMap<string, CachedEntry>;
};

interface DeviceRecord extends StoredDesiredState {
  readonly entries: Map<string, CachedEntry>;
  generation: GenerationFacts | null;
  readonly reports: Map<string, CachedReport>;
  health: WorkloadHealth | undefined;
  /** Whether the device awaits its first generation, and has answered all its entries. */
  onlyWaits: boolean;
}

/**
 * Caches the deployments, and each device's desired state and reports. The operator updates it when it observes or
 * writes a change. Passing null to a `put` method removes the item.
 */
export class DeploymentCache implements DeploymentFacts<KnownDeployment> {
  readonly deletions: Deletions;
  /** A summary of how each deployment's devices are doing, by deployment name. Each rollout step refreshes it. */
  readonly surveys = new Map<string, DeploymentSurvey>();
  /**
   * For each deployment name, the decision on whether it can be removed from devices. This includes deployments that
   * cannot be read. `seen` identifies the version of the resource on which the decision was based.
   */
  readonly removals = new Map<string, RemovalVerdict & { readonly seen?: StoredMetadata }>();
  readonly #byName = new Map<string, KnownDeployment>();
  readonly #names = new Map<string, string>();
  readonly #devices = new Map<string, DeviceRecord>();
  /**
   * Counts the references to each secret version in the devices' desired state. Keys are `<deployment UID> <version>`.
   */
  readonly #secretUses = new Map<string, number>();

  constructor(clock?: Clock) {
    this.deletions = new Deletions(clock);
  }

  get deployments(): Iterable<KnownDeployment> {
    return this.#byName.values();
  }

  named(name: string): KnownDeployment | undefined {
    return this.#byName.get(name);
  }

  isDeleted(name: string): boolean {
    return this.deletions.has(name);
  }

  retains(name: string, subject: PlacementSubject): boolean | undefined {
    const verdict = this.removals.get(name);
    return verdict && retains(verdict, subject);
  }

  /**
   * The container specs of all deployments that target a device. Empty if the device was deleted (`subject` is null).
   */
  workloadsFor(subject: PlacementSubject | null): PodmanV0[] {
    if (subject === null) return [];
    const specs = this.#byName.values().map(({ resource }) => resource.spec);
    return specs.filter((spec) => place(spec, subject).placed).map(({ podmanV0 }) => podmanV0).toArray();
  }

  nameOf(uid: string): string | undefined {
    return this.#names.get(uid);
  }

  /** The IDs of all devices that have desired state or a deployment report in the cache. */
  get deviceIds(): Iterable<string> {
    return this.#devices.keys();
  }

  /** What a device should run, as cached from the `desired-state` bucket. */
  desiredState(id: string): CachedDesiredState {
    return this.#devices.get(id) ?? NOTHING;
  }

  /** A device's reports, by deployment UID. */
  reports(id: string): ReadonlyMap<string, CachedReport> {
    return this.#devices.get(id)?.reports ?? NO_REPORTS;
  }

  /**
   * Lists the devices that are assigned a deployment or report on it. Both are checked, because a restore from backup
   * can lose the assignment.
   */
  *devicesWithDeployment(name: string, uid: string | undefined): Generator<string, void, undefined> {
    const has = (documents: ReadonlyMap<string, CachedEntry | CachedReport>) =>
      documents.has(uid ?? "") || documents.values().some((document) => document.name === name);
    for (const [id, { entries, reports }] of this.#devices) {
      if (has(entries) || has(reports)) yield id;
    }
  }

  /** Lists the deployment changes that a device reports having applied, such as a new container spec or secret. */
  changesOn(id: string): TakenChange[] {
    const { entries } = this.desiredState(id);
    return [...this.reports(id)].flatMap(([uid, report]) => takenChanges(uid, deviceEntry(entries.get(uid)), report));
  }

  /** The health of all of a device's deployments. Undefined if the device has none. */
  healthOf(id: string): WorkloadHealth | undefined {
    const [{ entries }, reports] = [this.desiredState(id), this.reports(id)];
    // Include deployments that the device reports but is not assigned, which can happen after a restore from backup.
    // Skip such a report if it has no `generation`, because it then describes the deployment's removal.
    const unlisted = reports.keys().filter((uid) => !entries.has(uid) && reports.get(uid)?.generation !== undefined);
    return workloadHealth([...entries.keys(), ...unlisted].map((uid) => [entries.get(uid)?.content, reports.get(uid)]));
  }

  /** Whether a device has no generation yet, and will get one without anybody applying a lost deployment. */
  awaitsGeneration(id: string): boolean {
    const stored = this.desiredState(id);
    return stored.generation === null && !reportsUnknown(stored, this.reports(id), this);
  }

  /**
   * Notes a device's present {@link healthOf}, and whether it only waits for its generation. Returns whether either has
   * changed since the last call.
   */
  noteHealth(id: string): boolean {
    const record = this.#devices.get(id);
    if (record === undefined) return true;
    const { health, onlyWaits } = record;
    record.health = this.healthOf(id);
    record.onlyWaits = this.awaitsGeneration(id) && this.unansweredAtMs(id) === 0;
    return record.health !== health || record.onlyWaits !== onlyWaits;
  }

  /** The highest schema among the entries of a device's desired state. 0 if there is none. */
  desiredSchemaOf(id: string): number {
    let schema = 0;
    for (const { content } of this.desiredState(id).entries.values()) {
      schema = Math.max(schema, content?.document.schema ?? 0);
    }
    return schema;
  }

  /** When the device was sent the newest deployment change that it has not yet reported on. 0 if there is none. */
  unansweredAtMs(id: string): number {
    let atMs = 0;
    for (const [uid, cached] of this.desiredState(id).entries) {
      const entry = deviceEntry(cached);
      if (entry && !hasAnswered(entry, this.reports(id).get(uid))) atMs = Math.max(atMs, entry.receivedAtMs);
    }
    return atMs;
  }

  /** Whether the desired state of any device still uses this secret version for the deployment `uid`. */
  isSecretInUse(uid: string, version: string): boolean {
    return this.#secretUses.has(`${uid} ${version}`);
  }

  /**
   * Finds this generation of a deployment in any device's desired state. In the worst case, it scans the whole fleet.
   */
  entryOfGeneration(uid: string, generation: number | undefined): DesiredDeployment | undefined {
    if (generation === undefined) return undefined;
    const contents = this.#devices.values().map(({ entries }) => entries.get(uid)?.content);
    return contents.find((content) => content?.generation === generation)?.document;
  }

  /** The names of all deployments that any device is assigned or reports on. Scans the whole fleet. */
  referencedNames(): Set<string> {
    const names = new Set<string>();
    for (const { entries, reports } of this.#devices.values()) {
      for (const { name } of [...entries.values(), ...reports.values()]) if (name) names.add(name);
    }
    return names;
  }

  /** Whether the device is assigned any deployment, or still reports on one. */
  hasWorkloads(id: string): boolean {
    const { entries, generation } = this.desiredState(id);
    return entries.size > 0 || this.reports(id).size > 0 || (generation !== null && generation.value?.entries !== 0);
  }

  putDeployment(resource: FleetDeployment): ResourceChange {
    const { creationTimestamp, name } = resource.metadata;
    const { uid } = resourceIdentity(resource.metadata);
    const before = this.#byName.get(name);
    const change = resourceChange(before?.resource ?? null, resource);
    if (change === "none") return change;
    this.deletions.delete(name);
    if (before !== undefined && before.uid !== uid) this.#names.delete(before.uid);
    this.#names.set(uid, name);
    const { identity } = deploymentChange(resource);
    const workloadGeneration = workloadGenerationOf(resource, before);
    const { spec } = resource;
    this.#byName.set(name, { uid, name, spec, creationTimestamp, resource, identity, workloadGeneration });
    return change;
  }

  /**
   * Removes a deployment from the cache.
   *
   * @param isDeleted True if the deployment was explicitly deleted; false if it is unreadable or unexpectedly missing
   */
  dropDeployment(name: string, isDeleted: boolean): void {
    const before = this.#byName.get(name);
    if (before !== undefined) this.#names.delete(before.uid);
    this.#byName.delete(name);
    if (isDeleted) this.deletions.add(name);
    else this.deletions.delete(name);
  }

  putEntry(id: string, token: string, entry: CachedEntry | null): void {
    const record = this.#ensureRecord(id);
    this.#countSecrets(token, record.entries.get(token), -1);
    this.#countSecrets(token, entry, 1);
    if (entry === null) record.entries.delete(token);
    else record.entries.set(token, entry);
    this.#forgetIfEmpty(id, record);
  }

  putGeneration(id: string, generation: GenerationFacts | null): void {
    const record = this.#ensureRecord(id);
    record.generation = generation;
    this.#forgetIfEmpty(id, record);
  }

  /**
   * Caches a device's report, or removes the report if `report` is null.
   *
   * @returns false if the device has too many reports
   */
  putReport(id: string, uid: string, report: CachedReport | null): boolean {
    const record = this.#ensureRecord(id);
    const { entries, reports } = record;
    // Limit the reports about deployments that the device is not assigned. A device can write any number of them, and
    // could otherwise fill the operator's memory.
    if (report !== null && !reports.has(uid) && !entries.has(uid) && reports.size >= DESIRED_ENTRIES_MAX) return false;
    if (report === null) reports.delete(uid);
    else reports.set(uid, report);
    this.#forgetIfEmpty(id, record);
    return true;
  }

  /**
   * The cached NATS revision of the desired-state key `<id>.<token>`. The token is a deployment's UID or
   * `GENERATION_TOKEN`.
   */
  desiredRevision(id: string, token: string): number | undefined {
    const { entries, generation } = this.desiredState(id);
    return (token === GENERATION_TOKEN ? generation : entries.get(token))?.revision;
  }

  desiredKeys(): KeySet {
    const keys = new DeviceKeys();
    for (const [id, { entries, generation }] of this.#devices) {
      keys.add(id, entries.keys());
      if (generation !== null) keys.add(id, [GENERATION_TOKEN]);
    }
    return keys;
  }

  reportKeys(): KeySet {
    const keys = new DeviceKeys();
    for (const [id, { reports }] of this.#devices) keys.add(id, reports.keys());
    return keys;
  }

  #countSecrets(uid: string, entry: CachedEntry | null | undefined, step: number): void {
    const versions = Object.values(entry?.content?.document.values?.secrets ?? {});
    for (const version of versions) addCount(this.#secretUses, `${uid} ${version}`, step);
  }

  #ensureRecord(id: string): DeviceRecord {
    let record = this.#devices.get(id);
    if (record === undefined) {
      record = { entries: new Map(), generation: null, reports: new Map(), health: undefined, onlyWaits: false };
      this.#devices.set(id, record);
    }
    return record;
  }

  #forgetIfEmpty(id: string, { entries, generation, reports }: DeviceRecord): void {
    if (entries.size + reports.size === 0 && generation === null) this.#devices.delete(id);
  }
}

const NOTHING: CachedDesiredState = { entries: new Map(), generation: null };
const NO_REPORTS: ReadonlyMap<string, CachedReport> = new Map();

export function deviceEntry(cached: CachedEntry | undefined): DeviceEntry | undefined {
  return cached?.content && { receivedAtMs: cached.receivedAtMs, ...cached.content };
}

/** Splits `<device>.<token>` at the first dot. */
export function splitKey(key: string): [id: string, token: string] {
  const dot = key.indexOf(".");
  return dot < 0 ? [key, ""] : [key.slice(0, dot), key.slice(dot + 1)];
}

/**
 * A set of `<device>.<token>` keys, where the token is usually a deployment's UID. There can be millions of keys, so it
 * saves memory by grouping device IDs by token instead of storing each joined string.
 */
class DeviceKeys implements KeySet {
  readonly #idsByToken = new Map<string, Set<string>>();

  add(id: string, tokens: Iterable<string>): void {
    for (const token of tokens) this.#idsByToken.set(token, (this.#idsByToken.get(token) ?? new Set<string>()).add(id));
  }

  delete(key: string): void {
    const [id, token] = splitKey(key);
    this.#idsByToken.get(token)?.delete(id);
  }

  *[Symbol.iterator](): Iterator<string> {
    for (const [token, ids] of this.#idsByToken) for (const id of ids) yield `${id}.${token}`;
  }
}
