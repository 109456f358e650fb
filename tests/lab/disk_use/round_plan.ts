/**
 * What goes wrong in which round of the scenario `disk-use`.
 *
 * @module
 */
import { seededRandom } from "../../../testing/seeded_random.ts";

/** Every ten rounds have these, in an order that the seed decides. */
const MISHAPS = [
  "cut in the release",
  "cut in the pull",
  "cut in a pull that is undone",
  "undone pull",
  "undone pull",
  "image too large",
  "none",
  "none",
  "none",
  "none",
] as const;

export interface Round {
  readonly mishap: (typeof MISHAPS)[number];
  /** How late the mishap comes, from 0 to 1. */
  readonly moment: number;
  /** Whether the space in use is measured afterwards. */
  readonly isMeasured: boolean;
}

/**
 * Measures after a fifth of the rounds, and after the last. Those two have no mishap, because an image that is too large
 * makes the agent remove its spare images, and the next change brings their number back.
 */
export function drawRounds(seed: number, count: number): Round[] {
  const random = seededRandom(seed);
  const left: Round["mishap"][] = [];
  return Array.from({ length: count }, (_, index) => {
    if (left.length === 0) left.push(...MISHAPS);
    const isMeasured = [Math.ceil(count / 5), count].includes(index + 1);
    const [mishap = "none"] = isMeasured ? [] : left.splice(Math.floor(random() * left.length), 1);
    return { mishap, moment: random(), isMeasured };
  });
}
