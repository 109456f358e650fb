/**
 * The sizes of waves, which bound the lists of a rollout. They may be tuned, so `mod.ts` does not export them.
 *
 * @module
 */

/** How many devices of one architecture get a change before it has succeeded on any of them. */
export const FIRST_WAVE_SIZE = 10;
/** Largest wave whose devices a rollout record lists. The wave after it has no limit. */
export const WAVE_SIZE_MAX = 1_000;
/**
 * Maximum number of crashed devices that a rollout record lists. A sample of this size estimates a share of the fleet
 * to within about 6%.
 */
export const CRASHES_MAX = 250;
/**
 * Maximum number of cohorts in one rollout. A cohort is the devices of one architecture and, for a release, one build
 * type. The limit leaves room for more of those.
 */
export const COHORTS_MAX = 16;
/** Maximum number of earlier agent binaries that a device's status lists as having run successfully. */
export const GOOD_BINARIES_MAX = 4;
