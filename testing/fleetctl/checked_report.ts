/**
 * Checks that what a finding tells a reader to run agrees with the actions from which the dashboard makes its buttons.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { SuggestedAction } from "../../fleet/display/suggestions.ts";
import type { Finding, FindingCode } from "../../fleet/status/finding.ts";
import type { FleetView } from "../../fleet/status/fleet_view.ts";
import { type StatusReport, statusReport } from "../../fleet/status/report.ts";

/** A command for which the dashboard has a button or a page, up to the end of its line or its closing quote. */
const ACTION_REGEXP =
  /fleetctl (?:(?:release|deployment|task|schedule) (?:pause|resume|proceed|retry|undo|devices)|(?:describe|delete) \w+|logs) [^'\n]+/g;

/** The findings that can be urgent. `finding_alerts_test.ts` demands a page for each. */
export const URGENT_CODES: ReadonlySet<string> = new Set<FindingCode>([
  "BucketFull",
  "CalloutDown",
  "CredentialsExpire",
  "DeploymentDying",
  "DeploymentFailing",
  "DevicesForgotten",
  "DevicesQuarantined",
  "DevicesSilent",
  "OperatorDown",
  "OperatorStandingBy",
  "RebootsOverdue",
  "ReleaseDying",
  "ReleaseFailing",
  "RemovalPending",
  "ReplicaBehind",
  "RestoreHold",
  "RevocationPending",
  "ServerCertificateExpires",
  "ServerCertificateRejected",
  "ServerDiskFull",
  "ServerWentBack",
  "SiteDown",
  "SiteSilent",
  "StoreLost",
  "WrongStore",
]);

/** Like `statusReport()`, but fails the test if a finding's text and actions disagree, or it lacks a needed page. */
export function checkedReport(view: FleetView, nowMs: number): StatusReport {
  const report = statusReport(view, nowMs);
  report.findings.forEach(assertActionsMatchText);
  for (const { code, urgent } of report.findings) assert(!urgent || URGENT_CODES.has(code), `${code} needs a page`);
  return report;
}

/** Asserts that each such command in a finding's text has one action, and that the finding has no other action. */
export function assertActionsMatchText({ actions = [], code, command, next, subject, why }: Finding): void {
  // `describe KIND/NAME` means the same as `describe KIND NAME`.
  const first = command.replace(`describe ${subject}`, `describe ${subject.replace("/", " ")}`);
  const written = new Set([first, next, ...why].join("\n").match(ACTION_REGEXP));
  assertEquals(actions.map(spelledOut).sort(), [...written].sort(), `the actions of ${code} differ from its text`);
}

/** The command that an action's data stands for, worked out without the action's own command line. */
function spelledOut({ log, name = "NAME", noun, phase, verb }: SuggestedAction): string {
  if (verb === "describe" || verb === "delete") return `fleetctl ${verb} ${noun} ${name}`;
  const words = verb === "logs"
    ? [verb, name, log?.container, log?.previous && "--previous", log?.host && `--host ${log.host}`]
    : [noun, verb, name, phase && `--phase ${phase}`];
  return ["fleetctl", ...words].filter(Boolean).join(" ");
}
