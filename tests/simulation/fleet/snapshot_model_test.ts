import { tellOnlySnapshot, tellStory, variantOf } from "./story.ts";

// Each of these fails if the devices follow the old server, or if the resume leaves the old desired state in place.
for (const seed of [1, 2, 6]) {
  Deno.test(`no device goes back with a server that goes back to a snapshot (seed ${seed})`, async () => {
    const { diary, failure } = await tellStory(seed, tellOnlySnapshot, variantOf(seed));
    if (failure !== undefined) throw new Error(diary.join("\n"), { cause: failure });
  });
}
