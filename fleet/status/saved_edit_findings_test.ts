import { assertEquals, assertStringIncludes } from "@std/assert";
import { defined } from "../../contracts/core/defined.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import type { DeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { checkedReport } from "../../testing/fleetctl/checked_report.ts";
import { FLEET_NOW_MS } from "../../testing/fleetctl/memory_fleet.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { surveyOf } from "../deployments/figures.ts";
import { type Report, reportOf } from "../deployments/reports.ts";
import { workloadStanding } from "../deployments/standing.ts";
import { FleetView } from "./fleet_view.ts";

const DAY_MS = 86_400_000;
const WEB = deployment({ name: "web" });

/** A report that names saved edits of these ages. */
function report(agesMs: number[], { clockErrorMs = 0, receivedAtMs = FLEET_NOW_MS } = {}): Report {
  const ago = (ms: number) => instantAt(receivedAtMs + clockErrorMs - ms);
  const savedEdits = agesMs.map((ms) => ({ volume: "data", path: "/a", copy: "/1/a", savedAt: ago(ms) }));
  const status: Partial<DeploymentStatus> = { phase: "ready", since: ago(0), updatedAt: ago(0), containers: [] };
  return reportOf({ ...status, savedEdits } as DeploymentStatus, receivedAtMs);
}

async function findingOf(reports: Report[], laterMs = 0) {
  const standings = new Map(reports.map((one, index) => [`d${index}`, workloadStanding(WEB, undefined, one)]));
  const { counts, savedEdits } = surveyOf(standings);
  const view = new FleetView();
  view.deployments.set("web", { ...WEB, status: { ...counts, conditions: [], ...defined({ savedEdits }) } });
  return (await checkedReport(view, FLEET_NOW_MS + laterMs)).findings.find(({ code }) => code === "EditsSaved");
}

Deno.test("status counts the devices with newly saved edits, and leads to the latest", async () => {
  const longAgo = report([0], { receivedAtMs: FLEET_NOW_MS - 30 * DAY_MS });
  const finding = await findingOf([
    report([DAY_MS]),
    report([0, 9 * DAY_MS]),
    report([9 * DAY_MS]),
    report([]),
    longAgo,
  ]);
  assertEquals([finding?.urgent, `${finding?.command}`], [false, "fleetctl describe device d1"]);
  assertStringIncludes(finding?.what ?? "", "on 2 devices");
});

Deno.test("the finding about saved edits ends after four days without a new report, whatever the device's clock", async () => {
  for (const clockErrorMs of [0, -400 * DAY_MS, 400 * DAY_MS]) {
    const shows = async (ms: number) => await findingOf([report([DAY_MS], { clockErrorMs })], ms) !== undefined;
    assertEquals([await shows(3 * DAY_MS - 1), await shows(3 * DAY_MS)], [true, false]);
  }
});

Deno.test("an edit from the far future is not new, and hides no edit that is", async () => {
  assertEquals(await findingOf([report([-400 * DAY_MS])]), undefined);
  assertEquals((await findingOf([report([-400 * DAY_MS, -5_000])]))?.code, "EditsSaved");
});
