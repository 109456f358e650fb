/**
 * The cache of deployments, each device's desired state, and its reports. Only the members that plans and counts need
 * are kept. The cost of an event does not depend on the fleet's size, except for a changed deployment.
 *
 * @module
 */
import type { DeviceEntry } from "../../contracts/deployment_rollout.ts";
import { type DesiredDeployment, type FleetDeployment, GENERATION_TOKEN } from "../../contracts/fleet_deployment.ts";
import { DESIRED_ENTRIES_MAX } from "../../contracts/limits.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import {
  type Contribution,
  DeploymentCounts,
  type DeploymentFigures,
} from "../../fleet/deployments/deployment_counts.ts";
import type {
  DeploymentFacts,
  GenerationFacts,
  HeldDesired,
  PlacedDeployment,
} from "../../fleet/deployments/desired_plan.ts";
import { sharedEntry } from "../../fleet/deployments/entries.ts";
import { deploymentChange, workloadGenerationOf } from "../../fleet/deployments/rollout.ts";
import { deploymentIndexEntry, partIn, type Turn } from "../../fleet/deployments/turn.ts";
import { RolloutIndex } from "../../fleet/rollout/rollout_index.ts";
import { addCount } from "../../fleet/rollout/timeline.ts";
import { sameJson } from "../../fleet/same_json.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { KeySet } from "../../lib/informer.ts";
import { Deletions } from "./deletions.ts";
import type { HeldEntry, HeldReport } from "./deployment_documents.ts";
import { type ResourceChange, resourceChange } from "./fleet_cache.ts";
import { ValueIndex } from "./value_index.ts";

export interface KnownDeployment extends PlacedDeployment {
  readonly resource: FleetDeployment;
  /** Of its workload and revision. */
  readonly identity: string;
  readonly attempt: string;
  readonly workloadGeneration: number;
}

type Held = Pick<HeldDesired, "generation"> & { readonly entries: ReadonlyMap<string, HeldEntry> };

interface DeviceRecord extends HeldDesired {
  readonly entries: Map<string, HeldEntry>;
  /** By the UID of each deployment that is placed on the device. */
  readonly turns: Map<string, Turn>;
  generation: GenerationFacts | null;
  readonly reports: Map<string, HeldReport>;
}

/** Filled by the informers, and by the operator's own writes. Putting null removes a document. */
export class DeploymentCache implements DeploymentFacts<KnownDeployment> {
  readonly deletions: Deletions;
  readonly counts = new DeploymentCounts();
  readonly rollouts = new RolloutIndex();
  readonly values = new ValueIndex();
  /** Deployments whose devices have not all been reconciled since the spec changed. */
  readonly placing = new Set<string>();
  readonly #byName = new Map<string, KnownDeployment>();
  readonly #names = new Map<string, string>();
  /** How many devices have a turn, by the deployment's name. */
  readonly #turns = new Map<string, number>();
  readonly #devices = new Map<string, DeviceRecord>();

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

  nameOf(uid: string): string | undefined {
    return this.#names.get(uid);
  }

  /** Ids of all devices that have any document. */
  get deviceIds(): Iterable<string> {
    return this.#devices.keys();
  }

  /** A device's keys in `desired-state`. */
  held(id: string): Held {
    return this.#devices.get(id) ?? NOTHING;
  }

  /** A device's reports, by deployment UID. */
  reports(id: string): ReadonlyMap<string, HeldReport> {
    return this.#devices.get(id)?.reports ?? NO_REPORTS;
  }

  /** Devices that have an entry with this deployment name or UID, or wait for one. */
  *holders(name: string, uid: string | undefined): Generator<string, void, undefined> {
    for (const [id, { entries, turns }] of this.#devices) {
      const has = uid !== undefined && (entries.has(uid) || turns.has(uid));
      if (has || [...entries.values()].some((entry) => entry.name === name)) yield id;
    }
  }

  countsOf({ identity, uid }: KnownDeployment): DeploymentFigures {
    return this.counts.countsOf(uid, identity);
  }

  /** Whether any device has been found to be a target of the deployment. */
  hasTurns(name: string): boolean {
    return this.#turns.has(name);
  }

  /** Whether the device's last plan left it out of a round, and it has been in none from `since` on. */
  isBystander(id: string, uid: string, since: number): boolean {
    const record = this.#devices.get(id);
    const [turn, entry] = [record?.turns.get(uid), record?.entries.get(uid)?.content];
    return turn !== undefined && partIn(turn, entry) === "bystander" && (entry?.round ?? 0) < since;
  }

