/**
 * The resource store port. Every implementation must pass the same conformance suite.
 *
 * Bad input throws `E_DECODE`, or `E_STORE_IMMUTABLE` for a field that cannot change; both name the field. Failures of
 * the store itself are the underlying adapter's transient errors.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { AnnotationEdits } from "../../contracts/resources/annotation_edits.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { ResourceKind, StoredResource } from "../../contracts/resources/resource.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import type { WatchProgress } from "../../lib/bus/watch_progress.ts";

/**
 * Maximum number of times `fleetctl` retries a change after a conflict. Each conflict means that another writer
 * succeeded.
 */
export const CONFLICT_RETRIES_MAX = 16;

/** The stored resource of each kind. */
export interface ResourceOf {
  readonly Device: Device;
  readonly AgentRelease: AgentRelease;
  readonly FleetDeployment: FleetDeployment;
  readonly TaskRun: TaskRun;
  readonly TaskSchedule: TaskSchedule;
}

/** What is left of a resource whose spec, labels or annotations do not decode. */
export interface UnreadableResource<K extends ResourceKind = ResourceKind>
  extends StoredResource<K, Readonly<Record<string, unknown>>, NonNullable<ResourceOf[K]["status"]>> {
  /** The field, and what is wrong with it. */
  readonly problem: string;
}

/** What a writer supplies. The store assigns the uid, versions and times. */
export interface ResourceInput<K extends ResourceKind> {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Annotations to add to the stored ones. A null value removes an annotation. */
  readonly annotations?: AnnotationEdits;
  readonly spec: ResourceOf[K]["spec"];
}

/** Members of a spec to set. An optional one is removed by giving `undefined`. */
export type SpecMembers<K extends ResourceKind> = {
  readonly [M in keyof ResourceOf[K]["spec"]]?: ResourceOf[K]["spec"][M] | undefined;
};

/** Called for each malformed document that a list skips. */
export type OnMalformed = (kind: ResourceKind, name: string, problem: string) => void;

/** The outcome of a compare-and-set write. */
export type StoreWrite<K extends ResourceKind> =
  | { readonly ok: true; readonly resource: ResourceOf[K] }
  | { readonly ok: false; readonly why: "conflict" | "not-found" | "exists" };

/** The outcome of a deletion. */
export type StoreDelete = { readonly ok: true } | { readonly ok: false; readonly why: "conflict" | "not-found" };

/** A change to one resource: it was written, was deleted, or has become unreadable. */
export type StoreChange<K extends ResourceKind> =
  | { readonly kind: "put"; readonly resource: ResourceOf[K] }
  | { readonly kind: "delete"; readonly name: string }
  /** The resource exists but cannot be read: treat it as neither absent nor unchanged. */
  | MalformedChange<K>;

export interface MalformedChange<K extends ResourceKind = ResourceKind> {
  readonly kind: "malformed";
  readonly name: string;
  readonly problem: string;
  /** The readable parts of the resource. Absent if its name or status cannot be read either. */
  readonly remains?: UnreadableResource<K>;
}

/**
 * A watch yields every resource, `current`, then changes. After an interruption it yields `restarted` and does the same
 * again; an informer works out what has vanished in between.
 */
export type StoreEvent<K extends ResourceKind> =
  | StoreChange<K>
  | { readonly kind: "restarted" }
  | { readonly kind: "current" };

/** The range of {@link ResourceStore.changes}. */
export interface ChangesSpan {
  /** `resourceVersion` of the last `put` that a watch of the kind has yielded; null for everything that is there. */
  readonly since: string | null;
  /** A `resourceVersion` of any kind that the caller has seen. The answer is at least this recent. */
  readonly notOlderThan: string;
  /**
   * The versions that the caller has cached from its watch. A store that keeps no history reports what differs from
   * them.
   */
  readonly cachedVersions?: () => Iterable<readonly [name: string, resourceVersion: string | undefined]>;
}

/** Resources by kind and name. */
export interface ResourceStore {
  /** Set if the store is a Kubernetes namespace. */
  readonly namespace?: string | undefined;
  /**
   * Lists all resources of a kind, sorted by name. Unreadable ones are skipped and passed to `onSkipped`, or by default
   * to the store's `onMalformed` callback.
   */
  list<K extends ResourceKind>(kind: K, onSkipped?: (change: MalformedChange<K>) => void): Promise<ResourceOf[K][]>;
  /**
   * Reports what a watch has not delivered yet. The watch and these events together give the state at the time of the
   * call, or later. Events may repeat; the last one for a name wins.
   *
   * @throws `E_STORE_BEHIND` (transient) if the replica is older than `notOlderThan`; discard the events then
   */
  changes<K extends ResourceKind>(
    kind: K,
    span: ChangesSpan,
    onEvent: (event: StoreChange<K>) => void,
  ): Promise<void>;
  /** One resource, or null. @throws `E_STORE_MALFORMED` when the document cannot be read */
  get<K extends ResourceKind>(kind: K, name: string): Promise<ResourceOf[K] | null>;
  /** Creates a resource. Fails with `exists` if the name is taken. */
  create<K extends ResourceKind>(kind: K, input: ResourceInput<K>): Promise<StoreWrite<K>>;
  /**
   * Replaces labels and spec if `resourceVersion` is the newest; status is kept; generation rises if the spec changed.
   * It also overwrites an {@link UnreadableResource}.
   *
   * @throws `E_STORE_IMMUTABLE` when the kind's spec never changes, and this one would
   */
  replace<K extends ResourceKind>(kind: K, input: ResourceInput<K>, resourceVersion: string): Promise<StoreWrite<K>>;
  /**
   * Changes members of the spec if `resourceVersion` is the newest. All others stay as they are stored, also those of a newer
   * version that this one does not know.
   *
   * @throws `E_STORE_IMMUTABLE` as {@link replace}
   */
  changeSpec<K extends ResourceKind>(
    kind: K,
    name: string,
    members: SpecMembers<K>,
    resourceVersion: string,
  ): Promise<StoreWrite<K>>;
  /**
   * Replaces the labels only, if `resourceVersion` is the newest. Labels that the kind enforces, such as `device-id`,
   * stay.
   */
  replaceLabels<K extends ResourceKind>(
    kind: K,
    name: string,
    labels: ResourceInput<K>["labels"],
    resourceVersion: string,
  ): Promise<StoreWrite<K>>;
  /**
   * Replaces the status only, if `resourceVersion` is the newest.
   *
   * @throws `E_STORE_MALFORMED` for an {@link UnreadableResource}, after it has written the status
   */
  replaceStatus<K extends ResourceKind>(
    kind: K,
    name: string,
    status: NonNullable<ResourceOf[K]["status"]>,
    resourceVersion: string,
  ): Promise<StoreWrite<K>>;
  /** Deletes if `resourceVersion` is the newest or omitted. Works on malformed documents too. */
  delete(kind: ResourceKind, name: string, resourceVersion?: string): Promise<StoreDelete>;
  /**
   * Yields the existing resources, then `current`, then changes, until the signal aborts. `progress` tracks how far the
   * watch has got, and is for the one watch whose reader caches the resources and writes their statuses. A store whose
   * versions have no order does not update `progress`, which then never counts as caught up.
   */
  watch<K extends ResourceKind>(kind: K, signal: AbortSignal, progress?: WatchProgress): AsyncIterable<StoreEvent<K>>;
  /** Releases the store's own connections, if it has any. */
  close?(): void;
}

/** The kinds that are rolled out. */
export type StagedKind = "AgentRelease" | "FleetDeployment";
export type StagedResource = ResourceOf[StagedKind];
