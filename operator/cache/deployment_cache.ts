/**
 * The cache of deployments, each device's desired state, and its reports. Only the members that plans and counts need
 * are kept. The cost of an event does not depend on the fleet's size, except for a changed deployment.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes, decodeError } from "../../contracts/codec.ts";
import { defined } from "../../contracts/defined.ts";
import { sha256Hex } from "../../contracts/digest.ts";
import {
  deploymentStatus,
  type DesiredDeployment,
  desiredEntry,
  desiredGeneration,
  entrySchemaOf,
  type FleetDeployment,
  GENERATION_TOKEN,
} from "../../contracts/fleet_deployment.ts";
import { bounded } from "../../contracts/formats.ts";
import { DESIRED_ENTRIES_MAX } from "../../contracts/limits.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import {
  type Contribution,
  DeploymentCounts,
  deploymentTargetState,
  type ReportedState,
} from "../../fleet/deployments/deployment_counts.ts";
import type {
  DeploymentFacts,
  EntryFacts,
  GenerationFacts,
  HeldDesired,
  PlacedDeployment,
} from "../../fleet/deployments/desired_plan.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { KeySet } from "../../lib/informer.ts";
import { documentBytes, type Interner, tryDecode } from "../runtime/documents.ts";
import { Deletions } from "./deletions.ts";
import { type ResourceChange, resourceChange } from "./fleet_cache.ts";

/** Characters of a device's error that the operator keeps, so that a fleet-wide failure cannot exhaust its memory. */
export const DEPLOYMENT_ERROR_KEPT_MAX_CHARS = 256;

/** A deployment with the entry that its devices get. */
export interface KnownDeployment extends PlacedDeployment {
  readonly resource: FleetDeployment;
  readonly entryBytes: Uint8Array;
}

/** An entry of a device. */
export interface HeldEntry extends EntryFacts {
  /** Generation of the deployment; 0 for an entry that cannot be read. */
  readonly generation: number;
}

/** A device's report on a deployment. */
export interface HeldReport extends ReportedState {
  readonly revision: number;
  /** The deployment's name, if the device knows it. */
  readonly name?: string;
}

interface DeviceRecord extends HeldDesired {
  readonly entries: Map<string, HeldEntry>;
  generation: GenerationFacts | null;
  readonly reports: Map<string, HeldReport>;
}

/** Filled by the informers, and by the operator's own writes. Putting null removes a document. */
export class DeploymentCache implements DeploymentFacts {
  readonly deletions: Deletions;
  readonly counts = new DeploymentCounts();
  /** Deployments whose devices have not all been reconciled since the spec changed. */
  readonly placing = new Set<string>();
  readonly #byName = new Map<string, KnownDeployment>();
  readonly #names = new Map<string, string>();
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
  held(id: string): HeldDesired {
    return this.#devices.get(id) ?? NOTHING;
  }

  /** A device's reports, by deployment UID. */
  reports(id: string): ReadonlyMap<string, HeldReport> {
    return this.#devices.get(id)?.reports ?? NO_REPORTS;
  }

  /** Devices that have an entry with this deployment name or UID. */
  *holders(name: string, uid: string | undefined): Generator<string, void, undefined> {
    for (const [id, { entries }] of this.#devices) {
      const has = uid !== undefined && entries.has(uid);
      if (has || [...entries.values()].some((entry) => entry.name === name)) yield id;
    }
  }

  /** The targets of a deployment that have neither succeeded nor failed at a generation. Scans the whole fleet. */
  *pending(uid: string, generation: number): Generator<string, void, undefined> {
    for (const [id, { entries, reports }] of this.#devices) {
      const entry = entries.get(uid);
      if (entry && deploymentTargetState(generation, entry.generation, reports.get(uid) ?? null) === "pending") {
        yield id;
      }
    }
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
    const { generation, uid } = resourceIdentity(resource.metadata);
    const before = this.#byName.get(name);
    const change = resourceChange(before?.resource ?? null, resource);
    if (change === "none") return change;
    this.deletions.delete(name);
    if (before !== undefined && before.uid !== uid) this.#names.delete(before.uid);
    this.#names.set(uid, name);
    const entry = before !== undefined && change === "status" ? before : entryOf(resource);
    const { entryBytes, entryDigest } = entry;
    const { spec } = resource;
    this.#byName.set(name, { uid, name, generation, spec, creationTimestamp, entryBytes, entryDigest, resource });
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
    change(record);
    const moved = this.counts.move(token, id, before, contributionOf(record, token));
    this.#forgetIfEmpty(id, record);
    return moved;
  }

