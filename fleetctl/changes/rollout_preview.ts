/**
 * Predicts who goes first: the operator's own step of each rollout, on the fleet as it would be after a change.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import { defined } from "../../contracts/defined.ts";
import type { Device, DeviceStatus } from "../../contracts/device_resource.ts";
import type { ResourceKind } from "../../contracts/resource.ts";
import { place } from "../../contracts/placement.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import type { RolloutHold, RolloutRecord } from "../../contracts/rollout.ts";
import { grantedGroups } from "../../fleet/devices/holds.ts";
import { processNumber } from "../../fleet/devices/shared_id.ts";
import { counted, someNames } from "../../fleet/display/format.ts";
import { type DeploymentOnDevice, type FleetAccess, reportedValue } from "../../fleet/fleet_access.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { isStaged, STAGED } from "../../fleet/kinds/staged.ts";
import { releaseChange, targetOf } from "../../fleet/releases/rollout.ts";
import type { StagedKind, StagedResource } from "../../fleet/resource_store.ts";
import { isCanary, type Target } from "../../fleet/rollout/canaries.ts";
import { previewRollout } from "../../fleet/rollout/preview.ts";
import { sameJson } from "../../fleet/same_json.ts";
import { printable } from "../../lib/printable.ts";
import { shell } from "../../lib/shell_command.ts";
import type { Paint } from "../render/terminal.ts";
import type { DeviceChange } from "./outlook.ts";
import { byName, type FleetState, isEdited, keyOf, ofKind } from "./plan.ts";

/** How a rollout would go on. `apply --dry-run -o json` prints it. */
export interface RolloutStart {
  readonly kind: StagedKind;
  readonly name: string;
  /** The canaries that would start at once. */
  readonly canaries: readonly string[];
  /** How many would start at once in their wave. The operator takes them in the order in which it comes to them. */
  readonly wave: number;
  /** How many would start at once because they have run it well before. */
  readonly returning: number;
  /** How many would wait only for a slot of `maxInFlight`. */
  readonly queued: number;
  /** How many would wait for the canaries, a later wave, or the end of a pause or hold. */
  readonly waiting: number;
  /** `canaries` until they have passed; `first` and `later` are waves; `open` if nothing limits it any more. */
  readonly step: "canaries" | "first" | "later" | "open";
  readonly hasCanaries: boolean;
  readonly paused: boolean;
  readonly hold?: RolloutHold;
}

/** What a rollout's step depends on, besides the resources. */
export interface RolloutSource {
  readonly record: RolloutRecord | undefined;
  /** By device id. Empty for a release. */
  readonly entries: ReadonlyMap<string, DeploymentOnDevice>;
  /** Of the devices that are soaking. */
  readonly vitals: ReadonlyMap<string, Vitals>;
}

type Vitals = Pick<Target, "heartbeatAtMs" | "process">;

/** By qualified name. Only these rollouts are predicted. */
export type RolloutSources = ReadonlyMap<string, RolloutSource>;

/**
 * Reads the sources of the rollouts that a change may affect. One that is unavailable is inferred from the statuses.
 *
 * @param named Qualified names to include even if they do not change
 */
export async function readRolloutSources(
  fleet: FleetAccess,
  { after, before }: { readonly before: FleetState; readonly after: FleetState },
  named: readonly string[] = [],
): Promise<RolloutSources> {
  const former = new Map(before.map((resource) => [keyOf(resource), resource]));
  const formerDevices = byName(ofKind(before, "Device"));
  const edited = ofKind(after, "Device").filter((device) => isEdited(formerDevices.get(device.metadata.name), device));
  const places = ({ spec }: StagedResource, device: Device) =>
    place(spec, { groups: grantedGroups(device), labels: device.metadata.labels ?? {} }).placed;
  // Any release may inherit the devices of another.
  const specs = (state: FleetState) => ofKind(state, "AgentRelease").map(({ spec }) => spec);
  const areReleasesEdited = !sameJson(specs(before), specs(after));
  const sources = new Map<string, RolloutSource>();
  for (const resource of after.filter(isStaged)) {
    const key = keyOf(resource);
    const isAffected = named.includes(key) || isEdited(former.get(key), resource) ||
      (resource.kind === "AgentRelease" && areReleasesEdited) || edited.some((device) => places(resource, device));
    if (!isAffected) continue;
    // An imported resource is new to the store, but not to the devices.
    const isNew = resourceIdentity(resource.metadata).uid === "";
    sources.set(
      key,
      isNew ? { record: undefined, entries: new Map(), vitals: new Map() } : await readSource(fleet, resource),
    );
  }
  return sources;
}

