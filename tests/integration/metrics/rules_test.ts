import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import * as limits from "../../../contracts/limits.ts";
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
  const page = await Deno.readTextFile(new URL("../../../docs/operations/alerts.md", import.meta.url));
  assertEquals(
    Array.from(page.toLowerCase().matchAll(/^## (\w+)\n\n\*\*(\w+)/gm), ([, name, severity]) => `${name} ${severity}`),
    Array.from(RULES, ([name, { labels }]) => `${name.toLowerCase()} ${labels.severity}`),
  );
  for (const [name, { annotations }] of RULES) {
    assertEquals(annotations.runbook, `docs/operations/alerts.md#${name.toLowerCase()}`);
  }
});

Deno.test("the rules use the thresholds of fleetctl status", () => {
  const share = (percent: number) => `>= ${limits.URGENT_DEVICES_MIN} > ${percent / 100} *`;
  const days = (ms: number) => `${ms / 86_400_000} * 86400`;
  const thresholds = {
    OperatorDown: `for ${limits.OPERATOR_DOWN_AFTER_MS / 60_000}m`,
    DevicesSilent: share(limits.FLEET_SILENT_PERCENT),
    ReleaseFailing: share(limits.RELEASE_FAILING_PERCENT),
    DevicesQuarantined: `>= ${limits.QUARANTINED_URGENT_MIN}`,
    RebootsOverdue: `>= ${limits.REBOOTS_OVERDUE_URGENT_MIN}`,
    DeploymentFailing: share(limits.DEPLOYMENT_FAILING_PERCENT),
    BucketFull: `> ${limits.BUCKET_FULL_PERCENT / 100}`,
    CredentialsExpire: `< ${days(limits.CREDENTIALS_EXPIRY_URGENT_MS)}`,
    CredentialsExpireSoon: `>= ${days(limits.CREDENTIALS_EXPIRY_URGENT_MS)} < ${
      days(limits.CREDENTIALS_EXPIRY_WARNING_MS)
    }`,
    ReleaseStuck: `for ${limits.RELEASE_STUCK_AFTER_MS / 3_600_000}h`,
    ScheduleLate: `> ${limits.SCHEDULE_LATE_AFTER_MS / 60_000} * 60`,
  };
  for (const [name, threshold] of Object.entries(thresholds)) {
    const rule = RULES.get(name);
    assertStringIncludes(`${rule?.expr} for ${rule?.for} `.replaceAll("\n", " "), `${threshold} `);
  }
  assertEquals(RULES.get("DeploymentFailing")?.for, `${limits.DEPLOYMENT_FAILING_AFTER_MS / 60_000}m`);
});
