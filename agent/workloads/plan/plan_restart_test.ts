import { assertEquals } from "@std/assert";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { containerOf, desiredStateOf, entryOf, madeFrom } from "../../../testing/samples/workload_samples.ts";
import { planContainers } from "./plan_containers.ts";
import { planRestart } from "./plan_restart.ts";

Deno.test("planRestart() runs a job that has ended again only if the request names it", () => {
  const [app, job] = [containerOf("app"), containerOf("migrate", { restartPolicy: "no" })];
  const web = entryOf(1, [app, job]);
  const containers = [madeFrom(web, app), madeFrom(web, job, { phase: "exited", state: "exited", exitedAtS: 200 })];
  const { slots } = planContainers(DEVICE_ID, desiredStateOf([web]), containers);
  const restartedBy = (target: { container?: string }) => {
    const plan = planRestart({ deployment: web.name, ...target }, slots);
    return "containers" in plan ? plan.containers.map(({ name }) => name) : plan.problem;
  };
  assertEquals(restartedBy({}), ["app"]);
  assertEquals(restartedBy({ container: "migrate" }), ["migrate"]);
});
