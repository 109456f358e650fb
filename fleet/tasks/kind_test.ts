import { assertMatch, assertNotMatch } from "@std/assert";
import { taskRun } from "../../testing/samples/task_samples.ts";
import { INITIAL_STATUSES } from "../stores/kubernetes/objects.ts";
import { MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { KINDS } from "../kinds/registry.ts";
import { stepText } from "../display/suggestions.ts";

Deno.test("the advice for a canary that was left out fits that canary's reason", async () => {
  const { access } = await MemoryFleet.open();
  const status = { ...INITIAL_STATUSES.TaskRun, phase: "Failed", reason: "CanaryIncapable" } as const;
  const steps = async (ofCanary: string, ofOther: string) => {
    const leftOut = [{ id: "c1", isCanary: true, reason: ofCanary }, { id: "d1", isCanary: false, reason: ofOther }];
    const fleet = { ...access, task: async () => ({ plan: null, leftOut, found: new Map() }) };
    const { advice } = await KINDS.TaskRun.describe({ ...taskRun(), status }, access.nowMs(), fleet);
    return advice.flatMap(({ steps }) => steps.map(stepText)).join("\n");
  };
  const onHold = await steps("OnHold", "CannotUpgradeSystem");
  assertMatch(onHold, /fleetctl device unhold/);
  assertNotMatch(onHold, /lacks systemd or apt/);
  const incapable = await steps("CannotUpgradeSystem", "OnHold");
  assertMatch(incapable, /lacks systemd or apt/);
  assertNotMatch(incapable, /hold/);
});