async function readSource(fleet: FleetAccess, { kind, metadata }: StagedResource): Promise<RolloutSource> {
  const record = reportedValue(await fleet.rolloutRecord(kind, metadata.name));
  const deploymentId = resourceIdentity(metadata).uid;
  const entries = kind === "FleetDeployment" ? (await fleet.deployments({ deploymentId })).found : [];
  const soaking = [...record?.members ?? [], ...record?.cohorts?.flatMap(({ soaks }) => soaks) ?? []]
    .filter(({ soak }) => soak !== undefined);
  const vitals = await Promise.all(soaking.map(async ({ id }) => [id, await readVitals(fleet, id)] as const));
  return { record, entries: new Map(entries.map((entry) => [entry.deviceId, entry])), vitals: new Map(vitals) };
}

async function readVitals(fleet: FleetAccess, id: string): Promise<Vitals> {
  const [info, beat] = await Promise.all([fleet.info(id), fleet.heartbeat(id)]);
  return {
    heartbeatAtMs: beat.kind === "value" ? beat.receivedAtMs : undefined,
    process: info.kind === "value" ? { id: processNumber(info.value), sinceMs: info.receivedAtMs } : undefined,
  };
}

/** A rollout before and after a change. */
export interface Course {
  readonly start: RolloutStart;
  /** Whether the change concerns it, rather than only a release beside it. */
  readonly isShown: boolean;
  /** Paused or held. */
  readonly wasStopped: boolean;
  readonly isStopped: boolean;
  /** Whether a device has yet to be given the change. */
  readonly isAltered: (deviceId: string) => boolean;
}

interface CourseFacts {
  readonly before: FleetState;
  readonly after: FleetState;
  readonly changes: readonly DeviceChange[];
  readonly itemized: readonly { readonly kind: ResourceKind; readonly name: string }[];
  readonly sources: RolloutSources;
  readonly nowMs: number;
}

/** By qualified name. */
export function predictCourses({ after, before, changes, itemized, nowMs, sources }: CourseFacts): Map<string, Course> {
  const courses = new Map<string, Course>();
  const former = new Map(before.filter(isStaged).map((resource) => [keyOf(resource), resource]));
  for (const resource of after.filter(isStaged)) {
    const { kind, metadata: { name } } = resource;
    const [source, was] = [sources.get(keyOf(resource)), former.get(keyOf(resource))];
    if (source === undefined || resource.kind !== "AgentRelease") continue;
    let isShown = isEdited(was, resource) || itemized.some((item) => item.kind === kind && item.name === name);
    const targets = new Map<string, Target>();
    for (const change of changes) {
      const target = predictTarget(resource, change, source);
      if (target === undefined) continue;
      targets.set(change.device.metadata.name, target);
      isShown ||= change.isEdited || (kind === "AgentRelease" && change.was?.release !== name);
    }
    const start = predictStart(resource, targets, source.record, nowMs);
    courses.set(keyOf(resource), {
      start,
      isShown,
      wasStopped: was?.spec.paused === true || was?.status?.rollout?.hold !== undefined,
      isStopped: whyStopped(start) !== undefined,
      isAltered: (id) => targets.get(id)?.stage === "due",
    });
  }
  return courses;
}

const UNREPORTED: DeviceStatus = { liveness: "Unknown", livenessSince: "", quarantined: false, failedIdentities: [] };

