/**
 * The interface for storing resources, in NATS or in Kubernetes. Every implementation must pass the same conformance
 * suite.
 *
 * Bad input throws `E_DECODE`, or `E_STORE_IMMUTABLE` for a field that cannot change; both name the field. If the store
 * itself fails, it throws the transient errors of its NATS or Kubernetes client.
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
 * succeeded, so about this many simultaneous writers can all get their turn.
 */
export const CONFLICT_RETRIES_MAX = 16;

/** Maps each resource kind to the type of its stored resources. */
export interface ResourceOf {
  readonly Device: Device;
  readonly AgentRelease: AgentRelease;
  readonly FleetDeployment: FleetDeployment;
  readonly TaskRun: TaskRun;
  readonly TaskSchedule: TaskSchedule;
}

/** The readable parts of a resource whose spec, labels or annotations cannot be decoded. */
export interface UnreadableResource<K extends ResourceKind = ResourceKind>
  extends StoredResource<K, Readonly<Record<string, unknown>>, NonNullable<ResourceOf[K]["status"]>> {
  /** Names the field that cannot be decoded, and says what is wrong with it. */
  readonly problem: string;
  /** The dotted path of the field that cannot be decoded. */
  readonly field?: string | undefined;
}

/** The fields needed to create or replace a resource. The store assigns the uid, versions and times. */
export interface ResourceInput<K extends ResourceKind> {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Annotations to add to the stored ones. A null value removes an annotation. */
  readonly annotations?: AnnotationEdits;
  readonly spec: ResourceOf[K]["spec"];
}

/** A partial update of a spec. Setting an optional field to `undefined` removes it. */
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
  /** The resource exists but cannot be read. Do not treat it as deleted, or assume that a cached copy is current. */
  | MalformedChange<K>;

export interface MalformedChange<K extends ResourceKind = ResourceKind> {
  readonly kind: "malformed";
  readonly name: string;
  readonly problem: string;
  /** The readable parts of the resource. Absent if its name or status cannot be read either. */
  readonly remains?: UnreadableResource<K>;
}

/**
 * An event from a watch. A watch first yields all existing resources, then a `current` event, then each change. After
 * an interruption it yields `restarted` and begins again. The consumer must work out which resources were deleted
 * meanwhile.
 */
export type StoreEvent<K extends ResourceKind> =
  | StoreChange<K>
  | { readonly kind: "restarted" }
  | { readonly kind: "current" };

/** Tells {@link ResourceStore.changes} where to start, and how recent its answer must be. */
export interface ChangesSpan {
  /**
   * Report changes after this `resourceVersion`, taken from the watch's last `put` event. Null reports all resources.
   */
  readonly since: string | null;
  /**
   * The answer must be at least as recent as this `resourceVersion`. The caller can take it from any resource that it
   * has seen, even one of another kind.
   */
  readonly notOlderThan: string;
  /**
   * The version of each resource in the caller's cache. A store without a change log compares against these to find
   * what has changed.
   */
  readonly cachedVersions?: () => Iterable<readonly [name: string, resourceVersion: string | undefined]>;
}

/** Identifies a resource store: the embedded store in NATS, or a namespace in Kubernetes. */
export type StoreId =
  | { readonly kind: "embedded" }
  | { readonly kind: "kubernetes"; readonly namespace: string };

export const EMBEDDED_STORE: StoreId = { kind: "embedded" };

export function kubernetesStore(namespace: string): StoreId {
  return { kind: "kubernetes", namespace };
}

export function isSameStore(a: StoreId, b: StoreId): boolean {
  if (a.kind === "kubernetes" && b.kind === "kubernetes") return a.namespace === b.namespace;
  return a.kind === b.kind;
}

/** Stores the fleet's resources, which are addressed by kind and name. */
export interface ResourceStore {
  readonly id: StoreId;
  /**
   * Lists all resources of a kind, sorted by name. Unreadable ones are skipped and passed to `onSkipped`, or by default
   * to the store's `onMalformed` callback.
   */
  list<K extends ResourceKind>(kind: K, onSkipped?: (change: MalformedChange<K>) => void): Promise<ResourceOf[K][]>;
  /** Lists the sorted names of all resources of a kind, even unreadable ones, without downloading the resources. */
  names(kind: ResourceKind): Promise<string[]>;
  /**
   * Lets the caller catch up when its watch lags. Calls `onEvent` for each change that the watch has not delivered yet.
   * After applying these events, the caller's data is at least as new as the store was at the time of the call. A
   * resource can be reported more than once, and its last event counts.
   *
   * @throws `E_STORE_BEHIND` (transient) if the server's data is older than `span.notOlderThan`. The caller must then
   * discard the events
   */
  changes<K extends ResourceKind>(
    kind: K,
    span: ChangesSpan,
    onEvent: (event: StoreChange<K>) => void,
  ): Promise<void>;
  /**
   * Reads one resource. Returns null if it does not exist.
   *
   * @throws `E_STORE_MALFORMED` when the document cannot be read
   */
  get<K extends ResourceKind>(kind: K, name: string): Promise<ResourceOf[K] | null>;
  /** Creates a resource. Fails with `exists` if the name is taken. */
  create<K extends ResourceKind>(kind: K, input: ResourceInput<K>): Promise<StoreWrite<K>>;
  /**
   * Replaces the labels and the spec, provided that `resourceVersion` is current. Keeps the status, and raises
   * `generation` if the spec changed. It can also overwrite an {@link UnreadableResource}.
   *
   * @throws `E_STORE_IMMUTABLE` if the spec differs, and this kind of resource does not allow changes to its spec
   */
  replace<K extends ResourceKind>(kind: K, input: ResourceInput<K>, resourceVersion: string): Promise<StoreWrite<K>>;
  /**
   * Updates the given fields of the spec, provided that `resourceVersion` is current. All other fields are preserved,
   * including unknown ones written by newer software.
   *
   * @param annotations Edits to make in the same write
   * @throws `E_STORE_IMMUTABLE` if this kind of resource does not allow changes to its spec
   */
  changeSpec<K extends ResourceKind>(
    kind: K,
    name: string,
    members: SpecMembers<K>,
    resourceVersion: string,
    annotations?: AnnotationEdits,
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
   * Replaces only the status, provided that `resourceVersion` is current.
   *
   * @throws `E_STORE_MALFORMED` if the resource's spec, labels or annotations cannot be decoded. The status has been
   * written even then
   */
  replaceStatus<K extends ResourceKind>(
    kind: K,
    name: string,
    status: NonNullable<ResourceOf[K]["status"]>,
    resourceVersion: string,
  ): Promise<StoreWrite<K>>;
  /** Deletes a resource, even a malformed one. If `resourceVersion` is given, it must be current. */
  delete(kind: ResourceKind, name: string, resourceVersion?: string): Promise<StoreDelete>;
  /**
   * Yields all existing resources, then a `current` event, then each change, until the signal aborts.
   *
   * @param progress Tracks whether the watch has caught up. Only one caller should pass it: the one that caches these
   * resources and writes their statuses. Tracking needs ordered `resourceVersion` values. A store without them never
   * updates `progress`, so its watch never counts as caught up
   */
  watch<K extends ResourceKind>(kind: K, signal: AbortSignal, progress?: WatchProgress): AsyncIterable<StoreEvent<K>>;
  /** Releases the store's own connections, if it has any. */
  close?(): void;
}

/** The resource kinds whose changes reach devices through a rollout. */
export type StagedKind = "AgentRelease" | "FleetDeployment";
export type StagedResource = ResourceOf[StagedKind];
