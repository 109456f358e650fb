/**
 * Random lives of a whole fleet, judged by `referee.ts`. `HARMONY_MODEL_SEEDS` sets the number of seeds, and
 * `HARMONY_MODEL_FIRST_SEED` the first. A failure prints everything that happened.
 *
 * @module
 */
import { seededRandom } from "../../../testing/seeded_random.ts";
import { Story } from "./story.ts";

const FIRST = Number(Deno.env.get("HARMONY_MODEL_FIRST_SEED") ?? 0);
const SEEDS = Number(Deno.env.get("HARMONY_MODEL_SEEDS") ?? 4);

for (let seed = FIRST; seed < FIRST + SEEDS; seed++) {
  Deno.test(`bad changes stop and good ones finish, whatever else happens to the fleet (seed ${seed})`, async () => {
    await using story = new Story(seed);
    const [{ random }, { now }] = [Math, performance];
    // The operator's retries have jitter.
    Math.random = seededRandom(seed);
    // Long work yields to a real timer when its time slice is over, which would make the story depend on the machine's load.
    performance.now = () => 0;
    try {
      await story.tell();
    } catch (cause) {
      throw new Error(`At ${new Date(story.world.nowMs()).toISOString()}, after:\n${story.world.diary.join("\n")}`, {
        cause,
      });
    } finally {
      Math.random = random;
      performance.now = now;
    }
  });
}
