/**
 * The tags `!reset` and `!override`. Both remove what weaker layers say about a key, and `!reset` has no value of its own.
 *
 * Here they always take effect. Compose overlooks them in three places: on a variable that an earlier file has in a list,
 * on a whole service that the same file includes, and on a key that `<<` supplies too.
 *
 * @module
 */
import { isMapping, type Layer } from "./field.ts";

const RESET = "!reset";
export const TAGS = [RESET, "!override"];

/** What a document removes: all of a value, or something below some of its keys. */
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

/** Returns copies of the layers without the reset keys. The originals stay, since other services may inherit them. */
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
    // A list of `NAME=VALUE` stands for a mapping. A reset item becomes null, so that the other items keep the indexes
    // by which their lines are found.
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
