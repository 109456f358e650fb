/**
 * Turns an error into what the holder of an access rule is told.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";

const STATUSES = {
  E_USAGE: 400,
  E_FORBIDDEN: 403,
  E_NOT_FOUND: 404,
  E_HELP_DESK_OFF: 409,
  E_LOGS: 409,
  E_LOGS_OFF: 409,
  E_NO_USAGE: 409,
  E_STATE: 409,
  E_RATE_LIMIT: 429,
  // What a request says is checked beforehand, so this is a device's unreadable answer.
  E_DECODE: 502,
  E_DEVICE_OFFLINE: 502,
  E_RESTART: 502,
} as const;

export interface Failure {
  readonly status: (typeof STATUSES)[keyof typeof STATUSES] | 500 | 503;
  readonly code: string;
  readonly message: string;
}

/** Any other code of ours is a fault of NATS or the store. A bug's text is withheld, since it could quote anything. */
export function failureOf(error: unknown): Failure {
  if (!isFleetError(error)) {
    return { status: 500, code: "E_INTERNAL", message: "The dashboard has failed; its log says why" };
  }
  const { code, message } = error;
  return { status: Object.hasOwn(STATUSES, code) ? STATUSES[code as keyof typeof STATUSES] : 503, code, message };
}
