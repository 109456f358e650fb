/**
 * The dry run of `apply`: which fields would change, and how many devices that would affect.
 *
 * @module
 */
import type { AgentRelease, ReleaseArtifact } from "../../contracts/releases/agent_release.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { API_VERSION, type ResourceKind } from "../../contracts/resources/resource.ts";
import { type FieldChange, fieldChangeText } from "../../fleet/display/field_changes.ts";
import { counted, joined, someNames } from "../../fleet/display/format.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { printable } from "../../lib/printable.ts";
import { shell } from "../../lib/shell_command.ts";
import type { ManifestInput, ReleaseInput } from "../manifest/decode_manifest.ts";
import { indentLines } from "../render/description.ts";
import type { Paint } from "../render/terminal.ts";
import {
  type DeploymentImpact,
  type DeviceImpact,
  type FleetImpact,
  fleetImpact,
  type ReleaseImpact,
} from "./impact.ts";
import { type ApplyResult, byName, conflictError, type FleetState, ofKind, planApply, withGeneration } from "./plan.ts";
import { startLines, whyStopped } from "./rollout_preview.ts";
import type { RolloutSources } from "./rollout_targets.ts";
import {
  earlyFailure,
  previewRun,
  previewSchedule,
  renderTaskPreview,
  type ScheduleImpact,
  type TaskImpact,
} from "./task_preview.ts";

/** A dry run cuts each changed field to this many characters. That fits an artifact with its URL and digest. */
export const FIELD_CHANGE_MAX_CHARS = 400;

/** Stands in for the metadata that the store would give a new resource. */
export const PLACEHOLDER_METADATA = { uid: "", resourceVersion: "", generation: 1, creationTimestamp: "" };

/**
 * Simulates applying the manifests, without writing anything. Returns the result of each, and the fleet as it would be
 * afterwards.
 *
 * @throws {FleetError} `E_CONFLICT` wherever a real `apply` would
 */
export function planAll(
  inputs: readonly ManifestInput[],
  before: FleetState,
): { results: ApplyResult[]; after: FleetState } {
  const releases = ofKind(before, "AgentRelease");
  refuseRebuiltVersions(newBinaries(inputs, releases), releases, ofKind(before, "Device"));
  const resources = new Map(before.map((resource) => [qualifiedName(resource.kind, resource.metadata.name), resource]));
  const results = inputs.map((input) => {
    const key = qualifiedName(input.kind, input.name);
    const stored = resources.get(key) ?? null;
    const { wanted: { name, labels, spec }, result } = planApply(input, stored);
    const metadata = { ...(stored ? withGeneration(stored, spec) : PLACEHOLDER_METADATA), name, labels };
    // The cast is needed because the compiler cannot tell that `spec` matches `kind`.
    resources.set(key, { ...stored, apiVersion: API_VERSION, kind: input.kind, metadata, spec } as FleetState[number]);
    return result;
  });
  return { results, after: [...resources.values()] };
}

/**
 * Simulates applying the manifests, and predicts the effect on devices, including that of new tasks and of schedules.
 *
 * @throws {FleetError} as {@link planAll}
 */
export function previewApply(
  inputs: readonly ManifestInput[],
  before: FleetState,
  nowMs = Date.now(),
  sources?: RolloutSources,
) {
  const { after, results } = planAll(inputs, before);
  const tasks = inputs.flatMap((input, index): TaskImpact[] => {
    if (input.kind !== "TaskRun" || results[index]?.action !== "created") return [];
    return [{ task: input.name, ...previewRun(input.spec, ofKind(after, "Device"), nowMs) }];
  });
  const allSchedules = byName(ofKind(after, "TaskSchedule"));
  const schedules = inputs.flatMap(({ kind, name }) => {
    const applied = kind === "TaskSchedule" && allSchedules.get(name);
    return applied ? [previewSchedule(applied, ofKind(after, "Device"), nowMs)] : [];
  });
  return { results, after, impact: fleetImpact(before, after, inputs, nowMs, sources), tasks, schedules };
}

