/**
 * Writes the statuses of resources. Skips unchanged statuses, and limits how often each resource is written.
 *
 * @module
 */
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import type { ResourceOf, ResourceStore } from "../../fleet/ports/resource_store.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { CachedVersion } from "../cache/cached_version.ts";
import type { OperatorContext } from "./context.ts";
import { wasObserved } from "../runtime/observe.ts";

/** The cache that holds one kind of resource. */
interface ResourceCache<K extends ResourceKind> {
  get(metadata: ResourceOf[K]["metadata"]): ResourceOf[K] | undefined;
  put(resource: ResourceOf[K]): void;
}

/** Writes the statuses of one kind of resource, such as `AgentRelease`. */
export class StatusWriter<K extends ResourceKind> {
  /** Limits the rate of writes for each resource, by UID. */
  readonly throttle: WriteThrottle;
  readonly #kind: K;
  readonly #store: ResourceStore;
  readonly #cache: ResourceCache<K>;

  constructor(
    kind: K,
    { clock, statusWriteIntervalMs, store }: Pick<OperatorContext, "clock" | "statusWriteIntervalMs" | "store">,
    cache: ResourceCache<K>,
  ) {
    this.throttle = new WriteThrottle(statusWriteIntervalMs, clock);
    this.#kind = kind;
    this.#store = store;
    this.#cache = cache;
  }

  /**
   * Writes a resource's status if it has changed. Caches the result unless the watch reported a change meanwhile.
   *
   * @returns the delay in ms before another try if the write was throttled or lost a race, otherwise null
   */
  async write({ metadata, status }: ResourceOf[K], next: NonNullable<ResourceOf[K]["status"]>): Promise<number | null> {
    if (sameJson(status, next)) return null;
    const { name, resourceVersion, uid } = metadata;
    const waitMs = this.throttle.waitMs(uid);
    if (waitMs > 0) return waitMs;
    this.throttle.mark(uid);
    const cached = new CachedVersion(() => this.#cache.get(metadata));
    const written = await this.#store.replaceStatus(this.#kind, name, next, resourceVersion);
    // After a write conflict, do not fetch the newer resource here, but let the watch deliver it. Its spec could have
    // changed, and only a watch event makes the operator handle a changed spec.
    if (written.ok && cached.isUnchanged) this.#cache.put(written.resource);
    return written.ok || wasObserved(written) ? null : this.throttle.waitMs(uid);
  }
}

/**
 * Enforces a minimum interval between writes of the same object. It buffers nothing: a throttled caller tries again
 * later with the object's latest state, so several changes become one write.
 */
export class WriteThrottle {
  readonly #intervalMs: number;
  readonly #clock: Clock;
  /** The time of each object's last write. The oldest comes first, so expired entries are at the front. */
  readonly #writtenAtMs = new Map<string, number>();

  constructor(intervalMs: number, clock: Clock = systemClock) {
    this.#intervalMs = intervalMs;
    this.#clock = clock;
  }

  /** The number of objects whose last write is still remembered. */
  get size(): number {
    return this.#writtenAtMs.size;
  }

  /** How long to wait before writing the object with this key again, in ms. 0 if it may be written now. */
  waitMs(key: string): number {
    const writtenAtMs = this.#writtenAtMs.get(key);
    if (writtenAtMs === undefined) return 0;
    return Math.max(0, writtenAtMs + this.#intervalMs - this.#clock.monotonicMs());
  }

  /** Notes that an object is being written. */
  mark(key: string): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [old, writtenAtMs] of this.#writtenAtMs) {
      if (writtenAtMs + this.#intervalMs > nowMs) break;
      this.#writtenAtMs.delete(old);
    }
    this.#writtenAtMs.delete(key);
    this.#writtenAtMs.set(key, nowMs);
  }
}
