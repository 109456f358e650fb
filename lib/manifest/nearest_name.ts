/**
 * Suggestions for mistyped names.
 *
 * @module
 */

/**
 * The closest known name, or undefined when none is close.
 *
 * @example
 * ```ts
 * import { nearestName } from "./nearest_name.ts";
 * import { assertEquals } from "@std/assert";
 *
 * assertEquals(nearestName("maxbyte", ["url", "maxBytes"]), "maxBytes");
 * ```
 */
export function nearestName(name: string, known: readonly string[]): string | undefined {
  const wanted = normalizeName(name);
  let nearest: string | undefined;
  // Allow at most a third of the letters to be wrong. With more, the suggestion would be a different word.
  let best = Math.max(1, Math.floor(wanted.length / 3)) + 1;
  for (const candidate of known) {
    const distance = editDistance(wanted, normalizeName(candidate));
    if (distance < best) [nearest, best] = [candidate, distance];
  }
  return nearest;
}

/** Lowercases a name and drops its hyphens and underscores, so that other naming styles match. */
function normalizeName(name: string): string {
  return name.slice(0, 64).toLowerCase().replaceAll(/[-_]/g, "");
}

/**
 * Returns the edit distance of two names (optimal string alignment). Each insertion, deletion, replacement or swap of
 * neighbours costs one.
 */
function editDistance(left: string, right: string): number {
  let before: number[] = [];
  let previous = Array.from({ length: right.length + 1 }, (_, index) => index);
  for (let row = 1; row <= left.length; row++) {
    const current = [row];
    for (let column = 1; column <= right.length; column++) {
      const same = left[row - 1] === right[column - 1];
      let cost = Math.min(
        (previous[column] ?? 0) + 1,
        (current[column - 1] ?? 0) + 1,
        (previous[column - 1] ?? 0) + (same ? 0 : 1),
      );
      if (row > 1 && column > 1 && left[row - 1] === right[column - 2] && left[row - 2] === right[column - 1]) {
        cost = Math.min(cost, (before[column - 2] ?? 0) + 1);
      }
      current.push(cost);
    }
    [before, previous] = [previous, current];
  }
  return previous[right.length] ?? left.length;
}
