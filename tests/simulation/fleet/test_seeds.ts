/**
 * Tests of random lives of a whole fleet, as `story.ts` tells them. A failure prints everything that happened.
 * `run_seeds.ts` runs any other seeds.
 *
 * @module
 */
import { tellStory } from "./story.ts";

/** Declares a test for each seed. */
export function testSeeds(seeds: readonly number[]): void {
  for (const seed of seeds) {
    Deno.test(`bad changes stop and good ones finish, whatever else happens to the fleet (seed ${seed})`, async () => {
      const { diary, failure } = await tellStory(seed);
      if (failure !== undefined) throw new Error(diary.join("\n"), { cause: failure });
    });
  }
}