  /** The devices that cannot run the deployment, by their last plans. Scans the whole fleet, but plans nobody. */
  *unfit(name: string): Generator<string, void, undefined> {
    const uid = this.named(name)?.uid ?? "";
    for (const [id, { turns }] of this.#devices) if (turns.get(uid)?.isUnfit) yield id;
  }

  /** Scans the whole fleet. */
  *contributions(uid: string): Generator<readonly [id: string, Contribution], void, undefined> {
    for (const [id, record] of this.#devices) {
      const contribution = contributionOf(record, uid);
      if (contribution !== undefined) yield [id, contribution];
    }
  }

  /** Scans the fleet until it finds one. */
  entryOfGeneration(uid: string, generation: number): DesiredDeployment | undefined {
    const contents = this.#devices.values().map(({ entries }) => entries.get(uid)?.content);
    const found = contents.find((content) => content?.generation === generation);
    return found && sharedEntry(found.document);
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
    const { entries, generation } = this.held(id);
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
    const { attempts: [attempt = ""], identity } = deploymentChange(resource);
    const workloadGeneration = workloadGenerationOf(resource, before);
    const { spec } = resource;
    this.#byName.set(name, { uid, name, spec, creationTimestamp, resource, identity, attempt, workloadGeneration });
    return change;
  }

  /** @param isDeleted False if it has only vanished or become unreadable */
  dropDeployment(name: string, isDeleted: boolean): void {
    const before = this.#byName.get(name);
    if (before !== undefined) this.#names.delete(before.uid);
    this.#byName.delete(name);
    this.placing.delete(name);
    if (isDeleted) this.deletions.add(name);
    else this.deletions.delete(name);
  }

  /** @returns whether the deployment's counts may have changed */
  putEntry(id: string, token: string, entry: HeldEntry | null): boolean {
    return this.#change(id, token, ({ entries }) => {
      if (entry === null) entries.delete(token);
      else entries.set(token, entry);
    });
  }

  /** Replaces all turns of a device. @returns the UIDs of the deployments whose turn has changed */
  putTurns(id: string, turns: ReadonlyMap<string, Turn>): string[] {
    const before = this.#devices.get(id)?.turns ?? new Map<string, Turn>();
    // Old ones first: a deployment may have taken the name of another.
    const changed = [...new Set([...before.keys(), ...turns.keys()])]
      .filter((uid) => !sameJson(before.get(uid), turns.get(uid)));
    for (const uid of changed) {
      const turn = turns.get(uid);
      this.#change(id, uid, (record) => turn === undefined ? record.turns.delete(uid) : record.turns.set(uid, turn));
    }
    return changed;
  }

  putGeneration(id: string, generation: GenerationFacts | null): void {
    const record = this.#record(id);
    record.generation = generation;
    this.#forgetIfEmpty(id, record);
  }

  /** @returns whether the deployment's counts may have changed; null if the device has too many reports */
  putReport(id: string, uid: string, report: HeldReport | null): boolean | null {
    const { entries, reports } = this.#record(id);
    // A device writes its keys itself: it must not fill the operator's memory.
    if (report !== null && !reports.has(uid) && !entries.has(uid) && reports.size >= DESIRED_ENTRIES_MAX) return null;
    return this.#change(id, uid, (record) => {
      if (report === null) record.reports.delete(uid);
      else record.reports.set(uid, report);
    });
  }

  /** The cached revision of a device's entry or generation. */
  desiredRevision(id: string, token: string): number | undefined {
    const { entries, generation } = this.held(id);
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

  #change(id: string, token: string, change: (record: DeviceRecord) => void): boolean {
    const record = this.#record(id);
    const before = contributionOf(record, token);
    this.#index(id, token, record, false);
    change(record);
    this.#index(id, token, record, true);
    const moved = this.counts.move(token, id, before, contributionOf(record, token));
    this.#forgetIfEmpty(id, record);
    return moved;
  }

  #index(id: string, uid: string, { entries, reports, turns }: DeviceRecord, isPresent: boolean): void {
    const turn = turns.get(uid);
    if (turn === undefined) return;
    addCount(this.#turns, turn.name, isPresent ? 1 : -1);
    this.values.set(id, turn, isPresent);
    const view = { entry: deviceEntry(entries.get(uid)), report: reports.get(uid) };
    this.rollouts.set(id, deploymentIndexEntry(turn, view), isPresent);
  }

  #record(id: string): DeviceRecord {
    let record = this.#devices.get(id);
    if (record === undefined) {
      record = { entries: new Map(), turns: new Map(), generation: null, reports: new Map() };
      this.#devices.set(id, record);
    }
    return record;
  }

  #forgetIfEmpty(id: string, { entries, generation, reports, turns }: DeviceRecord): void {
    if (entries.size + reports.size + turns.size === 0 && generation === null) this.#devices.delete(id);
  }
}

const NOTHING: Held = { entries: new Map(), generation: null };
const NO_REPORTS: ReadonlyMap<string, HeldReport> = new Map();

function contributionOf({ entries, reports, turns }: DeviceRecord, uid: string): Contribution | undefined {
  const [entry, turn] = [entries.get(uid), turns.get(uid)];
  if (entry === undefined && turn === undefined) return undefined;
  const { generation = 0, identity, values } = entry?.content ?? {};
  const isAvailable = turn !== undefined && turn.isOnline && !turn.isOnHold;
  const contribution = { identity, generation, values, report: reports.get(uid) ?? null, isAvailable };
  if (turn?.latest === undefined) return contribution;
  if (values !== turn.latest.values) return { ...contribution, identity: undefined };
  return { ...contribution, isBystander: partIn(turn, entry?.content) === "bystander" };
}

export function deviceEntry(held: HeldEntry | undefined): DeviceEntry | undefined {
  return held?.content && { receivedAtMs: held.receivedAtMs, ...held.content };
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
