/**
 * A team that relies on Prometheus must hear what `fleetctl status` says. So each finding has an alert here, or a
 * reason why it has none. `alerts_test.ts` shows that each alert fires, and that `status` agrees with it.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { DEVICE_PROBLEMS } from "../../../fleet/devices/health/health.ts";
import { FINDING_CODES, type FindingCode } from "../../../fleet/status/finding.ts";
import { URGENT_CODES } from "../../../testing/fleetctl/checked_report.ts";
import { RULES } from "../../../testing/servers/prometheus/promtool.ts";

/** The alerts that report findings of another name. Any other alert reports the finding of its own name. */
const FINDINGS_OF_ALERT = {
  OperatorNotReady: ["OperatorDown", "OperatorStandingBy"],
  StatusesRefused: ["OperatorDown"],
  DevicesUnrecovered: ["ReleaseDying", "DeploymentDying"],
  IntermittentDevicesSilent: ["DevicesSilent"],
  DevicesUnhealthy: [...DEVICE_PROBLEMS, "UpgradesStalled", "DevicesUnpatched"],
  ResourceUnhealthy: [
    "ContainerKilled",
    "DeploymentPaused",
    // The alert's `finding` label calls a rollback `DeploymentFailing`.
    "DeploymentRolledBack",
    "EditsSaved",
    "NoTargets",
    "NotAccepted",
    "ReleasePaused",
    "RerunFailed",
    "RunBlocked",
    "RunFailing",
    "RunLeftOut",
    "ScheduleStopped",
    "SecretProblem",
    "ShutdownCutsStops",
    "WindowProblem",
  ],
  ControlPlaneUnhealthy: [
    "AccessSuspended",
    "ApiTokenExpired",
    "ApiTokenExpires",
    "BucketsUnavailable",
    "DevicesWaiting",
    "HeartbeatsInMemory",
    "JoinsRefused",
    "TokensUnconfirmed",
  ],
} satisfies Record<string, FindingCode[]>;

const WHY_NO_ALERT: Partial<Record<FindingCode, string>> = {
  WrongStore: "It is about the settings of one fleetctl, which no operator sees. The fleet itself is well.",
  DevicesDown: "Its devices belong to no deployment any more. If they are most of a site, SiteDown pages.",
  DeploymentStuck: "It needs the progress of every pull. A wave that is stuck raises DeploymentHeld.",
  RegistryLimits: "It needs every container's report, and the devices try again by themselves.",
  ImagesDiffer: "It needs every container's report, and all the containers run.",
};

function severitiesOf(code: FindingCode): string[] {
  const others = Object.entries<FindingCode[]>(FINDINGS_OF_ALERT).filter(([, codes]) => codes.includes(code));
  return [code, ...others.map(([alert]) => alert)].flatMap((alert) => RULES.get(alert)?.labels.severity ?? []);
}

Deno.test("every finding has a shipped alert, or a reason why it has none", () => {
  for (const alert of Object.keys(FINDINGS_OF_ALERT)) assert(RULES.has(alert), alert);
  const withoutAlert = FINDING_CODES.filter((code) => severitiesOf(code).length === 0);
  assertEquals<string[]>(withoutAlert.sort(), Object.keys(WHY_NO_ALERT).sort());
  for (const code of FINDINGS_OF_ALERT.ControlPlaneUnhealthy) {
    assertMatch(RULES.get("ControlPlaneUnhealthy")?.expr ?? "", new RegExp(`["|]${code}["|]`));
  }
});

Deno.test("exactly the findings about the fleet that can be urgent have a page", () => {
  const paging = FINDING_CODES.filter((code) => severitiesOf(code).includes("page"));
  assertEquals(new Set([...paging, "WrongStore"]), URGENT_CODES);
});
