import type { OrderGuard } from "../../agent/reporting/rewind_guard.ts";

/** A guard that lets a loop of the agent follow any server. */
export const NO_GUARD: OrderGuard = {
  acceptedEntries: [],
  admit: () => Promise.resolve({ accept: () => Promise.resolve() }),
};
