/**
 * Compares two JSON values, ignoring member order and `undefined` members. It runs on every reconcile, so it does not
 * serialize them.
 */
export function sameJson(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  if (Array.isArray(a) || Array.isArray(b)) {
    if (!Array.isArray(a) || !Array.isArray(b) || a.length !== b.length) return false;
    return a.every((item, index) => sameJson(item, b[index]));
  }
  const left = a as Record<string, unknown>;
  const right = b as Record<string, unknown>;
  // Count the members of both objects. If `right` has all of `left`'s members and equally many, it has no extra ones.
  let unmatched = 0;
  for (const name in left) {
    const value = left[name];
    if (value === undefined) continue;
    if (!Object.hasOwn(right, name) || !sameJson(value, right[name])) return false;
    unmatched--;
  }
  for (const name in right) if (right[name] !== undefined) unmatched++;
  return unmatched === 0;
}
