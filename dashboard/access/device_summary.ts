/**
 * What the holder of an access rule learns of a device. It has no text that an administrator or the operator has
 * written, which could name other devices, and no error of a deployment, which could quote a variable.
 *
 * @module
 */
import { containerName } from "../../contracts/containers/podman_workload.ts";
import { type Decoded, flag, integer, list, object, oneOf, optional } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import {
  bounded,
  detail,
  deviceId,
  instant,
  instantAt,
  labels,
  reason,
  resourceName,
  shortText,
} from "../../contracts/core/formats.ts";
import { described } from "../../contracts/core/schema.ts";
import { CONTAINER_STATES, reportedImage } from "../../contracts/deployments/fleet_deployment.ts";
import { inventory } from "../../contracts/devices/inventory.ts";
import { type Device, LIVENESS } from "../../contracts/membership/device_resource.ts";
import { PROBLEM_RECORDS } from "../../fleet/devices/advice/problems.ts";
import { DEVICE_STATES, type DeviceState, deviceStateAt } from "../../fleet/devices/health/device_state.ts";
import { type DeviceProblemCode, deviceProblems } from "../../fleet/devices/health/health.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import {
  containersOf,
  type DeviceContainer,
  isUnreplaced,
  runsPrevious,
} from "../../fleet/devices/listing/containers.ts";
import { withCause, withDetail } from "../../fleet/display/format.ts";
import type { ReceivedStatus } from "../../fleet/ports/fleet_access.ts";
import type { ResourceRow } from "../../fleet/resources/kind.ts";
import { printable } from "../../lib/printable.ts";

/** Maximum number of containers, and of problems, in a summary. Nothing else limits what a device can report. */
const LISTED_MAX = 1_024;

const container = object({
  deployment: described("The deployment that it belongs to.", resourceName),
  name: described("Its name in the deployment.", containerName),
  state: described(
    "Its state now, or 'unknown' while the device is not online.",
    oneOf([...CONTAINER_STATES, "unknown"]),
  ),
  reportedState: described(
    "What the device last reported. After a failed change, that is 'failed' even if the previous version runs.",
    oneOf(CONTAINER_STATES),
  ),
  reason: described("Why it is in the reported state.", optional(reason)),
  image: described("Its image.", optional(reportedImage)),
  restarts: described("How often it has restarted by itself.", integer(0)),
  uptimeSeconds: described("How long it has been running.", optional(integer(0))),
});

const problem = object({
  code: described("The kind of problem, such as DevicesSilent, DeploymentFailing or DisksFull.", reason),
  message: described("The same for people.", detail),
  deployment: described("The deployment that it concerns.", optional(resourceName)),
  since: described("When it began, if that is known.", optional(instant)),
});
type Problem = Decoded<typeof problem>;

export const deviceSummary = object({
  name: described("The device's id.", deviceId),
  labels: described("Its labels.", labels),
  health: described(
    "'up': online, and its applications run. 'down': online, and one does not. 'silent': offline. 'excused': " +
      "offline as expected, or still installing its first deployment.",
    oneOf([...DEVICE_STATES, "retired"]),
  ),
  liveness: described("Whether its heartbeats arrive. Anything but 'Online' means that they do not.", oneOf(LIVENESS)),
  lastSeenAt: described("When its last heartbeat arrived.", optional(instant)),
  isOnHold: described("Whether upgrades and changes wait, as during maintenance.", flag),
  agentVersion: described("The version of its agent.", optional(shortText)),
  machine: described("What it says about its machine.", inventory),
  containers: described("The containers of its deployments.", list(container, LISTED_MAX)),
  problems: described("Empty if nothing needs a person.", list(problem, LISTED_MAX)),
});
export type DeviceSummary = Decoded<typeof deviceSummary>;

