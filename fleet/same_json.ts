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
  for (const name of Object.keys(left)) {
    if (!sameJson(left[name], Object.hasOwn(right, name) ? right[name] : undefined)) return false;
  }
  return Object.keys(right).every((name) => Object.hasOwn(left, name) || right[name] === undefined);
}
