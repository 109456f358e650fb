/**
 * What a device reports about the trial of its system upgrades.
 *
 * @module
 */
import { type Decoder, integer, list, object, oneOfOr, optional, text } from "../core/codec.ts";
import { reason, shortText } from "../core/formats.ts";
import { PACKAGES_NAMED_MAX } from "../core/limits.ts";
import { described } from "../core/schema.ts";

/** Every reason why a system upgrade can run without its trial. The decoder also accepts those of later versions. */
export const TRIAL_OBSTACLES = [
  "RaspberryPi",
  "KernelOutsideBoot",
  "UsrNotSwappable",
  "TooLittleSpace",
  "ReleaseChange",
  "KernelRemoved",
  "BootPartitionChanged",
  "ConnectsLate",
  "GuardFailed",
] as const;
export type TrialObstacleReason = (typeof TRIAL_OBSTACLES)[number];

/** How the next trial differs on a device that connects late after a boot. */
const LATE_TRIALS = ["long", "skipped"] as const;
export type LateTrial = (typeof LATE_TRIALS)[number];

/** Maximum length of a failed check or of an obstacle's detail, in characters. */
export const TRIAL_TEXT_MAX_CHARS = 256;

const trialText = text({ what: "one line", maxChars: TRIAL_TEXT_MAX_CHARS });

export const trialObstacle: Decoder<TrialObstacle> = object({
  reason: described("The kind of obstacle, such as TooLittleSpace.", reason),
  detail: described("What the device found.", trialText),
});
export type TrialObstacle = NonNullable<UpgradeTrial["obstacle"]>;

export const undonePackages: Decoder<UndonePackages> = object({
  verdict: described(
    "With rejected, the device holds the versions back. With undecided, its next trial tries them again.",
    oneOfOr(["rejected", "undecided"], "undecided"),
  ),
  cause: described("The check that the upgrade failed.", trialText),
  count: described("How many versions there are.", integer(0)),
  packages: described("The first few versions, each as NAME=VERSION.", list(shortText, PACKAGES_NAMED_MAX)),
});
export type UndonePackages = NonNullable<UpgradeTrial["undone"]>;

export const upgradeTrial: Decoder<UpgradeTrial> = object({
  obstacle: described("Why the last system upgrade ran without a trial.", optional(trialObstacle)),
  undone: described("The package versions that the device has undone, and still lacks.", optional(undonePackages)),
  nextTrial: described(
    "Set if the device connects late. With long, its next trial lasts an hour. With skipped, its next upgrade has none.",
    optional(oneOfOr(LATE_TRIALS, "long")),
  ),
});
/**
 * The report of a device whose upgrade trial is turned on. It is empty if all is well.
 *
 * @internal
 */
export type UpgradeTrial = {
  /** Why the last system upgrade ran without a trial. */
  readonly obstacle?: {
    /** The kind of obstacle, such as `TooLittleSpace`. */
    readonly reason: string;
    /** What the device found. */
    readonly detail: string;
  };
  /** The package versions that the device has undone, and still lacks. */
  readonly undone?: {
    /** With `rejected`, the device holds the versions back. With `undecided`, its next trial tries them again. */
    readonly verdict: "rejected" | "undecided";
    /** The check that the upgrade failed. */
    readonly cause: string;
    /** How many versions there are. */
    readonly count: number;
    /** The first few versions, each as `NAME=VERSION`. */
    readonly packages: string[];
  };
  /** Set if the device connects late. With `long`, its next trial lasts an hour. With `skipped`, its next upgrade has none. */
  readonly nextTrial?: "long" | "skipped";
};