/** The problems whose detail is the device's own account of itself. */
const OWN_DETAILS: ReadonlySet<DeviceProblemCode> = new Set([
  "DisksFull",
  "DisksNearlyFull",
  "AgentsNotReady",
  "AgentsBlocked",
  "UpdatersUnreachable",
  "DevicesOutdated",
]);

export function summaryOf(row: ResourceRow<Device>, nowMs: number): DeviceSummary {
  const { heartbeatAtMs, metadata, spec, status } = row;
  const containers = containersOf(row, nowMs).slice(0, LISTED_MAX);
  // The operator may be down, so the device's own reports count too.
  const isDown = row.deployments?.some(({ healthy }) => healthy === false) ||
    containers.some((one) => isFailing(stateOf(one)));
  const state = status?.liveness === "Online" && isDown ? "down" : deviceStateAt(row, nowMs);
  return defined({
    name: metadata.name,
    labels: metadata.labels ?? {},
    health: spec.retired ? "retired" : state,
    liveness: status?.liveness ?? "Unknown",
    lastSeenAt: heartbeatAtMs === undefined ? undefined : instantAt(heartbeatAtMs),
    isOnHold: isOnHold(row, nowMs),
    agentVersion: status?.agentVersion,
    machine: status?.inventory ?? {},
    containers: containers.map((one) =>
      defined({
        deployment: one.deployment,
        name: one.name,
        state: stateOf(one),
        reportedState: one.state,
        reason: one.reason,
        image: one.image,
        restarts: one.restarts ?? 0,
        uptimeSeconds: one.uptimeMs === undefined ? undefined : Math.floor(one.uptimeMs / 1_000),
      })
    ),
    problems: spec.retired ? [] : problemsOf(row, state).slice(0, LISTED_MAX),
  });
}

function stateOf(one: DeviceContainer) {
  if (!one.isOnline) return "unknown";
  return one.isRestored || isUnreplaced(one) ? "running" : one.state;
}

/** Whether a container in this state needs a person. */
export function isFailing(state: string): boolean {
  return state === "failed" || state === "restarting";
}

function problemsOf(row: ResourceRow<Device>, state: DeviceState): Problem[] {
  const own = deviceProblems(row).filter(({ code }) => code !== "DevicesSilent" || state !== "excused")
    .map(({ code, detail, since }) => {
      // A finding's text ends where it would count its devices. Only silence has none.
      const what = `${PROBLEM_RECORDS[code].finding?.what ?? "No heartbeats arrive from"} this device`;
      const message = bounded(printable(withCause(what, OWN_DETAILS.has(code) ? detail : undefined)));
      // Without a stored heartbeat, nothing tells when the silence began.
      const isUndated = code === "DevicesSilent" && row.heartbeatAtMs === undefined;
      return defined({ code, message, since: isUndated ? undefined : since });
    });
  const failing = (row.deployments ?? []).flatMap((report) => deploymentProblem(row, report) ?? []);
  if (state !== "down" || failing.length > 0) return [...own, ...failing];
  const { reason, since } = row.status?.applications ?? {};
  return [...own, defined({ code: "DevicesDown", message: withCause("An application does not run", reason), since })];
}

function deploymentProblem(row: ResourceRow<Device>, report: ReceivedStatus): Problem | undefined {
  const { containers, deploymentId, healthy, name = deploymentId, phase, since } = report;
  const failed = containers.find(({ state }) => isFailing(state));
  if (phase !== "failed" && healthy !== false && failed === undefined) return undefined;
  const subject = failed ? `${name}/${failed.name}` : name;
  const cause = failed?.reason ?? report.reason;
  // "Is failing" would have a help desk restart a container that works.
  const message = runsPrevious({ ...row, deployments: [report] })
    ? `${withDetail(`An update of ${subject} failed`, cause)}; the previous version runs`
    : withCause(`${failed ? "Container" : "Deployment"} ${subject} is failing`, cause);
  return { code: "DeploymentFailing", message, deployment: name, since };
}
