/**
 * Random lives of a whole fleet, as `story.ts` tells them. A failure prints everything that happened. `run_seeds.ts` runs
 * any other seeds.
 *
 * @module
 */
import { tellStory } from "./story.ts";

/** Between them they tell every episode. */
const FIRST_SEEDS = [...Array(41).keys(), 41, 43, 44, 57, 60, 61, 71, 76, 83, 93, 94, 97];
/** Each of these has shown a wrong rule. */
const TELLING_SEEDS = [136, 179, 204, 247, 410, 50118, 60023, 60114, 70111, 80033, 80177, 90057];

for (const seed of [...FIRST_SEEDS, ...TELLING_SEEDS]) {
  Deno.test(`bad changes stop and good ones finish, whatever else happens to the fleet (seed ${seed})`, async () => {
    const { diary, failure } = await tellStory(seed);
    if (failure !== undefined) throw new Error(diary.join("\n"), { cause: failure });
  });
}
