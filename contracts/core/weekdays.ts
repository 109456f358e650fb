/**
 * The days of the week. People may write `Sat` or `Saturday` in any field. Each field decodes to either the short or
 * the long name, whichever earlier agents and operators can read in that field.
 *
 * @module
 */
import { type Decoder, oneOf, refined } from "./codec.ts";
import { schemaOf, withSchema } from "./schema.ts";

/** Days of the week, indexed by their number in a cron expression. */
export const WEEKDAYS = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"] as const;
/** The short names of the days, indexed like `Date.getUTCDay()`. */
export const SHORT_WEEKDAYS = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"] as const;

const FORMS = [...SHORT_WEEKDAYS, ...WEEKDAYS];
const capitalized = oneOf(FORMS);
/**
 * Decodes a day's short or long name in upper or lower case, as cron does. The schemas offer only the usual spelling.
 */
const anyForm = withSchema(
  schemaOf(capitalized),
  (value: unknown, path: string) =>
    capitalized(
      FORMS.find((day) => typeof value === "string" && day.toLowerCase() === value.toLowerCase()) ?? value,
      path,
    ),
);

/** Decodes a day's short or long name, and returns that day as it is spelled in `names`. */
export function weekdayAs<Name extends string>(names: readonly Name[]): Decoder<Name> {
  return refined(anyForm, (day) => names.find((name) => name.startsWith(day.slice(0, 3))) as Name);
}

const LONG_NAME_REGEXP = new RegExp(`\\b(?:${WEEKDAYS.join("|")})\\b`, "gi");

/** Replaces the long names of days in a cron expression, because cron knows only the short names. */
export function withShortWeekdays(cron: string): string {
  return cron.replace(LONG_NAME_REGEXP, (day) => day.slice(0, 3));
}
