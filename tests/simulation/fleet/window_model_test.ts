/**
 * Random lives of a fleet with a change window, as `window_story.ts` tells them.
 *
 * @module
 */
import { tellStory } from "./story.ts";
import { tellWindowStory } from "./window_story.ts";

/** One for each plot. */
const SEEDS = [0, 1, 2, 4, 6, 7, 8, 9, 14, 18, 20, 30];

for (const seed of SEEDS) {
  Deno.test(`devices change only in their window, across time zones and daylight saving (seed ${seed})`, async () => {
    const { diary, failure } = await tellStory(seed, tellWindowStory);
    if (failure !== undefined) throw new Error(diary.join("\n"), { cause: failure });
  });
}
