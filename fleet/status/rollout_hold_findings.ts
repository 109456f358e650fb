/**
 * Builds the findings (the problems that `fleetctl status` lists) for a rollout that is "held", meaning that it has
 * stopped by itself. Releases and deployments share the wording.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { HISTORY_DEAD_MAX } from "../../contracts/core/limits.ts";
import type { RolloutHold } from "../../contracts/rollouts/rollout_record.ts";
import type { ValueChange } from "../../contracts/rollouts/value_change.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { conditionOf } from "../resources/conditions.ts";
import { isSilent } from "../devices/health/health.ts";
import { counted, someNames } from "../display/format.ts";
import { workloadTitle } from "../display/images.ts";
import { describeAction, devicesAction, type Hint, hint, rolloutAction } from "../display/suggestions.ts";
import { changeOf, targetCounts } from "../kinds/staged.ts";
import { isPlacedOn } from "../resources/placement.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import { dyingText, hasSucceeded, holdInForce } from "../rollout/conditions.ts";
import { holdRule } from "../rollout/holds.ts";
import { Tally, URGENT_DEVICES_MIN } from "../rollout/tally.ts";
import { setSecretCommand, valueRollbackOf } from "../secrets/advice.ts";
import { valueChangeText } from "../secrets/catalog.ts";
import { namedBy } from "../secrets/device_values.ts";
import { otherChangeLines } from "./change_lines.ts";
import {
  areDownloadsFailing,
  type Finding,
  haveMostFailedWith,
  silenceLines,
  silenceStanding,
  suggest,
  suggestWithNext,
} from "./finding.ts";
import type { FleetView } from "./fleet_view.ts";
import { countsAsUrgent, unrecoveredDevices } from "./unrecovered_devices.ts";

const WORDS = {
  AgentRelease: { noun: "release", held: "ReleaseHeld", dying: "ReleaseDying" },
  FleetDeployment: { noun: "deployment", held: "DeploymentHeld", dying: "DeploymentDying" },
} as const;

function valueChangeOf(resource: StagedResource): ValueChange | undefined {
  return resource.kind === "FleetDeployment" ? resource.status?.valueChange : undefined;
}

function valueRollbackFor(resource: StagedResource) {
  if (resource.kind !== "FleetDeployment" || resource.status?.valueChange === undefined) return undefined;
  return valueRollbackOf(resource.status.valueChange, resource.status.secretProblems);
}

/** Names the change that is being rolled out, such as `Version 1.2.0` or `app:1.4 (workload 3fa9c2d1e07b)`. */
export function changeTitle(resource: StagedResource): string {
  const change = valueChangeOf(resource);
  if (change !== undefined) return `The ${valueChangeText(change)}`;
  return resource.kind === "AgentRelease" ? `Version ${resource.spec.version}` : changeOf(resource).title;
}

function succeededOn(resource: StagedResource): number {
  return (resource.kind === "AgentRelease" ? resource.status?.current : resource.status?.ready) ?? 0;
}

export function rolloutHoldOf(resource: StagedResource): RolloutHold | undefined {
  return holdInForce(resource.status?.rollout, succeededOn(resource), resource.status?.targets ?? 0);
}

/** Whether a stopped rollout needs attention now, because its devices are down or have only just recovered. */
export function isRolloutHoldUrgent(resource: StagedResource, nowMs: number): boolean {
  const hold = rolloutHoldOf(resource);
  if (!holdRule(hold)?.isUrgent || hasSucceeded(resource.status?.rollout)) return false;
  return hold?.urgentUntil === undefined || nowMs < Date.parse(hold.urgentUntil);
}

/**
 * Suggests a remedy if most failures could have an outside cause: a download server that is down, or a missing secret.
 */
function causeHint(resource: StagedResource, view: FleetView): Hint | undefined {
  const { metadata, metadata: { name } } = resource;
  if (resource.kind === "AgentRelease") {
    if (!areDownloadsFailing(view.releaseCounts.of(name))) return undefined;
    // The user must ask for a retry. Agents retry image pulls by themselves, but not their own failed upgrades.
    return hint`once the artifact host is back, ${rolloutAction("release", "retry", name)} tries again`;
  }
  const tally = view.deploymentTallies.get(resourceIdentity(metadata).uid);
  if (areDownloadsFailing(tally)) {
    return hint`fix the cause that the devices' error names: the image, its login or the registry`;
  }
  const isAboutRemoval = resource.status?.valueChange?.action === "removed" && !hasSucceeded(resource.status.rollout);
  if (isAboutRemoval || !haveMostFailedWith(tally, (reason) => reason === "SecretMissing")) return undefined;
  const { allowedGroups, podmanV0 } = resource.spec;
  return hint`'${setSecretCommand(namedBy(podmanV0).secrets, allowedGroups)}' delivers the missing secret`;
}

