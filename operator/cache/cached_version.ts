/**
 * Keeps a late response of the store from replacing a newer resource in a cache.
 *
 * A response and the watch can overtake each other, and a `resourceVersion` does not tell which copy is newer. The watch
 * reports each edit or deletion only once, so the cache would not recover from such a replacement.
 *
 * @module
 */
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { ResourceOf } from "../../fleet/ports/resource_store.ts";

/** The version of a resource that was cached when a request to the store began. */
export class CachedVersion {
  readonly #cached: () => ResourceOf[ResourceKind] | null | undefined;
  readonly #version: string | undefined;

  /** @param cached Looks the resource up in its cache */
  constructor(cached: () => ResourceOf[ResourceKind] | null | undefined) {
    this.#cached = cached;
    this.#version = cached()?.metadata.resourceVersion;
  }

  /**
   * Whether the cache still holds that version, so that the response may replace it. Otherwise the response is not
   * needed: the watch has reported the same write, or will. A resource that was missing, and has since come and gone,
   * counts as unchanged.
   */
  get isUnchanged(): boolean {
    return this.#cached()?.metadata.resourceVersion === this.#version;
  }
}
