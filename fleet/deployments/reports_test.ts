import { assertEquals } from "@std/assert";
import type { DeviceEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { DeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import {
  changedAtMs,
  DOWNLOAD_ONLY,
  entryState,
  failingSinceMs,
  type Report,
  reportedVersion,
  reportOf,
} from "./reports.ts";

function report(changes: Partial<Report> = {}): Report {
  return { generation: 2, phase: "ready", receivedAtMs: 1_000, ...changes };
}

Deno.test("a target is ready or failed only if it reports on the generation in its entry", () => {
  const state = (said: Report | undefined) => entryState({ generation: 2 }, said);
  assertEquals(state(report()), "ready");
  assertEquals(state(report({ phase: "failed" })), "failed");
  assertEquals(state(report({ phase: "progressing" })), "pending");
  assertEquals(state(report({ generation: 1 })), "pending");
  assertEquals(state(report({ generation: 1, phase: "failed" })), "pending");
  assertEquals(state(undefined), "pending");
  // A device that cannot read its entry names no generation.
  const refused = { phase: "failed", receivedAtMs: 1 } as const;
  assertEquals([state(refused), state({ ...refused, phase: "pending" })], ["failed", "pending"]);
});

Deno.test("a report on another version or other values does not count, although a restore has reused its generation", () => {
  const state = (changes: Partial<Report>) => entryState({ generation: 2, version: "a", values: "v" }, report(changes));
  assertEquals(state({ version: "a", values: "v" }), "ready");
  assertEquals([state({ version: "b", values: "v" }), state({ version: "a", values: "w" })], ["pending", "pending"]);
  // An older agent names no version.
  assertEquals(state({ values: "v" }), "ready");
});

Deno.test("a device's clock does not decide when it took a change, even if it has yet to answer new values", () => {
  const entry = { generation: 2, values: "new", receivedAtMs: 2_000 } as DeviceEntry;
  assertEquals(changedAtMs(entry, report({ values: "old", spell: 1 })), 1_000);
});

Deno.test("a failure is an old one only if it soon follows an entry that found the device failing", () => {
  const entry = { suspect: "device", receivedAtMs: 0 } as DeviceEntry;
  const since = (receivedAtMs: number) => failingSinceMs(entry, report({ phase: "failed", receivedAtMs }));
  assertEquals([since(60_000), since(7_200_000)], [0, 7_200_000]);
  assertEquals(failingSinceMs({ ...entry, suspect: "version" }, report()), 1_000);
});

Deno.test("a failure began when the device's report says so, even if the device's clock is off", () => {
  const status = { phase: "failed", since: instantAt(5_000), updatedAt: instantAt(65_000) } as DeploymentStatus;
  const sinceMs = (changes: Partial<DeploymentStatus>) =>
    failingSinceMs(undefined, reportOf({ ...status, ...changes }, 900_000));
  assertEquals(sinceMs({}), 840_000);
  assertEquals(sinceMs({ updatedAt: instantAt(0) }), 900_000, "its clock was set back");
});

Deno.test("the version of an older agent's report is that of the entry with its generation", () => {
  const known = [undefined, { generation: 3, retried: 2, version: "a" }];
  const versions = [1, 2, 3].map((generation) => reportedVersion(report({ generation }), known));
  assertEquals(versions, [undefined, "a", "a"]);
  assertEquals(reportedVersion(report({ version: "b" }), known), "b");
});

Deno.test("the refusal of an entry that only orders a download is no failure, and names no workload", () => {
  const status = {
    phase: "failed",
    reason: "UnknownWorkload",
    generation: 2,
    version: DOWNLOAD_ONLY,
  } as DeploymentStatus;
  assertEquals(reportOf(status, 1_000), { phase: "pending", receivedAtMs: 1_000 });
});
