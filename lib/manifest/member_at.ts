/**
 * Finds a value in a document by the dotted path that a problem names.
 *
 * @module
 */

/** Sets the value at a dotted path, if the path exists. */
export function replaceAt(value: unknown, base: string, path: string, replacement: unknown): void {
  const found = memberAt(value, base, path);
  if (found !== undefined) found.parent[found.key] = replacement;
}

interface Member {
  readonly parent: Record<string, unknown>;
  readonly key: string;
}

/** Finds the object and key that a dotted path leads to. Keys may contain dots, so the longest matching key wins. */
export function memberAt(value: unknown, base: string, path: string): Member | undefined {
  if (!path.startsWith(base)) return undefined;
  let rest = path.slice(base.length).replace(/^\./, "");
  let found: Member | undefined;
  let node = value;
  while (rest !== "") {
    if (typeof node !== "object" || node === null) return undefined;
    const parent = node as Record<string, unknown>;
    const index = /^\[(\d+)\]/.exec(rest);
    const key = index?.[1] ?? longestKey(parent, rest);
    if (key === undefined || !Object.hasOwn(parent, key)) return undefined;
    found = { parent, key };
    node = parent[key];
    rest = rest.slice(index?.[0].length ?? key.length).replace(/^\./, "");
  }
  return found;
}

function longestKey(parent: Record<string, unknown>, path: string): string | undefined {
  if (Object.hasOwn(parent, path)) return path;
  for (let end = path.length - 1; end > 0; end--) {
    if ((path[end] === "." || path[end] === "[") && Object.hasOwn(parent, path.slice(0, end))) {
      return path.slice(0, end);
    }
  }
  return undefined;
}
