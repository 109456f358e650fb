import { type FleetError, isFleetError } from "../../contracts/core/errors.ts";

/** Whether a write to either store got no reply, and so may or may not have happened. */
export function isUnknownOutcome(error: unknown): error is FleetError {
  return isFleetError(error, "E_BUS_UNKNOWN_OUTCOME") || isFleetError(error, "E_STORE_UNKNOWN_OUTCOME");
}