  #record(id: string): DeviceRecord {
    let record = this.#devices.get(id);
    if (record === undefined) {
      record = { entries: new Map(), generation: null, reports: new Map() };
      this.#devices.set(id, record);
    }
    return record;
  }

  #forgetIfEmpty(id: string, { entries, generation, reports }: DeviceRecord): void {
    if (entries.size === 0 && generation === null && reports.size === 0) this.#devices.delete(id);
  }
}

const DESIRED_MAX_BYTES = documentMaxBytes(BUCKETS.desiredState);
const NOTHING: HeldDesired = { entries: new Map(), generation: null };
const NO_REPORTS: ReadonlyMap<string, HeldReport> = new Map();

function contributionOf({ entries, reports }: DeviceRecord, uid: string): Contribution | undefined {
  const entry = entries.get(uid);
  return entry === undefined ? undefined : { generation: entry.generation, report: reports.get(uid) ?? null };
}

function entryOf({ metadata, spec }: FleetDeployment): Pick<KnownDeployment, "entryBytes" | "entryDigest"> {
  const { generation, uid } = resourceIdentity(metadata);
  const document: DesiredDeployment = {
    schema: entrySchemaOf(spec.podmanV0),
    deploymentId: uid,
    name: metadata.name,
    generation,
    podmanV0: spec.podmanV0,
  };
  const entryBytes = documentBytes(document);
  return { entryBytes, entryDigest: sha256Hex(entryBytes) };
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

/** What to cache of a document. A malformed one yields a placeholder and its problem. */
interface ReadDocument<T> {
  readonly held: T;
  readonly problem?: string;
}

/** Reads an entry. All devices of a deployment get the same bytes, which are decoded only once. */
export function readEntry(entry: BusEntry, token: string, interner: Interner): ReadDocument<HeldEntry> {
  const sha256 = sha256Hex(entry.value);
  const decode = () => {
    const { deploymentId, generation, name } = decodeBytes(desiredEntry, entry.value, DESIRED_MAX_BYTES);
    if (deploymentId !== token) throw decodeError("deploymentId", "is not the one of the key");
    return { name, generation };
  };
  const shared = interner.sharedBy(`${token} ${sha256}`, () => ({ ...tryDecode(decode), digest: sha256 }));
  const { name, generation } = shared.value ?? { name: null, generation: 0 };
  const held = { name, generation, digest: shared.digest, revision: entry.revision };
  return defined({ held, problem: shared.problem });
}

/** Reads a device's generation. */
export function readGeneration({ revision, value: bytes }: BusEntry): ReadDocument<GenerationFacts> {
  const { value, problem } = tryDecode(() => decodeBytes(desiredGeneration, bytes, DESIRED_MAX_BYTES));
  if (problem !== undefined) return { held: { revision, value: null }, problem };
  return { held: { revision, value: { generation: value.generation, entries: value.entries } } };
}

/** Reads a device's report on a deployment. A malformed report counts as pending. */
export function readReport(entry: BusEntry, id: string, uid: string, interner: Interner): ReadDocument<HeldReport> {
  const { receivedAtMs, revision } = entry;
  const { value, problem } = tryDecode(() => {
    const status = decodeBytes(deploymentStatus, entry.value, documentMaxBytes(BUCKETS.deploymentStatus));
    if (status.deviceId !== id) throw decodeError("deviceId", "is not the device of the key");
    if (status.deploymentId !== uid) throw decodeError("deploymentId", "is not the one of the key");
    return status;
  });
  if (problem !== undefined) return { held: { revision, receivedAtMs, phase: "pending" }, problem };
  const { phase, generation, name } = value;
  const failure = phase === "failed" ? value.error ?? value.reason : undefined;
  const error = failure && interner.text(bounded(failure, DEPLOYMENT_ERROR_KEPT_MAX_CHARS));
  return { held: defined({ revision, receivedAtMs, phase, name: name && interner.text(name), generation, error }) };
}
