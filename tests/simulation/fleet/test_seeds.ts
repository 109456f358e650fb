/**
 * Tests of random lives of a whole fleet, as `story.ts` tells them. A failure prints everything that happened.
 * `run_seeds.ts` runs any other seeds.
 *
 * @module
 */
import { tellStory, variantOf } from "./story.ts";

/** Declares a test for each seed. A `plain` one gets no stack, spare devices or snapshot. */
export function testSeeds(seeds: readonly number[], { plain = false } = {}): void {
  for (const seed of seeds) {
    const which = plain ? `plain seed ${seed}` : `seed ${seed}`;
    Deno.test(`bad changes stop and good ones finish, whatever else happens to the fleet (${which})`, async () => {
      const { diary, failure } = await tellStory(seed, undefined, plain ? {} : variantOf(seed));
      if (failure !== undefined) throw new Error(diary.join("\n"), { cause: failure });
    });
  }
}
