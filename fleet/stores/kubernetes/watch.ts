/**
 * Lists and then watches the Kubernetes resources of one kind, and yields them as {@link StoreEvent}s.
 *
 * @module
 */
import { type FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import { Backoff } from "../../../lib/async.ts";
import type { StoreEvent } from "../../ports/resource_store.ts";
import type { KubeClient, KubeEvent, KubeObject, KubePage } from "./client.ts";
import { DeletionLedger, isContinuous, LEDGER_KINDS, type LedgerOptions } from "./deletion_ledger.ts";
import { collectionPath, pluralOf, storeChangeOf } from "./objects.ts";

/**
 * How often the API server sends an open watch a bookmark (an event with only the current `resourceVersion`), in ms.
 */
const BOOKMARK_INTERVAL_MS = 60_000;

/**
 * The timeout of each request that checks whether a disconnected watch can resume, in ms. It is short, because the
 * watch's consumer gets no updates during the checks, but still treats its cache as up to date.
 */
const CHECK_TIMEOUT_MS = 10_000;

export interface WatchOptions {
  /**
   * Enables the {@link DeletionLedger}, which records in NATS which resources exist and which were deleted. A caller
   * needs the ledger if it acts on deletions. Without it, a watch misses some deletions, and reports some resources as
   * deleted that were only lost, for example in a restore of etcd.
   */
  readonly ledger?: LedgerOptions;
  /** Called with the error each time a running watch fails, and without one when it has recovered. */
  readonly onWatchState?: (kind: ResourceKind, error?: FleetError) => void;
}

/**
 * Lists the resources of a kind, and then watches them. Throws if the first list fails. After later failures, it lists
 * and watches again by itself.
 */
export async function* watchKind<K extends ResourceKind>(
  client: KubeClient,
  kind: K,
  options: WatchOptions,
  signal: AbortSignal,
): AsyncGenerator<StoreEvent<K>> {
  const { clock, retry } = client;
  const backoff = new Backoff(clock, retry);
  let hasListed = false;
  let isFailing = false;
  while (!signal.aborted) {
    let currentSinceMs = Infinity;
    try {
      for await (const event of listAndWatch(client, kind, options, signal)) {
        if (event.kind === "current") {
          if (isFailing) options.onWatchState?.(kind);
          [hasListed, isFailing, currentSinceMs] = [true, false, clock.monotonicMs()];
        }
        yield event;
      }
    } catch (error) {
      if (signal.aborted) return;
      if (!hasListed || !isFleetError(error)) throw error;
      // Do not report that the watch's `resourceVersion` has expired. That is routine in Kubernetes, and listing the
      // resources again fixes it.
      if (error.code !== "E_STORE_EXPIRED") {
        isFailing = true;
        options.onWatchState?.(kind, error);
      }
    }
    yield { kind: "restarted" };
    // Reset the backoff only after the watch has run for a while. If a successful list reset it, and every watch
    // failed, the whole fleet would be listed in a tight loop.
    if (clock.monotonicMs() - currentSinceMs > retry.maxMs) backoff.reset();
    await backoff.pause(signal);
  }
}

async function* listAndWatch<K extends ResourceKind>(
  client: KubeClient,
  kind: K,
  options: WatchOptions,
  signal: AbortSignal,
): AsyncGenerator<StoreEvent<K>> {
  const what = `watch ${pluralOf(kind)}`;
  const path = collectionPath(client.namespace, kind);
  const ledger = options.ledger && LEDGER_KINDS.includes(kind)
    ? new DeletionLedger(client, kind, options.ledger, signal)
    : undefined;
  await ledger?.load();
  const trail = new WatchTrail(client, path);
  let version = "";
  for await (const { items, metadata } of client.pages({ what, path, signal })) {
    version = metadata.resourceVersion;
    await Promise.all(items.map((object) => ledger?.recordPresent(object)));
    for (const object of items) {
      ledger?.noteVersion(object);
      trail.note("ADDED", object);
      yield storeChangeOf(kind, object);
    }
  }
  for (const name of await ledger?.judgeAbsent(version) ?? []) yield { kind: "delete", name };
  yield { kind: "current" };
  let bookmarkedMs = client.clock.monotonicMs();
  const recordBookmark = async (at: string) => {
    bookmarkedMs = client.clock.monotonicMs();
    // Save the bookmark's `resourceVersion` in the deletion ledger, which is stored in NATS. Ignore a failed write,
    // because the next bookmark event writes again. Throwing would make an outage of NATS restart the watch and list
    // all resources.
    await ledger?.recordBookmark(at).catch(() => {});
  };
  const mayResume = async (from: string) => {
    const reached = await trail.confirm(what, from, signal);
    if (reached === undefined) return false;
    await ledger?.requireSameCollection();
    // Record a bookmark ourselves if the server's is overdue. The deletion ledger saves each bookmark's
    // `resourceVersion`, and uses it to detect a restore of etcd. If every connection broke before its first bookmark,
    // the saved value would otherwise go stale.
    if (client.clock.monotonicMs() - bookmarkedMs >= BOOKMARK_INTERVAL_MS) await recordBookmark(reached);
    return true;
  };
  for await (const { object, type } of client.watch(what, path, version, signal, mayResume)) {
    const { name, resourceVersion } = object.metadata;
    trail.note(type, object);
    if (type === "BOOKMARK") await recordBookmark(resourceVersion);
    else if (type === "DELETED") {
      await ledger?.recordDeleted(name);
      yield { kind: "delete", name };
    } else {
      if (type === "ADDED") await ledger?.recordPresent(object);
      ledger?.noteVersion(object);
      yield storeChangeOf(kind, object);
    }
  }
}

/**
 * Decides whether it is safe to resume a watch whose connection was cut.
 *
 * Usually a load balancer has just closed an idle connection. But etcd could also have been restored from a backup, and
 * a resumed watch would not report what the restore undid. A restore undoes the newest changes, so this class remembers
 * the last write and the last deletion, and checks that the server still reflects them.
 */
class WatchTrail {
  readonly #client: KubeClient;
  readonly #path: string;
  /** The object that was written last. Becomes null if that object is deleted, as no earlier write is remembered. */
  #written: { readonly name: string; readonly uid: string; readonly resourceVersion: string } | null | undefined;
  /** The name of the most recently deleted object. Undefined if a write has followed. */
  #deleted: string | undefined;

  constructor(client: KubeClient, path: string) {
    this.#client = client;
    this.#path = path;
  }

  note(type: KubeEvent["type"], { metadata: { name, resourceVersion, uid } }: KubeObject): void {
    if (type === "DELETED") {
      this.#deleted = name;
      if (this.#written?.name === name) this.#written = null;
    } else if (type !== "BOOKMARK" && Number(resourceVersion) > Number(this.#written?.resourceVersion ?? 0)) {
      [this.#written, this.#deleted] = [{ name, uid, resourceVersion }, undefined];
    }
  }

  /**
   * Checks that etcd has not been restored from a backup. The server's `resourceVersion` must be at least `version`,
   * the point from which the watch would resume. The server must also still reflect the last write and deletion that
   * the watch saw. Each request reads only one object.
   *
   * @returns the server's `resourceVersion`, or undefined if the caller must list the resources again
   * @throws {FleetError} if the server does not answer
   */
  async confirm(what: string, version: string, signal: AbortSignal): Promise<string | undefined> {
    if (this.#written === null) return undefined;
    const written = this.#written;
    // If there is no object to check, look up a dummy name. Even an empty response has the current `resourceVersion`.
    const { items: [stored], metadata } = await this.#lookUp(what, written?.name ?? "none", signal);
    if (!isContinuous({ uid: "", version: Number(version) }, { uid: "", version: Number(metadata.resourceVersion) })) {
      return undefined;
    }
    if (stored?.metadata.uid !== written?.uid || stored?.metadata.resourceVersion !== written?.resourceVersion) {
      return undefined;
    }
    const isBack = this.#deleted !== undefined && (await this.#lookUp(what, this.#deleted, signal)).items.length > 0;
    return isBack ? undefined : metadata.resourceVersion;
  }

  async #lookUp(what: string, name: string, outer: AbortSignal): Promise<KubePage> {
    const signal = AbortSignal.any([outer, AbortSignal.timeout(CHECK_TIMEOUT_MS)]);
    const query = { fieldSelector: `metadata.name=${name}` };
    const send = () => this.#client.request<KubePage>({ what, path: this.#path, query, signal });
    // Retry once. A load balancer that has just closed the watch's connection may also have closed the pooled
    // connection that this request uses.
    return await send().catch((error) => isFleetError(error, "E_STORE_UNREACHABLE") ? send() : Promise.reject(error));
  }
}
