/**
 * Implements the Compose tags `!reset` and `!override`. Both discard a key's earlier or inherited value. `!override`
 * also supplies a new value.
 *
 * This module always applies the tags. Compose itself ignores them in three cases:
 * - on a variable that an earlier file defines in list form
 * - on a whole service that the same file imports with `include`
 * - on a key that a YAML merge (`<<`) also sets
 *
 * @module
 */
import { isMapping, type Layer } from "./field.ts";

const RESET = "!reset";
export const TAGS = [RESET, "!override"];

/** What a Compose file's `!reset` and `!override` tags discard: a whole value (`all`), or parts of it, by key. */
export type Resets = "all" | ReadonlyMap<string, Resets>;

/** Separates a parsed value from its tags. A value tagged `!reset` is left out of its list or mapping. */
export function extractResets(written: unknown): { value: unknown; resets?: Resets } {
  if (Array.isArray(written)) {
    return { value: written.map((item) => extractResets(item).value).filter((item) => item !== undefined) };
  }
  if (!isMapping(written)) return { value: written };
  const [first = "", ...others] = Object.keys(written);
  if (others.length === 0 && TAGS.includes(first)) {
    return { value: first === RESET ? undefined : extractResets(written[first]).value, resets: "all" };
  }
  const members: [string, unknown][] = [];
  const resets = new Map<string, Resets>();
  for (const [key, member] of Object.entries(written)) {
    const inner = extractResets(member);
    if (inner.value !== undefined) members.push([key, inner.value]);
    if (inner.resets !== undefined) resets.set(key, inner.resets);
  }
  return { value: Object.fromEntries(members), ...resets.size > 0 && { resets } };
}

export function resetsOfService(resets: Resets | undefined, name: string): Resets | undefined {
  const below = (outer: Resets | undefined, key: string) => outer === "all" ? outer : outer?.get(key);
  return below(below(resets, "services"), name);
}

/**
 * Removes the keys tagged `!reset` or `!override` from earlier definitions of a value. It returns copies, because other
 * services may extend the originals.
 */
export function applyResets(layers: readonly Layer[], resets: Resets | undefined): Layer[] {
  if (resets === "all") return [];
  return layers.map((layer) => {
    layer.file.budget.spend({});
    return resets === undefined ? layer : { ...layer, value: removeResetKeys(layer.value, resets, layer) };
  });
}

function removeResetKeys(value: unknown, resets: ReadonlyMap<string, Resets>, layer: Layer): unknown {
  if (typeof value !== "object" || value === null) return value;
  const { budget } = layer.file;
  budget.spend({ uses: Object.keys(value).length });
  if (Array.isArray(value)) {
    // Compose allows a mapping to be written as a list of `NAME=VALUE`. Replace reset items with null instead of
    // removing them, because error messages look up an item's line number by its index.
    const isReset = (item: string) => resets.get(budget.spendOnText(item).split("=", 1).join()) === "all";
    return value.map((item) => typeof item === "string" && isReset(item) ? null : item);
  }
  const members = Object.entries(value).flatMap(([key, member]) => {
    const inner = resets.get(key);
    if (inner === "all") return [];
    return [[key, inner === undefined ? member : removeResetKeys(member, inner, layer)]];
  });
  return Object.fromEntries(members);
}
