import { assertEquals } from "@std/assert";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import { entryContent, workloadEntry } from "../../fleet/deployments/entries.ts";
import { deployment, workloadOfSize } from "../../testing/samples/operator_samples.ts";
import { DeploymentCache } from "./deployment_cache.ts";
import { isEssentialEntry } from "./essential_entries.ts";

const WEB = deployment({ name: "web" });
const entryOf = (sizeKiB: number) => workloadEntry(WEB, { podmanV0: workloadOfSize(sizeKiB, 1) }, 1);
const STABLE = [{ digest: workloadVersion(workloadOfSize(50, 1)) }];

function cacheWith(uid: string, name: string): DeploymentCache {
  const cache = new DeploymentCache();
  cache.putEntry("d1", uid, { name, content: entryContent(entryOf(10)), revision: 1, receivedAtMs: 0 });
  return cache;
}

Deno.test("an entry that replaces another is essential if it is stable, or at most 1 KiB larger", () => {
  const cache = cacheWith(WEB.metadata.uid, "web");
  const verdicts = [9, 11, 12, 50].map((sizeKiB) => isEssentialEntry(cache, "d1", entryOf(sizeKiB), STABLE));
  assertEquals(verdicts, [true, true, false, true]);
});

Deno.test("a new entry is essential only if the device has a deployment of that name already", () => {
  const earlierUid = "00000000-0000-4000-8000-000000000001";
  const verdicts = ["web", "other"].map((name) =>
    isEssentialEntry(cacheWith(earlierUid, name), "d1", entryOf(50), STABLE)
  );
  assertEquals(verdicts, [true, false]);
});
