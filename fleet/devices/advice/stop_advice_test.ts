import { assertEquals, assertMatch } from "@std/assert";
import { type DeploymentStatus, deploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { deploymentFailed } from "../../../testing/samples/deployment_documents.ts";
import type { DeviceDetails } from "../description/sections.ts";
import { stopAdvice } from "./stop_advice.ts";

/** The advice at noon on a report of 11:59, from a device whose clock is in 1970. */
function adviceOn(fields: Partial<DeploymentStatus>) {
  const nowMs = Date.parse("2026-06-01T12:00:00.000Z");
  const updatedAt = "1970-01-02T00:00:00.000Z";
  const value = deploymentStatus({ ...deploymentFailed, name: "shop", updatedAt, ...fields }, "");
  const found = [{ deploymentId: value.deploymentId, status: { kind: "value", value, receivedAtMs: nowMs - 60_000 } }];
  return stopAdvice({ deployments: { found }, nowMs } as unknown as DeviceDetails);
}

function problemsOf(fields: Partial<DeploymentStatus>): string[] {
  return adviceOn(fields).map(({ problem }) => problem);
}

Deno.test("describe says until when a container is stopping, although the device's clock is wrong", () => {
  assertEquals(problemsOf({ stopping: [{ container: "api", until: "1970-01-02T00:10:00.000Z" }] }), [
    "shop/api is stopping, until 2026-06-01T12:09:00Z (in 9m) at the latest",
  ]);
});

Deno.test("describe names a killed container and its stopTimeoutSeconds", () => {
  assertEquals(problemsOf({ killed: [{ container: "db", at: "1970-01-01T21:00:00.000Z", stopTimeoutSeconds: 10 }] }), [
    "shop/db was killed 3h ago, because it had not stopped within its stopTimeoutSeconds of 10; any work that it had " +
    "not saved is lost",
  ]);
});

Deno.test("describe warns that the cure for a kill takes effect one stop later, and says when the notice ends", () => {
  const [advice] = adviceOn({ killed: [{ container: "db", at: "1970-01-01T21:00:00.000Z", stopTimeoutSeconds: 10 }] });
  assertMatch(String(advice?.steps), /may kill the old one once more.*ends when the container next stops in time/);
});

Deno.test("describe says that an overdue container may be migrating data", () => {
  assertEquals(problemsOf({}), []);
  assertMatch(problemsOf({ overdue: true }).join(), /may be migrating data, which an undo would interrupt/);
});
