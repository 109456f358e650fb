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

Deno.test("the advice for a task without targets fits the reasons why devices were left out", async () => {
  const { access } = await MemoryFleet.open();
  const status = { ...INITIAL_STATUSES.TaskRun, phase: "Failed", reason: "NoTargets", incapable: 2 } as const;
  const adviceFor = async (...reasons: string[]) => {
    const leftOut = reasons.map((reason, index) => ({ id: `d${index}`, isCanary: false, reason }));
    const fleet = { ...access, task: async () => ({ plan: null, leftOut, found: new Map() }) };
    const { advice } = await KINDS.TaskRun.describe({ ...taskRun(), status }, access.nowMs(), fleet);
    return advice.flatMap(({ problem, steps }) => [problem, ...steps.map(stepText)]).join("\n");
  };
  const onHold = await adviceFor("OnHold");
  assertMatch(onHold, /every matching device was on hold.*fleetctl device unhold/s);
  assertNotMatch(onHold, /capability|systemd/);
  const incapable = await adviceFor("CannotUpgradeSystem");
  assertMatch(incapable, /had the capability AptFullUpgradeV1.*lacks systemd or apt/s);
  assertNotMatch(incapable, /hold/);
  assertMatch(await adviceFor("OnHold", "CannotUpgradeSystem"), /could take part.*unhold.*lacks systemd or apt/s);
  assertNotMatch(await adviceFor(), /hold|capability|systemd/);
});