/**
 * Suggests a remedy for a failing rollout, such as undoing the change. The text is appended to other advice, and is
 * empty if no remedy is known.
 *
 * @param cause `earlier` if the failures began before the change, and `unknown` if they might be unrelated to it
 */
export function remedyHint(
  resource: StagedResource,
  view: FleetView,
  cause: "change" | "unknown" | "earlier" = "change",
): Hint {
  const outsideHelp = causeHint(resource, view);
  const start = outsideHelp === undefined ? hint`` : hint`; ${outsideHelp}`;
  if (cause === "earlier") return start;
  // A rollout reaches `Observing` only if the change broke few devices or none. Any further devices that fail now were
  // probably failing before, so the hint does not claim that the change is at fault.
  const isStable = resource.status?.rollout?.phase === "Observing";
  // A typo in a download URL or image name looks just like an outage of the server. So an undo is suggested even when
  // the cause seems to be external, but with the words "if the change is at fault".
  const isInDoubt = outsideHelp !== undefined || isStable || cause === "unknown";
  return hint`${start}${undoHint(resource, view, isInDoubt ? "if the change is at fault, " : "")}`;
}

/**
 * Whether to suggest an undo. There must be an earlier version to go back to. Also, the rollout must not have
 * succeeded, because a change is no longer blamed for failures after that.
 */
function isUndoOffered({ metadata, status }: StagedResource, { undoable }: FleetView): boolean {
  return !hasSucceeded(status?.rollout) && undoable.has(metadata.uid);
}

/** The clause that says how to roll the change back. It is empty if no undo is offered. */
function undoHint(resource: StagedResource, view: FleetView, condition = ""): Hint {
  if (!isUndoOffered(resource, view)) return hint``;
  const rollback = valueRollbackFor(resource);
  if (rollback !== undefined) return hint`; ${condition}${rollback.text}`;
  return hint`; ${condition}${rolloutAction(WORDS[resource.kind].noun, "undo", resource.metadata.name)} rolls it back`;
}

export function isTarget(resource: StagedResource, device: Device): boolean {
  return resource.kind === "AgentRelease"
    ? device.status?.desiredRelease === resource.metadata.name
    : isPlacedOn(resource, device);
}

/**
 * Describes the traits shared by the target devices that went offline during the rollout. This scans every device, so
 * it is called only when there is a problem to report.
 */
function silentTargetLines(resource: StagedResource, { devices }: FleetView): string[] {
  const startedMs = Date.parse(resource.status?.rollout?.startedAt ?? "");
  const silence = new Tally();
  for (const [name, device] of devices) {
    const { status } = device;
    if (status === undefined || (isSilent(status) && Date.parse(status.livenessSince) < startedMs)) continue;
    if (isTarget(resource, device)) silence.add(name, silenceStanding(device));
  }
  return silenceLines(silence);
}

/**
 * Reports a rollout that has stopped by itself, or whose devices are going offline or crashing. Returns undefined
 * otherwise.
 *
 * @param failures Lines that describe the devices on which the change has failed
 */