export function renderPreview(
  results: readonly ApplyResult[],
  impact: FleetImpact,
  paint: Paint,
  tasks: readonly TaskImpact[] = [],
  schedules: readonly ScheduleImpact[] = [],
): string {
  const effects = new Map<string, string>();
  const add = (kind: ResourceKind, name: string, text: string) => effects.set(qualifiedName(kind, name), text);
  for (const one of impact.releases) add("AgentRelease", one.release, indentLines(releaseLines(one)));
  for (const one of impact.deployments) add("FleetDeployment", one.deployment, indentLines(deploymentLines(one)));
  for (const one of impact.devices) add("Device", one.device, indentLines(deviceLines(one)));
  for (const one of tasks) add("TaskRun", one.task, renderTaskPreview(one, paint));
  for (const one of schedules) add("TaskSchedule", one.schedule, renderTaskPreview(one, paint));
  const starts = new Map(impact.rollouts.map((start) => [qualifiedName(start.kind, start.name), start]));
  const parts = results.map(({ kind, name, action, changes }) => {
    const resource = qualifiedName(kind, name);
    const diff = indentLines(changes.map((change) => changeLine(change, paint)));
    const start = starts.get(resource);
    starts.delete(resource);
    const order = indentLines(startLines(start ? [start] : [], paint, resource));
    return `${resource} ${action} (dry run)\n${diff}${effects.get(resource) ?? ""}${order}`;
  });
  // Also print the rollouts of releases and deployments that are not in the manifests. A new or edited device can
  // become a target of such a rollout.
  parts.push(...startLines([...starts.values()], paint).map((line) => `${line}\n`));
  const viable = tasks.filter((task) => earlyFailure(task) === undefined);
  const upgraded = new Set(viable.flatMap(({ devices, reboot }) => reboot ? [] : devices));
  const rebooted = new Set(viable.flatMap(({ devices, reboot }) => reboot ? devices : []));
  const total = impactText(impact, upgraded.size, rebooted.size);
  return `${parts.join("")}nothing was changed; applying this would ${total}${schedules.length > 0 ? " now" : ""}\n`;
}

/** Previews a single release like {@link renderPreview}, but without the heading and the closing summary. */
export function releasePreviewLines({ changes, kind, name }: ApplyResult, impact: FleetImpact, paint: Paint): string[] {
  return [
    ...changes.map((change) => changeLine(change, paint)),
    ...impact.releases.flatMap((release) => [...releaseLines(release)]),
    ...startLines(impact.rollouts, paint, qualifiedName(kind, name)),
  ];
}

/** The maximum number of causes to list on one line of the preview. */
const NAMED_MAX = 5;

/**
 * Explains why a release or deployment would start on no device. Returns a map from a name such as `deployment/web` to
 * the reason. It covers only the resources in `releases` and `deployments`, and omits those whose targets are all up to
 * date.
 */
export function whyNothingStarts({ deployments, releases, rollouts }: FleetImpact): Map<string, string> {
  const starts = new Map(rollouts.map((start) => [qualifiedName(start.kind, start.name), start]));
  const reasons = new Map<string, string>();
  const explain = (key: string, targets: number, obstacles: string | false | undefined) => {
    const start = starts.get(key);
    const why = targets === 0 ? "it targets no device" : (start?.waiting ? whyStopped(start) : undefined) ?? obstacles;
    if (why) reasons.set(key, why);
  };
  for (const { others, outrankedBy, release, targets, tied, wouldUpgrade } of releases) {
    const key = qualifiedName("AgentRelease", release);
    const { UpToDate: _current, Upgrading: upgrading, ...rest } = others;
    const obstacles = reasonCounts(rest);
    const why = joined([`no target can upgrade (${obstacles})`, retryText({ others, release })], "; ");
    explain(key, targets, wouldUpgrade === 0 && !upgrading && obstacles && why);
    if (targets === 0 && outrankedBy) reasons.set(key, `its devices follow ${higherPriorityText(outrankedBy)}`);
    if (targets === 0 && tied > 0) reasons.set(key, "another release of the same priority matches its devices");
  }
  for (const { deployment, targets, unfit = [] } of deployments) {
    const isHopeless = unfit.reduce((sum, { devices }) => sum + devices.length, 0) === targets;
    const causes = joined(unfit.slice(0, NAMED_MAX).map(({ error }) => printable(error)), "; ");
    explain(qualifiedName("FleetDeployment", deployment), targets, isHopeless && `no target can run it (${causes})`);
  }
  return reasons;
}

