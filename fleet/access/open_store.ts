/**
 * Opens the resource store, and records in NATS which store contains the fleet (the *active* store). An operator
 * process manages the fleet only if it uses that store. Otherwise two processes with different stores would overwrite
 * each other's desired state.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { decodeBytes, object, optional } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { resourceName } from "../../contracts/core/formats.ts";
import { RESOURCE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { RESOURCE_KINDS } from "../../contracts/resources/resource.ts";
import { BucketRoom } from "../../lib/bus/bucket_room.ts";
import type { BucketSpace, Bus } from "../../lib/bus/port.ts";
import { EMBEDDED_STORE, kubernetesStore, type ResourceStore, type StoreId } from "../ports/resource_store.ts";
import { EmbeddedStore, type EmbeddedStoreOptions } from "../stores/embedded.ts";
import { LEDGER_KINDS, positionKey, WITNESS_KEY } from "../stores/kubernetes/deletion_ledger.ts";
import type { ClusterAccess } from "../stores/kubernetes/kubeconfig.ts";
import { KubernetesStore, type KubernetesStoreOptions } from "../stores/kubernetes/store.ts";
import { kindFilter } from "../stores/resource_document.ts";

/** Where the fleet's resources are stored. */
export interface StoreConfig extends EmbeddedStoreOptions {
  readonly bus: Pick<Bus, "bucket">;
  /** Manages the space in NATS buckets. With it, the store can change and delete resources even in a full bucket. */
  readonly space?: BucketSpace | undefined;
  /** Selects the Kubernetes store. The default is the embedded store in NATS. */
  readonly cluster?: ClusterAccess | undefined;
  readonly clusterOptions?: Partial<KubernetesStoreOptions>;
  /**
   * The kind of program that opens the store, by default `client`. On Kubernetes, an `operator` records which resources
   * were deleted, and an `observer` only reads those records.
   */
  readonly role?: "client" | "observer" | "operator";
}

/**
 * Opens the resource store. Every program gets its store here, so this is the one place to add another kind of store.
 *
 * @throws {FleetError} `E_BUS_*`; `E_BUS_NO_BUCKET` if the operator has never run
 */
export async function openStore(config: StoreConfig): Promise<ResourceStore> {
  const { bus, cluster, clusterOptions, role = "client", space, ...options } = config;
  const resources = async () => new BucketRoom(space).wrap(await bus.bucket(BUCKETS.resources));
  if (cluster !== undefined) {
    const identity = role === "client" ? { fieldManager: "fleetctl", yieldsFields: true } : {
      fieldManager: "fleet-operator",
      ledger: { bucket: await resources(), readOnly: role === "observer" },
    };
    return new KubernetesStore(cluster, { onMalformed: options.onMalformed, ...identity, ...clusterOptions });
  }
  return new EmbeddedStore(await resources(), options);
}

type Buckets = Pick<Bus, "bucket">;

const KEY = "active-store";
/** The stored record of the active store. It has a `namespace` for Kubernetes, and is empty for the embedded store. */
const storeRecord = object({ namespace: optional(resourceName) });

function encode(store: StoreId): Uint8Array {
  const record = store.kind === "kubernetes" ? { namespace: store.namespace } : {};
  return new TextEncoder().encode(JSON.stringify(record));
}

function decode(bytes: Uint8Array): StoreId {
  const { namespace } = decodeBytes(storeRecord, bytes, RESOURCE_MAX_BYTES);
  return namespace === undefined ? EMBEDDED_STORE : kubernetesStore(namespace);
}

export function storeName(store: StoreId): string {
  return store.kind === "embedded" ? "the embedded store" : `the Kubernetes namespace ${store.namespace}`;
}

/**
 * Reads which store is on record as containing the fleet. Undefined for a fleet that is new, or has never left the
 * embedded store.
 */
export async function readActiveStore(bus: Buckets): Promise<StoreId | undefined> {
  try {
    const entry = await (await bus.bucket(BUCKETS.resources)).get(KEY);
    return entry === null ? undefined : decode(entry.value);
  } catch (error) {
    if (isFleetError(error, "E_BUS_NO_BUCKET")) return undefined;
    throw error;
  }
}

/** Finds out which store holds the fleet's resources. For a new fleet, returns `own`, the caller's configured store. */
export async function readStoreOfFleet(bus: Buckets, own: StoreId): Promise<StoreId> {
  const active = await readActiveStore(bus);
  if (active !== undefined) return active;
  const isEmbedded = own.kind === "embedded" || await hasEmbeddedFleet(bus);
  return isEmbedded ? EMBEDDED_STORE : own;
}

async function hasEmbeddedFleet(bus: Buckets): Promise<boolean> {
  const bucket = await bus.bucket(BUCKETS.resources);
  for (const kind of RESOURCE_KINDS) if ((await bucket.snapshot(kindFilter(kind), () => {})).entries > 0) return true;
  return false;
}

/**
 * Makes the caller's configured store (`own`) the fleet's resource store, unless the fleet already uses another one.
 *
 * @returns the store that the fleet uses from now on
 */
export async function claimStore(bus: Buckets, own: StoreId): Promise<StoreId> {
  const active = await readActiveStore(bus);
  if (active !== undefined) return active;
  if (own.kind === "embedded") return own;
  const bucket = await bus.bucket(BUCKETS.resources);
  const claimed = await hasEmbeddedFleet(bus) ? EMBEDDED_STORE : own;
  return (await bucket.create(KEY, encode(claimed))).ok ? claimed : await claimStore(bus, own);
}

/**
 * Makes `store` the active store, so that the operator processes that use it take over the fleet. The choice is no
 * lease, because a forgotten operator could then take over with outdated resources.
 */
export async function activateStore(bus: Buckets, store: StoreId): Promise<void> {
  const bucket = await bus.bucket(BUCKETS.resources);
  // Forget what the operator last saw in Kubernetes. Someone might have removed a resource from the cluster while the
  // fleet used another store. The operator must not take that for a deletion from the fleet.
  for (const key of [...LEDGER_KINDS.map(positionKey), WITNESS_KEY]) await bucket.delete(key);
  await bucket.put(KEY, encode(store));
}
