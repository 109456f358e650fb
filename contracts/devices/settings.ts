/**
 * What a device reports about the fleet's settings package.
 *
 * @module
 */
import { type Decoder, flag, object, oneOfOr, optional, text } from "../core/codec.ts";
import { shortText } from "../core/formats.ts";
import { described } from "../core/schema.ts";

/** The package in which a team publishes its own settings (docs/guides/settings.md). */
export const SETTINGS_PACKAGE = "harmony-fleet-settings";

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
  held: described("True if apt-mark holds the package, which exempts the device from the settings.", optional(flag)),
  superseded: described(
    "True if the last task of a held device found that the repository no longer offers the version.",
    optional(flag),
  ),
});
/** A version of the settings that failed its trial, so that the device runs its earlier settings. */
export type UndoneSettings = {
  /** The version of the settings package. */
  readonly version: string;
  /** With `rejected`, the device never tries the version again. With `undecided`, its next task does. */
  readonly verdict: "rejected" | "undecided";
  /** The check that the version failed. */
  readonly cause: string;
  /** True if `apt-mark` holds the package, which exempts the device from the settings. */
  readonly held?: boolean;
  /** True if the last task of a held device found that the repository no longer offers the version. */
  readonly superseded?: boolean;
};