/** Says how to retry a release where it has failed. Undefined if it has failed on none of its targets. */
function retryText({ others, release }: Pick<ReleaseImpact, "others" | "release">): string | undefined {
  const failed = (others.Failed ?? 0) + (others.RolledBack ?? 0);
  if (failed === 0) return undefined;
  const retry = shell`fleetctl release retry ${release}`;
  return `it has failed before on ${counted(failed, "device")}; to try again there, run: ${retry}`;
}

function higherPriorityText(releases: readonly string[]): string {
  return `${releases.length === 1 ? "a release" : "releases"} of higher priority (${someNames(releases.toSorted())})`;
}

/** Formats the number of devices for each reason, such as `1 NoArtifact, 2 UpToDate`. */
function reasonCounts(others: ReleaseImpact["others"]): string | undefined {
  return joined(Object.entries(others).sort().map(([reason, count]) => `${count} ${reason}`));
}

/** Describes what a change does to devices, in words that complete the sentence "This would …". */
export function impactText(
  { downgrades = 0, newAttempts, removals = 0, workloadsChanged }: Pick<
    FleetImpact,
    "downgrades" | "newAttempts" | "removals" | "workloadsChanged"
  >,
  systemUpgrades = 0,
  reboots = 0,
): string {
  const on = (count: number, effect: string) => count > 0 ? `${effect} on ${counted(count, "device")}` : undefined;
  const effects = [
    on(downgrades, "downgrade the agent"),
    on(newAttempts - downgrades, "start an upgrade"),
    removals > 0 ? removalText(removals) : undefined,
    on(workloadsChanged - removals, "change containers"),
    on(systemUpgrades, "upgrade the operating system"),
    on(reboots, "start a reboot"),
  ];
  return joined(effects, " and ") ?? "start no upgrades and change no containers";
}

export function removalText(devices: number): string {
  return `remove containers from ${counted(devices, "device")}`;
}

export function changeLine(change: FieldChange, paint: Paint): string {
  const tone = change.from === undefined ? "good" : change.to === undefined ? "bad" : "busy";
  return paint(bounded(printable(fieldChangeText(change)), FIELD_CHANGE_MAX_CHARS), tone);
}

function* releaseLines(impact: ReleaseImpact): Iterable<string> {
  const { targets, wouldUpgrade, others, gained, lost, outrankedBy, tied } = impact;
  const reasons = reasonCounts(others);
  const rest = reasons === undefined ? "" : `; would not: ${reasons}`;
  yield `targets ${counted(targets, "device")}: ${wouldUpgrade} would upgrade${rest}`;
  const retry = retryText(impact);
  if (retry !== undefined) yield retry;
  if (gained > 0) yield `${counted(gained, "device")} would move to this release`;
  if (lost > 0) yield `${counted(lost, "device")} would leave this release`;
  if (outrankedBy !== undefined) yield `some matching devices would follow ${higherPriorityText(outrankedBy)}`;
  if (tied > 0) yield `${counted(tied, "device")} would also match a release of the same priority, and install neither`;
}

function* deploymentLines(impact: DeploymentImpact): Iterable<string> {
  const { changed, gained, lost, targets, unfit = [] } = impact;
  yield `targets ${counted(targets, "device")}: ${gained} would newly get it, ${changed} would change containers`;
  for (const { devices, error } of unfit) {
    const names = someNames(devices.toSorted());
    yield `${devices.length} of them cannot run it (${names}): ${printable(error)}`;
  }
  if (lost > 0) yield `${counted(lost, "device")} would leave this deployment and remove its containers`;
}

