import { assertEquals } from "@std/assert";
import type { DeploymentStatus, FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { deploymentFailed } from "../../testing/samples/deployment_documents.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { openRecord } from "../../testing/samples/rollout_samples.ts";
import { type DeploymentStatusFacts, nextDeploymentStatus } from "../../testing/samples/status_samples.ts";
import { rolloutSummary } from "../rollout/rollout.ts";
import { stepText } from "../display/suggestions.ts";
import type { DeploymentOnDevice } from "../ports/fleet_access.ts";
import { deploymentAdvice, deploymentState, deploymentStatusColumns } from "./kind.ts";

/** A deployment with the status that the operator writes. */
function withStatus(changes: Partial<DeploymentStatusFacts> = {}): FleetDeployment {
  const sample = deployment({ name: "web", targetSelector: { matchLabels: { site: "lab", rack: "7" } } });
  const spec = changes.spec ?? sample.spec;
  const status = nextDeploymentStatus(undefined, {
    nowMs: 0,
    generation: 1,
    counts: { targets: 2, ready: 2, failed: 0, pending: 0, waiting: 0, due: 0 },
    placing: false,
    ...changes,
    spec,
  });
  return { ...sample, spec, status };
}

Deno.test("deploymentState() and the advice understand what the operator writes", () => {
  const counts = (ready: number, failed: number, pending: number) => ({
    counts: { targets: ready + failed + pending, ready, failed, pending, waiting: 0, due: pending },
  });
  const closed = { ...deployment({ name: "web" }).spec, targetSelector: { matchExpressions: [] } };
  const cases: [FleetDeployment, string, string[]][] = [
    [deployment({ name: "web" }), "New", ["NoStatus"]],
    [withStatus({ generation: 7 }), "New", ["NoStatus"]],
    [withStatus({ spec: closed, ...counts(0, 0, 0) }), "NotAccepted", ["NotAccepted"]],
    [withStatus({ placing: true, ...counts(1, 1, 0) }), "Placing", []],
    [withStatus(counts(0, 0, 0)), "NoTargets", ["NoTargets"]],
    [withStatus(), "Ready", []],
    [withStatus(counts(1, 0, 1)), "Pending", ["Pending"]],
    [withStatus(counts(1, 1, 1)), "Degraded", ["DevicesFailed"]],
  ];
  for (const [one, state, codes] of cases) {
    assertEquals([deploymentState(one), deploymentAdvice(one).map(({ code }) => code)], [state, codes]);
  }
});

Deno.test("the advice for a deployment without targets has the labels to look for", () => {
  const [advice] = deploymentAdvice(
    withStatus({ counts: { targets: 0, ready: 0, failed: 0, pending: 0, waiting: 0, due: 0 } }),
  );
  assertEquals(advice?.steps.map(stepText), [
    "compare allowedGroups and targetSelector with the devices: fleetctl get devices -l site=lab -l rack=7",
  ]);
});

Deno.test("the advice for a deployment that waits for a device on hold says how to end the hold", () => {
  const waiting = withStatus({ counts: { targets: 2, ready: 1, failed: 0, pending: 1, waiting: 1, due: 0 } });
  const rollout = { ...rolloutSummary(openRecord()), waitingFor: [{ reason: "OnHold", devices: 1 }] };
  const [advice] = deploymentAdvice({ ...waiting, status: { targets: 2, ready: 1, failed: 0, pending: 1, rollout } });
  assertEquals(advice?.problem, "Waiting for 1 device on hold");
  assertEquals(advice?.steps.map(stepText), ["end the hold of a device: fleetctl device unhold NAME"]);
});

Deno.test("the advice for a rollout that waits for overdue containers says that they may be migrating data", () => {
  const waitingFor = [{ reason: "FirstHealthCheck" as const, devices: 1 }];
  const rollout = { ...rolloutSummary(openRecord()), waitingFor };
  const waiting = { ...withStatus(), status: { targets: 2, ready: 0, failed: 0, pending: 2, rollout } };
  assertEquals(deploymentAdvice(waiting)[0]?.code, "FirstHealthCheck");
});

Deno.test("a device's reason names its stopping containers, and says if one may be migrating data", () => {
  const column = deploymentStatusColumns(0, () => true).find(({ title }) => title === "REASON");
  const reasonOf = (fields: Partial<DeploymentStatus>) => {
    const value = { ...deploymentFailed, reason: undefined, containers: [], ...fields };
    return column?.cell({ status: { kind: "value", value } } as DeploymentOnDevice);
  };
  const stopping = [{ container: "api", until: "2027-01-31T12:00:00.000Z" }];
  assertEquals(reasonOf({ stopping }), "stopping api");
  assertEquals(reasonOf({ stopping, reason: "ContainerFailed" }), "ContainerFailed (stopping api)");
  assertEquals(reasonOf({ overdue: true, reason: "ContainerStarting" }), "ContainerStarting (may be migrating data)");
});
