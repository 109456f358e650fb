/**
 * Tells whether a resource that is missing from Kubernetes was deleted on purpose or lost, as in a restore of etcd.
 *
 * Kubernetes keeps no trace of deleted resources, so `fleet-operator` records in NATS each resource that it sees. A
 * missing resource counts as deleted only if its namespace, its CRD and etcd's history are unchanged. Its record is
 * then deleted too, which leaves a marker in NATS.
 *
 * Resource versions are compared as numbers, which works for custom resources in etcd.
 *
 * A finalizer would need the permission to change specs, and would block deletions while no operator runs. A ledger in
 * the cluster would cover every restore of etcd, but the operator would then write more to the cluster than statuses.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import type { BusEntry, KvBucket } from "../../../lib/bus/port.ts";
import { keyPrefix } from "../resource_document.ts";
import { type KubeClient, type KubeObject, type KubePage, transientError } from "./client.ts";
import { collectionPath, definitionPath, pluralOf } from "./objects.ts";

/**
 * If etcd's revision jumps ahead by this much, etcd is assumed to have been restored from a backup. This is half of the
 * billion that etcd advises for `--bump-revision`. At 100 writes per second, normal use takes two months to get there.
 */
export const KUBE_RESTORE_JUMP_REVISIONS = 500_000_000;

/**
 * The prefix of the NATS keys that track Kubernetes resources. Without Kubernetes, the same bucket stores the resources
 * themselves, under the same keys without this prefix.
 */
export const LEDGER_PREFIX = "kubernetes.";

/**
 * The kinds whose deletions are recorded, because deleting one changes what devices run. For the other kinds, it does
 * not matter whether a missing resource was deleted or lost.
 */
export const LEDGER_KINDS: readonly ResourceKind[] = ["Device", "AgentRelease", "FleetDeployment"];

/**
 * The NATS key that stores a kind's *position*: the resource version up to which the operator has read that kind from
 * Kubernetes. The position is a {@link Sighting}, taken from the latest list or watch bookmark.
 */
export function positionKey(kind: ResourceKind): string {
  return LEDGER_PREFIX + kind.toLowerCase();
}

/**
 * The NATS key that stores the name and resource version of the most recently written Device, the *witness*. If
 * Kubernetes later has an older version of that Device, etcd was restored from a backup. This check works even after
 * etcd has compacted its history.
 *
 * The value is a {@link Sighting} whose `uid` field holds the Device's name.
 */
export const WITNESS_KEY = `${LEDGER_PREFIX}witness`;

/**
 * Records that something existed in Kubernetes at a given resource version. It describes either one resource or the
 * list of all resources of a kind. For a list, `uid` is `<namespace UID>/<CRD UID>`.
 */
export interface Sighting {
  readonly uid: string;
  readonly version: number;
}

/**
 * The record of a resource that vanished without being deleted, for example in a restore of etcd. It keeps later checks
 * from concluding that the resource was deleted.
 */
const LOST: Sighting = { uid: "lost", version: 0 };

/**
 * Whether two observations of a resource collection show no sign that it was recreated or restored in between.
 * Restoring etcd sets its revision back, or far ahead with `--bump-revision`.
 */
export function isContinuous(before: Sighting | undefined, now: Sighting): boolean {
  if (before?.uid !== now.uid) return false;
  return now.version >= before.version && now.version - before.version < KUBE_RESTORE_JUMP_REVISIONS;
}

export interface LedgerOptions {
  readonly bucket: KvBucket;
  /** If true, nothing is written to NATS. Missing resources are still classified as deleted or lost. */
  readonly readOnly: boolean;
}

/** Records which resources exist and which were deleted, during one list of one kind and the watch that follows. */
export class DeletionLedger {
  readonly #client: KubeClient;
  readonly #kind: ResourceKind;
  readonly #signal: AbortSignal;
  readonly #bucket: KvBucket;
  readonly #writer: KvBucket | undefined;
  readonly #prefix: string;
  /**
   * The resources that NATS has a record of, but that Kubernetes has not listed so far, by name. Once the list is
   * complete, these are the missing resources. Null marks a resource that is already known to be deleted.
   */
  readonly #unlisted = new Map<string, Sighting & { readonly revision: number } | null>();
  #position: Sighting | undefined;
  #collectionUid = "";
  #newestDevice: Sighting | undefined;
  #isWitnessValid: Promise<boolean> | undefined;

