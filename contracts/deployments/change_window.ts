/**
 * Change windows: the hours in which a device may start a change of a deployment.
 *
 * @module
 */
import { decodeError, integer, list, object, optional, refined, text } from "../core/codec.ts";
import { detail, deviceId, instant, shortText } from "../core/formats.ts";
import { timeZoneName } from "../devices/inventory.ts";
import { described, withRules } from "../core/schema.ts";
import { SHORT_WEEKDAYS, weekdayAs } from "../core/weekdays.ts";

/** How many time zones `status.window` lists, and how many devices it names for each problem. */
export const WINDOW_LISTED_MAX = 5;

const TIME = "a time of day such as 02:30";
const start = text({ what: TIME, maxChars: 16, pattern: /^([01][0-9]|2[0-3]):[0-5][0-9]$/ });
const end = text({ what: TIME, maxChars: 16, pattern: /^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$/ });

const windowFields = object({
  days: described(
    "The days on which the window opens. By default every day.",
    optional(list(weekdayAs(SHORT_WEEKDAYS), 7, 1)),
  ),
  start: described("When it opens, such as 02:00.", start),
  end: described("When it closes, at the latest 24:00. A time before the start is on the next day.", end),
  timeZone: described("An IANA name such as Europe/Berlin. By default each device's own.", optional(timeZoneName)),
});

/** Decodes `spec.window`. */
export const changeWindow = withRules(
  refined(windowFields, (window, path) => {
    if (window.start !== window.end) return window;
    throw decodeError(`${path}.end`, "must differ from start; a whole day is 00:00 to 24:00");
  }),
  { rule: "self.start != self.end", message: "end must differ from start" },
);
export type ChangeWindow = ReturnType<typeof changeWindow>;

const namedDevices = object({
  devices: described("The number of these devices.", integer(1)),
  names: described("The names of the first few devices.", list(deviceId, WINDOW_LISTED_MAX)),
});
export type NamedDevices = ReturnType<typeof namedDevices>;

/** Decodes `status.window`. */
export const windowStatus = object({
  waiting: described("Targets that may apply the change only in their window.", integer(1)),
  downloaded: described("Waiting targets that have downloaded the images.", integer(0)),
  openings: described(
    "The present or next window of the first few time zones, soonest first.",
    list(
      object({
        timeZone: described("The time zone.", shortText),
        devices: described("The number of waiting devices in this time zone.", integer(1)),
        opensAt: described("When the window opens.", instant),
        closesAt: described("When the window closes.", instant),
      }),
      WINDOW_LISTED_MAX,
    ),
  ),
  absent: described("Waiting devices that were offline throughout their last window.", optional(namedDevices)),
  noTimeZone: described("Waiting devices whose time zone is unknown. They never change.", optional(namedDevices)),
  downloadFailed: described("Waiting devices that could not download an image.", optional(namedDevices)),
  downloadError: described("The error of the first device in downloadFailed.", optional(detail)),
});
export type WindowStatus = ReturnType<typeof windowStatus>;