export function rolloutHoldFinding(
  resource: StagedResource,
  view: FleetView,
  failures: readonly string[],
  nowMs: number,
): Finding | undefined {
  const { metadata: { name }, status } = resource;
  const { dying, held, noun } = WORDS[resource.kind];
  const [hold, title, subject] = [rolloutHoldOf(resource), changeTitle(resource), `${noun}/${name}`];
  const [proceed, undo] = [rolloutAction(noun, "proceed", name), undoHint(resource, view)];
  const retry = rolloutAction(noun, "retry", name);
  const describe = describeAction(noun, name);
  // A crash counts against a deployment's rollout even after the container recovers. Tell the user that `retry` makes
  // the rollout forget the crash.
  const staysHeld = resource.kind === "FleetDeployment"
    ? hint`. A crash counts even after recovery; if its cause lay elsewhere, run ${retry}`
    : "";
  if (hold === undefined) {
    return !status?.rollout?.dying || hasSucceeded(status.rollout) ? undefined : {
      code: dying,
      // The finding is not urgent yet. Either only one or two devices are offline or crashing, or the rollout is
      // waiting about a minute to see whether a general outage is the cause.
      urgent: false,
      subject,
      what: `${title} may not work`,
      why: [
        dyingText(status.rollout.dying),
        ...otherChangeLines(view, subject),
        ...silentTargetLines(resource, view),
        ...failures,
      ],
      since: undefined,
      ...suggestWithNext(
        devicesAction(noun, name),
        hint`It does not count as a success until they recover${undo}${staysHeld}`,
      ),
    };
  }
  const common = { subject, since: conditionOf(resource, "Held")?.lastTransitionTime };
  // These reasons mean that a canary is unavailable or cannot run the change. Other recent changes to the fleet did not
  // cause that, so the finding does not list them as suspects.
  const isHarmless = ["NoCanaryOnline", "CanaryWithdrawn", "CanaryIncapable"].includes(hold.reason);
  const changes = isHarmless || hasSucceeded(status?.rollout) ? [] : otherChangeLines(view, subject, hold.device);
  const why = [`${hold.reason}: ${hold.message}`, ...changes, ...failures.map((line) => withoutCause(line, hold))];
  const remedy = remedyHint(resource, view);
  const nextHint = (forWaiting: string) => {
    const ending = hint`, or someone runs ${proceed}${remedy}`;
    if (targetCounts(resource).waiting > 0) return hint`${forWaiting}${ending}`;
    if (!holdRule(hold)?.outlastsTargets) return hint`No device is waiting for it${remedy}`;
    return hint`No device is waiting for it, but it stays held until the cause is gone${ending}`;
  };
  if (hasSucceeded(status?.rollout)) {
    return {
      ...common,
      code: held,
      urgent: false,
      what: "The rollout has succeeded, but it is held for new devices because other devices have problems",
      why,
      ...suggestWithNext(devicesAction(noun, name), nextHint("New devices wait until those devices recover")),
    };
  }
  const urgent = isRolloutHoldUrgent(resource, nowMs);
  if (!urgent && hold.reason === "DevicesRestarting") {
    return {
      ...common,
      code: held,
      urgent,
      what: `${title} is held: devices crashed after installing it, and have recovered since`,
      why,
      ...suggestWithNext(
        retry,
        hint`No more devices get it. If the cause lay elsewhere, ${retry} ends the hold${undo}`,
      ),
    };
  }
  if (!urgent) {
    const cure = hold.reason === "NoCanaryOnline" ? "a canary is online and not on hold" : "the cause is gone";
    // The rollout has stopped by itself and has done little harm, so the finding is not urgent.
    return {
      ...common,
      code: held,
      urgent: false,
      what: `${title} is held at ${succeededOn(resource)} of ${counted(status?.targets ?? 0, "device")}`,
      why,
      ...suggestWithNext(describe, nextHint(`No more devices get it until ${cure}`)),
    };
  }
  const areSilent = hold.reason === "DevicesSilent";
  const undoOrDescribe = isUndoOffered(resource, view) ? rolloutAction(noun, "undo", name) : describe;
  return {
    ...common,
    code: dying,
    urgent: true,
    what: `${title} is held: devices ${areSilent ? "fall silent" : "keep restarting or failing"} after installing it`,
    why: why.toSpliced(1, 0, `One of them is ${hold.device}`, ...areSilent ? silentTargetLines(resource, view) : []),
    ...suggestWithNext(
      valueRollbackFor(resource)?.suggested ?? undoOrDescribe,
      areSilent
        ? hint`No more devices get it until the silent devices are back and stay online; if they were only switched off, run ${proceed}`
        : hint`No more devices get it, but devices that have it keep it until you roll it back or apply a fix${staysHeld}`,
    ),
  };
}

/**
 * Shortens `ContainerFailed on till-1: CAUSE` to the part before the colon, if `message` already ends with that cause.
 */
function withoutCause(line: string, { message }: RolloutHold): string {
  const [, start = line, cause] = /^(.*?): (.*)$/s.exec(line) ?? [];
  return cause !== undefined && message.endsWith(cause) ? start : line;
}

/**
 * Reports devices that a past change has left offline or crashing.
 *
 * @param others Every other finding, so that no device is reported twice
 */
export function unrecoveredDeviceFindings(view: FleetView, nowMs: number, others: readonly Finding[]): Finding[] {
  const findings: Finding[] = [];
  for (const { changedImages, kind, record, record: { died, name, podmanV0, version } } of view.harmfulRollouts) {
    if (died === undefined) continue;
    const { dying: code, noun } = WORDS[kind];
    const subject = `${noun}/${name}`;
    const unrecovered = unrecoveredDevices(record, (id) => view.devices.get(id), nowMs);
    const dead = unrecovered.map(({ metadata }) => metadata.name);
    const urgent = unrecovered.filter(countsAsUrgent).length >= URGENT_DEVICES_MIN;
    const isReported = [...others, ...findings]
      .some((other) => other.code === code && other.subject === subject && (other.urgent || !urgent));
    if (dead.length === 0 || isReported) continue;
    const devices = `${died.devices.length === HISTORY_DEAD_MAX ? "at least " : ""}${counted(dead.length, "device")}`;
    const numbered = `${kind === "AgentRelease" ? "Version" : "Workload"} ${version}`;
    findings.push({
      code,
      urgent,
      subject,
      what: `${podmanV0 === undefined ? numbered : workloadTitle(podmanV0, changedImages)} has left ${devices} down`,
      why: [`Still down since they installed it: ${someNames(dead)}`, ...otherChangeLines(view, subject, dead[0])],
      since: died.at,
      next: "No undo or other change reaches a device until it connects. Restart those that stay down, or repair " +
        `the ${kind === "AgentRelease" ? "agent" : "containers"} on site; hold or retire those that must wait`,
      ...suggest(describeAction("device", dead[0])),
    });
  }
  return findings;
}