  constructor(client: KubeClient, kind: ResourceKind, { bucket, readOnly }: LedgerOptions, signal: AbortSignal) {
    this.#client = client;
    this.#kind = kind;
    this.#signal = signal;
    this.#bucket = bucket;
    this.#writer = readOnly ? undefined : bucket;
    this.#prefix = LEDGER_PREFIX + keyPrefix(kind);
  }

  /**
   * Loads the recorded resources from NATS. Call it before listing the resources in Kubernetes. In the other order,
   * another operator could record a new resource between the two reads. That resource would be missing from the list,
   * and would seem to have been deleted.
   */
  async load(): Promise<void> {
    this.#collectionUid = await this.#readCollectionUid();
    const position = await this.#bucket.get(positionKey(this.#kind));
    if (position !== null) this.#position = decode(position);
    // Read from revision 1 to include deleted keys. Such a read fails on a bucket that was never written to. So do it
    // only if `position` was found above, which proves an earlier write.
    await this.#bucket.snapshot(`${this.#prefix}>`, (entry) => {
      const record = entry.deleted ? null : { ...decode(entry), revision: entry.revision };
      this.#unlisted.set(entry.key.slice(this.#prefix.length), record);
    }, position === null ? undefined : 1);
  }

  /**
   * Records in NATS that a resource exists. Call it before acting on the resource. Otherwise devices could run a
   * resource that has no record, and its later deletion could be mistaken for a loss.
   */
  async recordPresent({ metadata: { name, resourceVersion, uid } }: KubeObject): Promise<void> {
    const known = this.#unlisted.get(name);
    this.#unlisted.delete(name);
    const version = Number(resourceVersion);
    if (known?.uid === uid && known.version <= version) return;
    await this.#writer?.put(this.#prefix + name, encode({ uid, version }));
  }

  /**
   * Classifies each resource that NATS has a record of, but that Kubernetes no longer lists, as deleted on purpose or
   * lost. Call it after reading the last page of the list.
   *
   * @returns the names that were deleted, now or earlier
   */
  async judgeAbsent(listVersion: string): Promise<string[]> {
    await this.requireSameCollection();
    const now = { uid: this.#collectionUid, version: Number(listVersion) };
    const isTrusted = isContinuous(this.#position, now);
    const deleted: string[] = [];
    for (const [name, seen] of this.#unlisted) {
      if (seen === null) deleted.push(name);
      else if (seen.uid !== LOST.uid) {
        const key = this.#prefix + name;
        if (isTrusted && seen.version <= now.version && await this.#mayHaveExisted(name, seen)) {
          const result = await this.#writer?.delete(key, seen.revision);
          // The delete fails if another operator process has changed the record first. That process's verdict then
          // stands: the resource counts as deleted only if the record is gone.
          if (result?.ok !== false || await this.#bucket.get(key) === null) deleted.push(name);
        } else await this.#writer?.update(key, encode(LOST), seen.revision);
      }
    }
    this.#unlisted.clear();
    await this.#recordPosition(listVersion);
    return deleted;
  }

  /**
   * Records in NATS that Kubernetes has reported a resource as deleted.
   *
   * @throws if the CRD or the namespace is being deleted or was replaced. Kubernetes then deletes all the resources
   * too. Nobody asked to delete this particular resource, so it must not be recorded as deleted on purpose
   */
  async recordDeleted(name: string): Promise<void> {
    await this.requireSameCollection();
    await this.#writer?.delete(this.#prefix + name);
  }

  /**
   * Tracks the most recently written Device, which is later stored under {@link WITNESS_KEY} to detect a restore of
   * etcd. Call it for every listed or changed object.
   */
  noteVersion({ metadata: { name, resourceVersion } }: KubeObject): void {
    const version = Number(resourceVersion);
    if (this.#kind === "Device" && version > (this.#newestDevice?.version ?? 0)) {
      this.#newestDevice = { uid: name, version };
    }
  }

  /**
   * Handles a bookmark event of a Kubernetes watch. Saves the bookmark's resource version. Also saves the name and
   * version of the most recently written Device (the *witness*), which later reveals a restore of etcd.
   *
   * Saving the witness right after listing the Devices would be too early. Suppose that etcd has just been restored.
   * The ledgers of other kinds still need the old witness to detect that, and a new witness would hide the restore.
   */
  async recordBookmark(version: string): Promise<void> {
    await this.#recordPosition(version);
    if (this.#newestDevice !== undefined) await this.#writer?.put(WITNESS_KEY, encode(this.#newestDevice));
  }

  async #recordPosition(version: string): Promise<void> {
    await this.#writer?.put(positionKey(this.#kind), encode({ uid: this.#collectionUid, version: Number(version) }));
  }

  /**
   * Asks Kubernetes whether the resource existed at the recorded resource version. If not, etcd was restored from a
   * backup. This detects a restore even after etcd's revision counter has caught up again. If etcd no longer keeps
   * history that old, `#checkWitness` decides instead.
   */
  async #mayHaveExisted(name: string, { uid, version }: Sighting): Promise<boolean> {
    try {
      const { items } = await this.#client.request<KubePage>({
        what: `look up the history of ${name}`,
        path: collectionPath(this.#client.namespace, this.#kind),
        query: { fieldSelector: `metadata.name=${name}`, resourceVersion: `${version}`, resourceVersionMatch: "Exact" },
        signal: this.#signal,
      });
      return items[0]?.metadata.uid === uid;
    } catch (error) {
      if (isFleetError(error, "E_STORE_EXPIRED")) return await (this.#isWitnessValid ??= this.#checkWitness());
      throw error;
    }
  }

  /**
   * Returns false if etcd seems to have been restored from a backup. NATS stores the name and resource version of a
   * recently written Device, the *witness*. A restore is assumed if Kubernetes now has an older version of that Device,
   * or if the Device has vanished without a recorded deletion.
   */
  async #checkWitness(): Promise<boolean> {
    const entry = await this.#bucket.get(WITNESS_KEY);
    if (entry === null) return true;
    const { uid: name, version } = decode(entry);
    const path = `${collectionPath(this.#client.namespace, "Device")}/${name}`;
    try {
      const { metadata } = await this.#client.request({ what: `read device/${name}`, path, signal: this.#signal });
      return Number(metadata.resourceVersion) >= version;
    } catch (error) {
      if (!isFleetError(error, "E_STORE_NOT_FOUND")) throw error;
      return await this.#bucket.get(LEDGER_PREFIX + keyPrefix("Device") + name) === null;
    }
  }

  /**
   * Checks that the CRD and the namespace are the same as when the ledger was loaded.
   *
   * @throws if the CRD or the namespace has been replaced, or is being deleted
   */
  async requireSameCollection(): Promise<void> {
    if (await this.#readCollectionUid() === this.#collectionUid) return;
    throw transientError(
      "E_STORE_EXPIRED",
      `Cannot watch ${pluralOf(this.#kind)}: their CRD or namespace was replaced`,
    );
  }

  async #readCollectionUid(): Promise<string> {
    const what = `watch ${pluralOf(this.#kind)}`;
    const paths = { namespace: `/api/v1/namespaces/${this.#client.namespace}`, CRD: definitionPath(this.#kind) };
    const uids = Object.entries(paths).map(async ([owner, path]) => {
      const { metadata } = await this.#client.request({
        what,
        path,
        as: "PartialObjectMetadata",
        signal: this.#signal,
      });
      if (metadata.deletionTimestamp === undefined) return metadata.uid;
      throw transientError("E_STORE_NOT_INSTALLED", `Cannot ${what}: their ${owner} is being deleted`);
    });
    return (await Promise.all(uids)).join("/");
  }
}

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

function encode(sighting: Sighting): Uint8Array {
  return ENCODER.encode(JSON.stringify(sighting));
}

/** Decodes a sighting. An unreadable record cannot prove a deletion, so it counts as lost. */
function decode({ value }: BusEntry): Sighting {
  try {
    const { uid, version } = JSON.parse(DECODER.decode(value));
    return typeof uid === "string" && Number.isSafeInteger(version) ? { uid, version } : LOST;
  } catch {
    return LOST;
  }
}
