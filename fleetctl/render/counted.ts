/**
 * Numbers of things, in words.
 *
 * @module
 */

/**
 * `1 device`, `2 devices`.
 *
 * @param number How many
 * @param noun What, in the singular
 */
export function counted(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? "" : "s"}`;
}
