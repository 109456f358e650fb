/**
 * Remembers what a function has derived from an immutable object, for as long as that object lives.
 *
 * @module
 */

export function memoize<K extends WeakKey, V extends NonNullable<unknown>>(derive: (key: K) => V): (key: K) => V {
  const known = new WeakMap<K, V>();
  return (key) => {
    const remembered = known.get(key);
    if (remembered !== undefined) return remembered;
    const value = derive(key);
    known.set(key, value);
    return value;
  };
}