/** A pause is left to {@link predictStart}, which counts the devices that it keeps waiting. */
function predictTarget(
  resource: StagedResource,
  { device, will }: DeviceChange,
  source: RolloutSource,
): Target | undefined {
  const { metadata: { name: id }, status = UNREPORTED } = device;
  if (resource.kind === "FleetDeployment") {
    if (!will.deployments.has(resource.metadata.name)) return undefined;
    return undefined;
  }
  if (will.release !== resource.metadata.name) return undefined;
  return targetOf(resource, {
    status: {
      ...status,
      desiredRelease: will.release,
      desiredReason: will.reason === "Paused" ? "Pending" : will.reason,
    },
    hasCanaryLabel: isCanary(device.metadata),
    heartbeatAtMs: undefined,
    process: undefined,
    reportRevision: undefined,
    ...source.vitals.get(id),
  });
}

function predictStart(
  resource: AgentRelease,
  targets: ReadonlyMap<string, Target>,
  stored: RolloutRecord | undefined,
  nowMs: number,
): RolloutStart {
  const { gates, record } = previewRollout(releaseChange(resource), targets, nowMs, stored);
  const { paused = false } = resource.spec;
  const members = new Set(record.members.map(({ id }) => id));
  const roles = Object.groupBy(gates.keys(), (id) => {
    const gate = paused ? undefined : gates.get(id);
    if (gate !== "open") return gate === "Queued" ? "queued" : "waiting";
    return targets.get(id)?.hasRunBefore ? "returning" : members.has(id) ? "canaries" : "wave";
  });
  const { canaries = [], queued = [], returning = [], waiting = [], wave = [] } = roles;
  const limited = record.cohorts?.filter(({ size }) => size !== undefined) ?? [];
  const waveStep = limited.length === 0 ? "open" : limited.every((cohort) => cohort.wave === 1) ? "first" : "later";
  return defined({
    kind: resource.kind,
    name: resource.metadata.name,
    canaries: canaries.sort(),
    wave: wave.length,
    returning: returning.length,
    queued: queued.length,
    waiting: waiting.length,
    step: record.openedAt === undefined ? "canaries" : waveStep,
    hasCanaries: record.canaries > 0,
    paused,
    hold: record.hold,
  });
}

function startingCount({ canaries, queued, returning, wave }: RolloutStart): number {
  return canaries.length + wave + returning + queued;
}

/** Why no device would start until somebody acts. Completes "nothing will start: ". */
export function whyStopped(start: RolloutStart): string | undefined {
  const { hold, kind, name, paused } = start;
  const command = (verb: string) => shell`fleetctl ${STAGED[kind].noun} ${verb} ${name}`;
  if (paused) return `it is paused until you run: ${command("resume")}`;
  if (hold === undefined || startingCount(start) > 0) return undefined;
  return `it is held, because ${printable(hold.message)}; see: ${command("status")}`;
}

/** @param subject The qualified name that the reader has in mind. Lines about other resources begin with theirs */
export function startLines(starts: readonly RolloutStart[], paint: Paint, subject?: string): string[] {
  return starts.filter((start) => startingCount(start) + start.waiting > 0).flatMap((start) => {
    const key = qualifiedName(start.kind, start.name);
    return [...linesOf(start, paint)].map((line) => key === subject ? line : `${key}: ${line}`);
  });
}

function* linesOf(start: RolloutStart, paint: Paint): Iterable<string> {
  const { canaries, hasCanaries, hold, queued, returning, step, waiting, wave } = start;
  const stopped = whyStopped(start);
  if (stopped !== undefined) return yield paint(`NOTHING WOULD START: ${stopped}`, "bad");
  if (returning > 0) yield paint(`at once: ${counted(returning, "device")} that ran it well before`, "good");
  if (canaries.length > 0) {
    yield paint(`canaries first: ${counted(canaries.length, "device")} (${someNames(canaries)})`, "good");
  }
  if (wave > 0 && step === "open") yield paint(`at once, as the waves are over: ${counted(wave, "device")}`, "bad");
  else if (wave > 0) {
    const label = step === "later"
      ? "in this wave"
      : hasCanaries
      ? "first wave"
      : "no canaries, so the first wave soaks";
    yield `${label}: ${counted(wave, "device")}`;
  }
  if (queued > 0) yield `as maxInFlight allows: ${counted(queued, "device")}`;
  const until = hold
    ? `the hold ends (${printable(hold.message)})`
    : step === "canaries"
    ? "the canaries have passed"
    : "";
  if (waiting > 0) yield `in later waves${until && `, once ${until}`}: ${counted(waiting, "device")}`;
}
