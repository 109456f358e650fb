/** `T` in which every member that may be `undefined` is optional instead. */
export type Defined<T> =
  & { [K in keyof T as undefined extends T[K] ? never : K]: T[K] }
  & { [K in keyof T as undefined extends T[K] ? K : never]?: Exclude<T[K], undefined> };

/**
 * Copies an object without its `undefined` members, in the same order. An optional member of a document is absent,
 * never `undefined`: canonical JSON and the type checker both tell the two apart.
 */
export function defined<const T extends object>(members: T): Defined<T> {
  const result: Record<string, unknown> = {};
  for (const name in members) if (members[name] !== undefined) result[name] = members[name];
  return result as Defined<T>;
}
