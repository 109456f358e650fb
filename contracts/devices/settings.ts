/**
 * What a device reports about the fleet's settings package.
 *
 * @module
 */
import { type Decoder, object, oneOfOr, text } from "../core/codec.ts";
import { shortText } from "../core/formats.ts";
import { described } from "../core/schema.ts";

/** Maximum length of a cause or a problem of the settings, in characters. */
export const SETTINGS_TEXT_MAX_CHARS = 256;

export const settingsText: Decoder<string> = text({ what: "one line", maxChars: SETTINGS_TEXT_MAX_CHARS });

export const undoneSettings: Decoder<UndoneSettings> = object({
  version: described("The version of the settings package.", shortText),
  verdict: described(
    "With rejected, the device never tries the version again. With undecided, its next task does.",
    oneOfOr(["rejected", "undecided"], "undecided"),
  ),
  cause: described("The check that the version failed.", settingsText),
});
/** A version of the settings that failed its trial, so that the device runs its earlier settings. */
export type UndoneSettings = {
  /** The version of the settings package. */
  readonly version: string;
  /** With `rejected`, the device never tries the version again. With `undecided`, its next task does. */
  readonly verdict: "rejected" | "undecided";
  /** The check that the version failed. */
  readonly cause: string;
};
