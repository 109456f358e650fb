/**
 * The `--reason` and `--until` options that `fleetctl device hold` and `fleet-updater hold` share.
 *
 * @module
 */
import { accepts, decodeError } from "../contracts/core/codec.ts";
import { type DeviceHold, reasonText } from "../contracts/devices/device.ts";
import { instant } from "../contracts/core/formats.ts";

/** Length of a hold without `--until`, in ms: a day covers a site visit, and a forgotten hold costs little. */
const DEVICE_HOLD_DEFAULT_MS = 24 * 3_600_000;
/** Longest hold that a command sets, in s: 90 days cover a seasonal freeze, and catch a mistyped year. */
export const DEVICE_HOLD_MAX_S = 90 * 86_400;

const DAY_MS = 86_400_000;
const UNITS_MS: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000, d: DAY_MS };
const TIME = /^(\d{4}-\d\d-\d\d)(?:T(\d\d:\d\d)(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d))?$/;

export interface DeviceHoldOptions {
  readonly reason: string;
  readonly until?: string | undefined;
}

/**
 * Builds a device hold from the command line's options.
 *
 * @throws {FleetError} `E_DECODE` naming the option
 */
export function parseDeviceHold({ reason, until }: DeviceHoldOptions, nowMs: number): DeviceHold {
  const untilMs = until === undefined ? nowMs + DEVICE_HOLD_DEFAULT_MS : parseUntil(until, nowMs);
  if (Number.isNaN(untilMs)) {
    throw decodeError(
      "--until",
      "must be a duration (4h, 3d), a UTC date (2027-01-31) or a time with its zone (2027-01-31T18:00Z)",
    );
  }
  if (untilMs <= nowMs) {
    throw decodeError("--until", `must be in the future; it is now ${new Date(nowMs).toISOString()}`);
  }
  if (untilMs > nowMs + DEVICE_HOLD_MAX_S * 1_000) {
    throw decodeError("--until", `must be within ${DEVICE_HOLD_MAX_S * 1_000 / DAY_MS} days`);
  }
  return { reason: reasonText(reason.trim(), "--reason"), until: new Date(untilMs).toISOString() };
}

/**
 * Parses `--until` as a duration, a date or a time, to ms since the epoch. Returns NaN for invalid text, including a
 * number without a unit or a time without a zone, either of which would be a guess.
 */
function parseUntil(text: string, nowMs: number): number {
  const [, digits, unit = ""] = /^(\d+)([smhd])$/.exec(text) ?? [];
  if (digits !== undefined) return nowMs + Number(digits) * (UNITS_MS[unit] ?? NaN);
  const [, date, time = "00:00"] = TIME.exec(text) ?? [];
  // The runtime would roll 30 February over into March.
  return accepts(instant, `${date}T${time}:00.000Z`) ? Date.parse(text) : NaN;
}
