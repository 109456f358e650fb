/**
 * Counts the releases of Harmony Fleet. A version string cannot tell a program's age, because whoever builds an agent or
 * an updater chooses its version.
 *
 * @module
 */

/** The number of this release. It rises by one with each minor or major version, and patches share it. */
export const RELEASE_NUMBER = 6;
