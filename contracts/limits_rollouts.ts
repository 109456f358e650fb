/**
 * Limits of a release's rollout: canaries, the brake and `maxInFlight`.
 *
 * @module
 */

/** Longest soak, in s: a day covers every daily job of a device. */
export const SOAK_MAX_S = 86_400;
/** Default soak, in heartbeats after the upgrade: one could have been sent at the very start. */
export const SOAK_DEFAULT_HEARTBEATS = 2;
/** How long a canary may defer its upgrade before the release is held, in ms. A busy updater is usually free by then. */
export const CANARY_DEFERRAL_MAX_MS = 600_000;
/** Most canaries of one rollout: 1% of the largest fleet. Further ones upgrade with the other devices. */
export const ROLLOUT_CANARIES_MAX = 1_000;
/** Largest `maxInFlight`, in devices. Their ids must fit in one rollout record. */
export const IN_FLIGHT_MAX = 4_000;
/** Release identities whose results the brake counts. Each renewal of a signed URL adds one. */
export const ROLLOUT_IDENTITIES_MAX = 256;
/** Maximum size of a rollout record, in bytes: enough for all three lists with the longest ids. */
export const ROLLOUT_MAX_BYTES = 512_000;
/** Bytes per device in the bucket of rollout records: enough for a release of its own. */
export const ROLLOUT_DEVICE_BYTES = 1_024;
/** Shortest time between two steps of a rollout, in ms. It bounds the brake's delay, and the cost of a busy fleet. */
export const ROLLOUT_STEP_MS = 100;
/** Fewest failed devices that apply the brake: one or two may simply be broken. */
export const BRAKE_FAILURES_MIN = 3;
/** The brake applies when more than one in this many finished attempts has failed. */
export const BRAKE_ONE_IN = 10;
