/**
 * The order of Debian package versions, as deb-version(7) defines it.
 *
 * @module
 */

/** Compares two versions of the form `[EPOCH:]UPSTREAM[-REVISION]`. The result is negative if the first is older. */
export function compareDebianVersions(one: string, other: string): number {
  return compareLists(partsOf(one), partsOf(other), comparePart);
}

/** Splits a version into its epoch, upstream version and revision. A missing part is empty, which compares as 0. */
function partsOf(version: string): string[] {
  const [, epoch = "", upstream = "", revision = ""] = /^(?:(\d+):)?(.*?)(?:-([^-]*))?$/s.exec(version) ?? [];
  return [epoch, upstream, revision];
}

/**
 * Compares one part of two versions, split into alternating groups of non-digits and digits. The first group has no
 * digits, and may be empty.
 */
function comparePart(one: string, other: string): number {
  return compareLists(one.split(/(\d+)/), other.split(/(\d+)/), (left, right, index) => {
    if (index % 2 === 1) return Number(BigInt(left) - BigInt(right));
    return compareLists([...left], [...right], (a, b) => rankOf(a) - rankOf(b));
  });
}

/**
 * Returns a character's sort rank. A tilde sorts first, then the end of the text, then letters, then everything else.
 */
function rankOf(character: string): number {
  if (character === "~") return -1;
  if (character === "") return 0;
  return character.charCodeAt(0) + (/[A-Za-z]/.test(character) ? 0 : 256);
}

/** Compares two lists by the first items that differ. The shorter list is padded with empty strings. */
function compareLists(
  one: readonly string[],
  other: readonly string[],
  compare: (left: string, right: string, index: number) => number,
): number {
  for (let index = 0; index < Math.max(one.length, other.length); index++) {
    const order = compare(one[index] ?? "", other[index] ?? "", index);
    if (order !== 0) return order;
  }
  return 0;
}
