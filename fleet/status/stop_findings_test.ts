import { assertEquals } from "@std/assert";
import { defined } from "../../contracts/core/defined.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import type { DeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { checkedReport } from "../../testing/fleetctl/checked_report.ts";
import { FLEET_NOW_MS } from "../../testing/fleetctl/memory_fleet.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { surveyOf } from "../deployments/figures.ts";
import { reportOf } from "../deployments/reports.ts";
import { workloadStanding } from "../deployments/standing.ts";
import { FleetView } from "./fleet_view.ts";

const DAY_MS = 86_400_000;

/** The findings about a container that a device with a wrong clock has killed after 10 s, a day before its report. */
async function findingsWith(container: { name: string; stopTimeoutSeconds?: number }, laterMs = 0) {
  const web = deployment({ name: "web", podmanV0: { containers: [{ image: "localhost/app:1", ...container }] } });
  const [at, updatedAt] = [instantAt(DAY_MS), instantAt(2 * DAY_MS)];
  const killed = [{ container: "app", at, stopTimeoutSeconds: 10 }];
  const status: Partial<DeploymentStatus> = { phase: "ready", since: at, updatedAt, containers: [], killed };
  const standing = workloadStanding(web, undefined, reportOf(status as DeploymentStatus, FLEET_NOW_MS));
  const { counts, kills } = surveyOf(new Map([["till", standing]]));
  const view = new FleetView();
  view.deployments.set("web", { ...web, status: { ...counts, conditions: [], ...defined({ kills }) } });
  const { findings } = await checkedReport(view, FLEET_NOW_MS + laterMs);
  return findings.filter(({ code }) => code === "ContainerKilled").map(({ command, urgent }) => [`${command}`, urgent]);
}

Deno.test("status leads to the device that has killed a container, for a week", async () => {
  assertEquals(await findingsWith({ name: "app" }, 6 * DAY_MS - 1), [["fleetctl describe device till", false]]);
  assertEquals(await findingsWith({ name: "app" }, 6 * DAY_MS), []);
});

Deno.test("the finding about a kill ends once the container has more time, asks for none, or is gone", async () => {
  for (const stopTimeoutSeconds of [11, 0]) assertEquals(await findingsWith({ name: "app", stopTimeoutSeconds }), []);
  assertEquals(await findingsWith({ name: "other" }), []);
});
