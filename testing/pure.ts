/**
 * Tests of decisions.
 *
 * @module
 */

/** Registers a test without any permission, so that it fails if the code under test has an effect. */
export function pure(name: string, fn: () => void): void {
  Deno.test({ name, permissions: "none", fn });
}
