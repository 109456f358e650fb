/**
 * Random lives of a whole fleet, as `story.ts` tells them. A failure prints everything that happened. `run_seeds.ts` runs
 * any other seeds.
 *
 * @module
 */
import { tellStory } from "./story.ts";

/** The first few, and stories that have each shown a wrong rule. */
const SEEDS = [
  ...Array(12).keys(),
  361,
  479,
  510,
  596,
  634,
  636,
  2077,
  2171,
  3030,
  3084,
  3156,
  3240,
  3242,
  3576,
  4336,
  4838,
  5330,
  6167,
  6215,
  6736,
  7051,
  7398,
  7414,
  7670,
  7807,
  8038,
  9234,
  9299,
  10121,
  10198,
  10623,
  11563,
  12161,
  13616,
  14338,
  15101,
  17010,
  17692,
  18008,
  18063,
  18269,
  19522,
  20726,
  22084,
  22218,
  22591,
  23539,
  23871,
  23948,
  25353,
  25905,
  26124,
  27546,
  29232,
  30426,
  30600,
  31671,
  34165,
  35446,
  35865,
  35954,
  37520,
  37986,
];

for (const seed of SEEDS) {
  Deno.test(`bad changes stop and good ones finish, whatever else happens to the fleet (seed ${seed})`, async () => {
    const { diary, failure } = await tellStory(seed);
    if (failure !== undefined) throw new Error(diary.join("\n"), { cause: failure });
  });
}
