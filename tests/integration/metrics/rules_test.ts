import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { FLEET_SILENT_PERCENT } from "../../../fleet/status/outages.ts";
import { CREDENTIALS_EXPIRY_WARNING_MS } from "../../../fleet/devices/advice/advice.ts";
import { URGENT_DEVICES_MIN } from "../../../fleet/rollout/tally.ts";
import { CREDENTIALS_EXPIRY_URGENT_MS } from "../../../fleet/status/control_plane_findings.ts";
import {
  BUCKET_FULL_PERCENT,
  OPERATOR_DOWN_AFTER_MS,
  QUARANTINED_URGENT_MIN,
} from "../../../fleet/status/fleet_findings.ts";
import { RELEASE_STUCK_AFTER_MS } from "../../../fleet/status/obstacle_findings.ts";
import { RELEASE_FAILING_PERCENT } from "../../../fleet/status/rollout_findings.ts";
import { REBOOTS_OVERDUE_URGENT_MIN, SCHEDULE_LATE_AFTER_MS } from "../../../fleet/status/task_findings.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { DEPLOY, RULES, runTool } from "../../../testing/servers/prometheus/promtool.ts";

testWith("promtool", "the alerting rules pass their tests, and the scrape example is valid", async (promtool) => {
  await runTool(promtool, ["check", "config", `${DEPLOY}prometheus.yaml`]);
  await runTool(promtool, ["test", "rules", `${DEPLOY}rules_test.yaml`]);
});

testWith("amtool", "the Alertmanager example routes pages and tickets, and names real alerts", async (amtool) => {
  const path = `${DEPLOY}alertmanager.yaml`;
  const route = (label: string) => runTool(amtool, ["config", "routes", "test", `--config.file=${path}`, label]);
  assertStringIncludes(await route("severity=page"), "on-call");
  assertStringIncludes(await route("severity=ticket"), "tickets");
  for (const [, name = ""] of (await Deno.readTextFile(path)).matchAll(/HarmonyFleet(\w+)/g)) {
    assert(RULES.has(name), name);
  }
});

Deno.test("every alert links to its runbook, which states its severity", async () => {
  const path = "docs/troubleshooting/status.md";
  const page = await Deno.readTextFile(new URL(`../../../${path}`, import.meta.url));
  const documented = page.split(/^### /m).flatMap((section) => {
    const [heading = ""] = section.split("\n");
    const runbook = `${path}#${heading.toLowerCase().replaceAll(" ", "-")}`;
    const alerts = section.matchAll(/`(\w+)` \((page|ticket)\)/g);
    return Array.from(alerts, ([, name, severity]) => `${name} ${severity} ${runbook}`);
  });
  const rules = Array.from(
    RULES,
    ([name, { labels, annotations }]) => `${name} ${labels.severity} ${annotations.runbook}`,
  );
  assertEquals(documented.sort(), rules.sort());
});

Deno.test("the rules use the thresholds of fleetctl status", () => {
  const share = (percent: number) => `>= ${URGENT_DEVICES_MIN} > ${percent / 100} *`;
  const days = (ms: number) => `${ms / 86_400_000} * 86400`;
  const thresholds = {
    OperatorDown: `for ${OPERATOR_DOWN_AFTER_MS / 60_000}m`,
    DevicesSilent: share(FLEET_SILENT_PERCENT),
    ReleaseFailing: share(RELEASE_FAILING_PERCENT),
    DevicesQuarantined: `>= ${QUARANTINED_URGENT_MIN}`,
    RebootsOverdue: `>= ${REBOOTS_OVERDUE_URGENT_MIN}`,
    DevicesUnrecovered: `>= ${URGENT_DEVICES_MIN}`,
    StatusesRefused: `for ${OPERATOR_DOWN_AFTER_MS / 60_000}m`,
    BucketFull: `> ${BUCKET_FULL_PERCENT / 100}`,
    CredentialsExpire: `< ${days(CREDENTIALS_EXPIRY_URGENT_MS)}`,
    CredentialsExpireSoon: `>= ${days(CREDENTIALS_EXPIRY_URGENT_MS)} < ${days(CREDENTIALS_EXPIRY_WARNING_MS)}`,
    ReleaseStuck: `for ${RELEASE_STUCK_AFTER_MS / 3_600_000}h`,
    ScheduleLate: `> ${SCHEDULE_LATE_AFTER_MS / 60_000} * 60`,
  };
  for (const [name, threshold] of Object.entries(thresholds)) {
    const rule = RULES.get(name);
    assertStringIncludes(`${rule?.expr} for ${rule?.for} `.replaceAll("\n", " "), `${threshold} `);
  }
});