function* deviceLines({ before, after, deployments: { changed, gained, lost } }: DeviceImpact): Iterable<string> {
  yield before === after ? `release: ${after}` : `release: ${before} -> ${after}`;
  const prefixNames = (sign: string, names: readonly string[]) => names.map((name) => sign + name);
  const names = [...prefixNames("+", gained), ...prefixNames("~", changed), ...prefixNames("-", lost)];
  if (names.length > 0) yield `deployments: ${bounded(names.join(" "), FIELD_CHANGE_MAX_CHARS)}`;
}

// The code below ensures that an agent version identifies one binary. A device never reinstalls the version it runs, so
// a rebuilt binary released under the same version would show as complete without reaching any device.

/** A stored release, or one that is about to be applied and has no status yet. */
type ReleaseWithStatus = Pick<AgentRelease, "status"> & {
  readonly name: string;
  readonly spec: Pick<AgentRelease["spec"], "version" | "artifacts">;
};

/**
 * Returns the release manifests that are new, or that change a stored release's version or one of its SHA-256 digests.
 */
export function newBinaries(inputs: readonly ManifestInput[], releases: readonly AgentRelease[]): ReleaseInput[] {
  return inputs.flatMap((input) => {
    if (input.kind !== "AgentRelease") return [];
    const stored = releases.find(({ metadata }) => metadata.name === input.name)?.spec;
    const isSame = stored !== undefined && stored.version === input.spec.version &&
      input.spec.artifacts.every((artifact) => !stored.artifacts.some((known) => isRebuilt(artifact, known)));
    return isSame ? [] : [input];
  });
}

/**
 * Checks that no release document reuses a version for a different binary.
 *
 * @throws {FleetError} `E_CONFLICT` if an input's version is already released or running with another SHA-256
 */
export function refuseRebuiltVersions(
  inputs: readonly ReleaseInput[],
  releases: readonly AgentRelease[],
  devices: readonly Device[],
): void {
  const released: ReleaseWithStatus[] = releases.map(({ metadata, spec, status }) =>
    defined({ name: metadata.name, spec, status })
  );
  for (const input of inputs) {
    const why = rebuiltVersion(input, released, devices);
    if (why !== undefined) throw conflictError("apply", "AgentRelease", input.name, why);
    released.push(input);
  }
}

function rebuiltVersion(
  { spec: { version, artifacts } }: ReleaseInput,
  releases: readonly ReleaseWithStatus[],
  devices: readonly Device[],
): string | undefined {
  const raise = `raise the version (${version.split("+")[0]}+build.2 is enough)`;
  for (const release of releases) {
    if (release.spec.version !== version || reachedNobody(release)) continue;
    const other = release.spec.artifacts.find((known) => artifacts.some((artifact) => isRebuilt(artifact, known)));
    if (other === undefined) continue;
    return `release ${release.name} has ${version} with another SHA-256 for ${other.arch}, ${other.form}: ${raise}; ` +
      "or, if no device has that binary, delete that release first";
  }
  for (const { metadata, status } of devices) {
    const { agentVersion, arch, binarySha256: sha256, form } = status ?? {};
    if (agentVersion !== version) continue;
    if (sha256 === undefined || !artifacts.some((artifact) => isRebuilt(artifact, { arch, form, sha256 }))) continue;
    return `${metadata.name} runs ${version} with another SHA-256: ${raise}`;
  }
  return undefined;
}

function isRebuilt(
  { arch, form, sha256 }: ReleaseArtifact,
  known: { readonly arch: string | undefined; readonly form: string | undefined; readonly sha256: string },
): boolean {
  return known.arch === arch && known.form === form && known.sha256 !== sha256;
}

/** Whether no target managed to install the release, so that a wrong SHA-256 can safely be corrected. */
function reachedNobody({ status }: ReleaseWithStatus): boolean {
  if (status === undefined) return false;
  const { current, failed, ineligible, rollout, targets } = status;
  // If every canary has failed, no device has the release: other targets upgrade only after the canaries have passed.
  const failedOnCanaries = rollout?.hold?.reason === "CanaryFailed" && failed >= rollout.canaries && current === 0;
  return failedOnCanaries || (targets > 0 && failed + ineligible === targets);
}
