/**
 * The cache of deployments, each device's desired state, and its reports. Only the members that plans and counts need
 * are kept. The cost of an event does not depend on the fleet's size, except for a changed deployment.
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
import type {
  DeploymentFacts,
  GenerationFacts,
  PlacedDeployment,
  StoredDesiredState,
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
}

/**
 * Caches the deployments, and each device's desired state and reports. Filled by the informers, and by the operator's
 * own writes. Putting null removes a document.
 */
export class DeploymentCache implements DeploymentFacts<KnownDeployment> {
  readonly deletions: Deletions;
  /** The counts and problems of each deployment's devices when its rollout last advanced, by the deployment's name. */
  readonly surveys = new Map<string, DeploymentSurvey>();
  /**
   * The verdict on removing each deployment from devices, by name. Unreadable deployments have a verdict too. `seen` is
   * the resource that the verdict is about.
   */
  readonly removals = new Map<string, RemovalVerdict & { readonly seen?: StoredMetadata }>();
  readonly #byName = new Map<string, KnownDeployment>();
  readonly #names = new Map<string, string>();
  readonly #devices = new Map<string, DeviceRecord>();
  /** How many entries name each version of a secret, by the deployment's UID and the version. */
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

  /** The present workloads of the deployments that are placed on a device. A deleted device has none. */
  workloadsFor(subject: PlacementSubject | null): PodmanV0[] {
    if (subject === null) return [];
    const specs = this.#byName.values().map(({ resource }) => resource.spec);
    return specs.filter((spec) => place(spec, subject).placed).map(({ podmanV0 }) => podmanV0).toArray();
  }

  nameOf(uid: string): string | undefined {
    return this.#names.get(uid);
  }

  /** Ids of all devices that have any document. */
  get deviceIds(): Iterable<string> {
    return this.#devices.keys();
  }

  /** A device's keys in `desired-state`. */
  desiredState(id: string): CachedDesiredState {
    return this.#devices.get(id) ?? NOTHING;
  }

  /** A device's reports, by deployment UID. */
  reports(id: string): ReadonlyMap<string, CachedReport> {
    return this.#devices.get(id)?.reports ?? NO_REPORTS;
  }

  /** Devices that have an entry or a report with this deployment name or UID. After a restore they may have only the report. */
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
    // After a restore, a device may report a deployment that its desired state lacks, and that deployment counts too. A
    // report without a generation is skipped, because it is about a deployment's removal.
    const unlisted = reports.keys().filter((uid) => !entries.has(uid) && reports.get(uid)?.generation !== undefined);
    return workloadHealth([...entries.keys(), ...unlisted].map((uid) => [entries.get(uid)?.content, reports.get(uid)]));
  }

  /** Notes a device's present {@link healthOf}, and returns whether it has changed since the last call. */
  noteHealth(id: string): boolean {
    const record = this.#devices.get(id);
    if (record === undefined) return true;
    const before = record.health;
    record.health = this.healthOf(id);
    return record.health !== before;
  }

  /** When a device was last sent an entry that it has not answered; 0 if there is none. */
  unansweredAtMs(id: string): number {
    let atMs = 0;
    for (const [uid, cached] of this.desiredState(id).entries) {
      const entry = deviceEntry(cached);
      if (entry && !hasAnswered(entry, this.reports(id).get(uid))) atMs = Math.max(atMs, entry.receivedAtMs);
    }
    return atMs;
  }

  /** Whether any device's entry for the deployment names this version of a secret. */
  isSecretInUse(uid: string, version: string): boolean {
    return this.#secretUses.has(`${uid} ${version}`);
  }

  /** Finds any device's entry for this generation of a deployment. May scan the whole fleet. */
  entryOfGeneration(uid: string, generation: number | undefined): DesiredDeployment | undefined {
    if (generation === undefined) return undefined;
    const contents = this.#devices.values().map(({ entries }) => entries.get(uid)?.content);
    return contents.find((content) => content?.generation === generation)?.document;
  }

  /** The deployment names in all entries and reports. Scans the whole fleet. */
  referencedNames(): Set<string> {
    const names = new Set<string>();
    for (const { entries, reports } of this.#devices.values()) {
      for (const { name } of [...entries.values(), ...reports.values()]) if (name) names.add(name);
    }
    return names;
  }

  /** Whether a device has any document other than a generation of no entries. */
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
   * @param isDeleted False if the deployment has only vanished or become unreadable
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
    // A device writes these keys itself, so a limit keeps it from filling the operator's memory.
    if (report !== null && !reports.has(uid) && !entries.has(uid) && reports.size >= DESIRED_ENTRIES_MAX) return false;
    if (report === null) reports.delete(uid);
    else reports.set(uid, report);
    this.#forgetIfEmpty(id, record);
    return true;
  }

  /** The cached revision of a device's entry or generation. */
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
      record = { entries: new Map(), generation: null, reports: new Map(), health: undefined };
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

/** A set of `<device>.<token>` keys that reuses the cache's strings. There can be millions, with few distinct tokens. */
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
