import { assertEquals } from "@std/assert";
import type { DeviceStatus, DeviceUpgrade } from "../../contracts/membership/device_resource.ts";
import { digest } from "../../testing/samples/operator_samples.ts";
import { withGoodBinaries } from "./good_binaries.ts";

const [OLD, NEW] = [digest("a"), digest("b")];
const AT = "2026-06-01T00:00:00.000Z";
const BASE: DeviceStatus = { liveness: "Online", livenessSince: AT, quarantined: false, failedIdentities: [] };
const ON_OLD = { agentVersion: "1.0.0", binarySha256: OLD };
const ON_NEW = { agentVersion: "2.0.0", binarySha256: NEW };

function attempt(phase: DeviceUpgrade["phase"], more: Partial<DeviceUpgrade> = {}) {
  const target = { attemptId: "first", targetVersion: "2.0.0", artifactSha256: NEW };
  return { upgrade: { ...target, phase, startedAt: AT, updatedAt: AT, ...more } };
}
const BACK = attempt("preparing", { attemptId: "second", targetVersion: "1.0.0", artifactSha256: OLD });

function goodAfter(...statuses: Partial<DeviceStatus>[]): string[] | undefined {
  let previous: DeviceStatus | undefined;
  for (const status of statuses) previous = withGoodBinaries({ ...BASE, ...status }, previous);
  return previous?.goodBinaries;
}

Deno.test("a binary counts as good once the device moves to another, whichever document reports that first", () => {
  const done = { ...ON_NEW, ...attempt("complete") };
  assertEquals(goodAfter(ON_OLD, ON_OLD), undefined);
  assertEquals(goodAfter(ON_OLD, { ...ON_OLD, ...attempt("preparing") }, done), [OLD]);
  assertEquals(goodAfter(ON_OLD, ON_NEW, done), [OLD]);
  assertEquals(goodAfter(ON_OLD, done, { ...ON_NEW, ...BACK }), [OLD, NEW]);
});

Deno.test("a binary that was rolled back, silent, restarting or blocked does not count as good", () => {
  const failed = attempt("failed", { failureClass: "environment" });
  assertEquals(goodAfter(ON_OLD, { ...ON_NEW, ...failed }, { ...ON_OLD, ...failed }), [OLD]);
  for (const unwell of [{ liveness: "Stale" }, { restartingSince: AT }, { step: "updater" }] as const) {
    assertEquals(goodAfter({ ...ON_NEW, ...unwell, goodBinaries: [NEW] }, { ...ON_NEW, ...BACK }), undefined);
  }
});

Deno.test("a good binary is forgotten once it is to blame for a failure", () => {
  const failed = attempt("failed", { failureClass: "version" });
  assertEquals(goodAfter({ ...ON_OLD, goodBinaries: [NEW] }, { ...ON_OLD, ...failed }), [OLD]);
});

Deno.test("an operator that lags behind does not take the running binary for one that the device has left", () => {
  const done = { ...ON_NEW, ...attempt("complete", { updatedAt: "2026-06-01T00:01:00.000Z" }) };
  const before = attempt("complete", { attemptId: "earlier", targetVersion: "1.0.0", artifactSha256: OLD });
  assertEquals(goodAfter(done, { ...done, ...ON_OLD }), undefined);
  assertEquals(goodAfter(done, { ...ON_OLD, ...before }), undefined);
});
