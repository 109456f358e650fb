/**
 * Tells a deletion from a loss. Kubernetes keeps no delete markers, so the operator records in NATS which resources it has
 * seen. One that is absent from a complete list was deleted, provided that its namespace, its CRD and etcd's history
 * are still the same. The record then becomes a NATS delete marker, like those of the embedded store.
 * See docs/design/kubernetes.md#telling-a-deletion-from-a-loss.
 *
 * Resource versions are compared as numbers, which works for custom resources in etcd.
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
 * The prefix of the ledger's keys. The rest of a key is the resource's key in the embedded store, whose bucket the
 * ledger shares.
 */
export const LEDGER_PREFIX = "kubernetes.";

/**
 * The kinds whose deletions are recorded, because deleting one changes what devices run. For the other kinds, it does
 * not matter whether a missing resource was deleted or lost.
 */
export const LEDGER_KINDS: readonly ResourceKind[] = ["Device", "AgentRelease", "FleetDeployment"];

/** The key of the latest {@link Sighting} of a kind's collection. */
export function positionKey(kind: ResourceKind): string {
  return LEDGER_PREFIX + kind.toLowerCase();
}

/**
 * The key of the *witness*: a sighting of the most recently written device, with its name in place of the UID. A
 * restore of etcd undoes that write, so the witness reveals a restore even after etcd has compacted its history.
 */
export const WITNESS_KEY = `${LEDGER_PREFIX}witness`;

/**
 * A record that a resource or a collection existed at a resource version. A collection's `uid` joins those of its
 * namespace and its CRD.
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
  /** If true, the ledger still tells deletions from losses, but writes nothing. */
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
  /** The recorded resources that Kubernetes has not listed so far, by name. Null means recorded as deleted. */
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
   * Loads the recorded resources from NATS. Call it before listing the resources in Kubernetes. Otherwise one that is
   * created and recorded by another operator in between would seem to have been deleted.
   */
  async load(): Promise<void> {
    this.#collectionUid = await this.#readCollectionUid();
    const position = await this.#bucket.get(positionKey(this.#kind));
    if (position !== null) this.#position = decode(position);
    // Reading from revision 1 also returns deleted keys, but fails on a bucket that has never been written to. A stored
    // position shows that the bucket has been written to.
    await this.#bucket.snapshot(`${this.#prefix}>`, (entry) => {
      const record = entry.deleted ? null : { ...decode(entry), revision: entry.revision };
      this.#unlisted.set(entry.key.slice(this.#prefix.length), record);
    }, position === null ? undefined : 1);
  }

  /**
   * Records that an object exists. Call it before using the object, so that nothing runs on a device without a record.
   */
  async recordPresent({ metadata: { name, resourceVersion, uid } }: KubeObject): Promise<void> {
    const known = this.#unlisted.get(name);
    this.#unlisted.delete(name);
    const version = Number(resourceVersion);
    if (known?.uid === uid && known.version <= version) return;
    await this.#writer?.put(this.#prefix + name, encode({ uid, version }));
  }

  /**
   * Decides for each recorded resource that Kubernetes no longer lists whether it was deleted on purpose or lost. Call
   * it after the last page of the list.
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
          // The write fails if another operator has changed the record first. The resource then counts as deleted only
          // if that operator has deleted the record.
          if (result?.ok !== false || await this.#bucket.get(key) === null) deleted.push(name);
        } else await this.#writer?.update(key, encode(LOST), seen.revision);
      }
    }
    this.#unlisted.clear();
    await this.#recordPosition(listVersion);
    return deleted;
  }

  /**
   * Records a deletion that the watch has reported.
   *
   * @throws if the CRD or the namespace is being deleted, for which a watch reports each resource as deleted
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
   * Stores the version that the watch has reached, and updates {@link WITNESS_KEY}. That key is not updated right after
   * a list, because the lists of the other kinds still need its old value to detect a restore of etcd.
   */
  async recordBookmark(version: string): Promise<void> {
    await this.#recordPosition(version);
    if (this.#newestDevice !== undefined) await this.#writer?.put(WITNESS_KEY, encode(this.#newestDevice));
  }

  async #recordPosition(version: string): Promise<void> {
    await this.#writer?.put(positionKey(this.#kind), encode({ uid: this.#collectionUid, version: Number(version) }));
  }

  /**
   * Whether etcd's history agrees that a resource existed as recorded. This check detects a restored etcd that has
   * caught up with the old revision.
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
   * Returns false if etcd seems to have been restored: the Device stored under {@link WITNESS_KEY} has gone back to an
   * older version, or has vanished without a recorded deletion.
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
      const { metadata } = await this.#client.request({ what, path, metadataOnly: true, signal: this.#signal });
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
