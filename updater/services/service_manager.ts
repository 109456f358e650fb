import {
  SERVICE_START_TIMEOUT_MS,
  SERVICE_STOP_TIMEOUT_MS,
  UPDATER_START_BOUND_MS,
  UPDATER_STOP_BOUND_MS,
} from "../../contracts/limits.ts";
import { loweredBound } from "../../lib/config/bounds.ts";

/** Delay before a service is restarted (RestartSec), in ms. */
export const SERVICE_RESTART_DELAY_MS = 3_000;

/** Configured timeouts of the agent's service. They can only lower the limits. */
export interface ServiceBounds {
  readonly startTimeoutMs?: number;
  readonly stopTimeoutMs?: number;
}

/** The service's timeouts, and the updater's bounds, which add a margin so that the service always times out first. */
export interface ServiceTimes extends Required<ServiceBounds> {
  readonly startBoundMs: number;
  readonly stopBoundMs: number;
}

export function serviceTimes(bounds: ServiceBounds = {}): ServiceTimes {
  const startTimeoutMs = loweredBound(SERVICE_START_TIMEOUT_MS, bounds.startTimeoutMs);
  const stopTimeoutMs = loweredBound(SERVICE_STOP_TIMEOUT_MS, bounds.stopTimeoutMs);
  return {
    startTimeoutMs,
    stopTimeoutMs,
    startBoundMs: startTimeoutMs + (UPDATER_START_BOUND_MS - SERVICE_START_TIMEOUT_MS),
    stopBoundMs: stopTimeoutMs + (UPDATER_STOP_BOUND_MS - SERVICE_STOP_TIMEOUT_MS),
  };
}
