/**
 * Predicts which devices go first, by running the operator's rollout steps on the fleet as it would be after a change.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { Awaited, RolloutHold } from "../../contracts/rollouts/rollout_record.ts";
import { counted, someNames } from "../../fleet/display/format.ts";
import { waitingText } from "../../fleet/display/waiting_text.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { isStaged, STAGED } from "../../fleet/kinds/staged.ts";
import type { StagedKind, StagedResource } from "../../fleet/ports/resource_store.ts";
import { hasFailedByChange, type Silence, silenceOf } from "../../fleet/rollout/target.ts";
import { previewAfterRollout, previewRollout, type RolloutPreview } from "../../fleet/rollout/preview.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { printable } from "../../lib/printable.ts";
import { shell } from "../../lib/shell_command.ts";
import type { Paint } from "../render/terminal.ts";
import type { OutlookChange } from "./outlook.ts";
import { type FleetState, isEdited, keyOf } from "./plan.ts";
import {
  type PredictedTarget,
  type RolloutSources,
  rolloutToPredict,
  runsAlready,
  targetsOf,
} from "./rollout_targets.ts";
import { windowLines, type WindowPreview, windowPreview } from "./window_preview.ts";

/** Which devices of a rollout would start after a change, and which would wait. `apply --dry-run -o json` prints it. */
export interface RolloutStart {
  readonly kind: StagedKind;
  readonly name: string;
  /** The canaries that would start at once. */
  readonly canaries: readonly string[];
  /** How many devices would start at once in their wave. The first wave is a sample of the targets. */
  readonly wave: number;
  /** How many devices would start at once because they have run this version successfully before. */
  readonly returning: number;
  /** How many devices could start, but are offline and would get the change only when they reconnect. */
  readonly offline: number;
  /** How many devices would get the change only after their `device hold` ends. */
  readonly onHold?: number;
  /** How many devices would get this version at once, but would keep failing until a secret or label is corrected. */
  readonly failingValues?: number;
  /** How many devices would wait only because `maxInFlight` limits how many update at once. */
  readonly queued: number;
  /** How many devices would wait for the canaries, for a later wave, or for a stopped rollout to continue. */
  readonly waiting: number;
  /** The rollout's step: the `canaries`, the `first` or a `later` wave, or `open` once no wave limits the rollout. */
  readonly step: "canaries" | "first" | "later" | "open";
  readonly hasCanaries: boolean;
  readonly paused: boolean;
  readonly hold?: RolloutHold;
  /** Why the rollout would make no progress. Set only if no device would be installing the change. */
  readonly waitingFor?: readonly Awaited[];
  /** The forecast for the devices that must wait for their change window. */
  readonly window?: WindowPreview;
}

/** The prediction of how one rollout continues after a change. */
export interface RolloutForecast {
  readonly start: RolloutStart;
  /** Whether the preview shows this rollout. A rollout that the user's change does not affect is hidden. */
  readonly isShown: boolean;
  /**
   * Whether the change can let waiting devices start, for example by resuming the rollout, retrying it or skipping its
   * change window.
   */
  readonly isRenewed: boolean;
  /** Whether no device can start, because a person has paused the rollout or it has stopped by itself. */
  readonly isStopped: boolean;
  /** Whether the rollout would alter a device: the device should get the change, and does not have it yet. */
  readonly isAltered: (deviceId: string) => boolean;
}

interface ForecastFacts {
  readonly before: FleetState;
  readonly after: FleetState;
  readonly changes: readonly OutlookChange[];
  readonly itemized: readonly { readonly kind: ResourceKind; readonly name: string }[];
  readonly sources: RolloutSources;
  readonly nowMs: number;
}

/** Predicts how each rollout in `sources` continues. The result is keyed by names such as `deployment/web`. */
export function forecastRollouts(
  { after, before, changes, itemized, nowMs, sources }: ForecastFacts,
): Map<string, RolloutForecast> {
  const courses = new Map<string, RolloutForecast>();
  const former = new Map(before.filter(isStaged).map((resource) => [keyOf(resource), resource]));
  for (const resource of after.filter(isStaged)) {
    const { kind, metadata: { name } } = resource;
    const [source, was] = [sources.get(keyOf(resource)), former.get(keyOf(resource))];
    if (source === undefined) continue;
    let isShown = source.latecomers !== undefined || isEdited(was, resource) ||
      itemized.some((item) => item.kind === kind && item.name === name);
    const targets = new Map<string, PredictedTarget>();
    const others: Silence[] = [];
    const targetOf = targetsOf(resource, source, nowMs);
    const { latecomers } = source;
    for (const change of changes) {
      if (latecomers?.has(change.device.metadata.name) === false) continue;
      const target = targetOf(change);
      const { metadata, metadata: { name: id }, status } = change.device;
      if (target === undefined) {
        if (status !== undefined) others.push(silenceOf(metadata, status));
        continue;
      }
      targets.set(id, target);
      isShown ||= change.isEdited || (kind === "AgentRelease" && change.was?.release !== name);
    }
    const { change, part, record, targets: own } = rolloutToPredict(resource, source, targets);
    const facts = { change, targets: own, nowMs, others: () => others };
    const preview = latecomers && record ? previewAfterRollout(record, facts) : previewRollout(record, facts);
    const start = startOf(resource, own, preview, windowPreview(resource, own, preview.record, nowMs));
    courses.set(keyOf(resource), {
      start,
      isShown,
      isRenewed: was !== undefined && renews(was, resource),
      isStopped: whyStopped(start) !== undefined,
      isAltered(id) {
        const isDue = own.get(id)?.stage === "due" || own.get(id)?.wait !== undefined;
        return isDue && (part === "values" || !runsAlready(resource, source, id));
      },
    });
  }
  return courses;
}

function renews(was: StagedResource, resource: StagedResource): boolean {
  if (was.spec.paused === true || was.status?.rollout?.hold !== undefined) return true;
  if (was.kind !== "FleetDeployment" || resource.kind !== "FleetDeployment") return false;
  const fields = ["revision", "window", "skipWindowFor", "skipWindowForValuesBefore"] as const;
  return fields.some((field) => !sameJson(was.spec[field], resource.spec[field]));
}

function startOf(
  resource: StagedResource,
  targets: ReadonlyMap<string, PredictedTarget>,
  { gates, record, waitingFor }: RolloutPreview,
  window: WindowPreview | undefined,
): RolloutStart {
  const { paused = false } = resource.spec;
  const members = new Set(record.members.map(({ id }) => id));
  const roles = Object.groupBy(gates.keys(), (id) => {
    const gate = paused ? undefined : gates.get(id);
    const target = targets.get(id);
    if (gate === "open" && target?.prior === "unfit" && !members.has(id)) return "unfit";
    if (target?.isOnHold && !paused) return "onHold";
    // `isOnline` is also false if the operator has not written the device's status yet, for example after an import.
    // Such a device could well be online. So count a device as offline only if it is also known to have gone silent, or
    // to have run this version successfully.
    const isOffline = !target?.isOnline && (target?.silentSinceMs !== undefined || target?.prior === "ranWell");
    if ((gate === "open" || gate === "Queued") && isOffline) return "offline";
    if (gate !== "open") return gate === "Queued" ? "queued" : "waiting";
    const failsOnValues = target?.values !== undefined && hasFailedByChange(target.values);
    if (target?.prior === "ranWell") return failsOnValues ? "failingValues" : "returning";
    return members.has(id) ? "canaries" : "wave";
  });
  const { canaries = [], offline = [], onHold, queued = [], returning = [], waiting = [], wave = [] } = roles;
  const limited = record.cohorts?.filter(({ size }) => size !== undefined) ?? [];
  const waveStep = limited.length === 0 ? "open" : limited.every((cohort) => cohort.wave === 1) ? "first" : "later";
  return defined({
    kind: resource.kind,
    name: resource.metadata.name,
    canaries: canaries.sort(),
    wave: wave.length,
    returning: returning.length,
    offline: offline.length,
    onHold: onHold?.length,
    failingValues: roles.failingValues?.length,
    queued: queued.length,
    waiting: waiting.length,
    step: record.openedAt === undefined ? "canaries" : waveStep,
    hasCanaries: record.canaries > 0,
    paused,
    hold: record.hold,
    waitingFor,
    window,
  });
}

function startingCount({ canaries, failingValues = 0, offline, queued, returning, wave }: RolloutStart): number {
  return canaries.length + failingValues + wave + returning + offline + queued;
}

/** Explains why no device would start until somebody acts. The text is printed after "nothing will start: ". */
export function whyStopped(start: RolloutStart): string | undefined {
  const { hold, kind, name, paused } = start;
  const command = (verb: string) => shell`fleetctl ${STAGED[kind].noun} ${verb} ${name}`;
  if (paused) return `it is paused until you run: ${command("resume")}`;
  if (hold === undefined || startingCount(start) > 0) return undefined;
  return `it is held, because ${printable(hold.message)}; see: ${command("status")}`;
}

/**
 * Renders which devices each rollout would start on, and which would wait.
 *
 * @param subject The qualified name of the resource that the command is about. Lines about other resources begin with
 * their name
 */
export function startLines(starts: readonly RolloutStart[], paint: Paint, subject?: string): string[] {
  const concernsDevices = (start: RolloutStart) =>
    startingCount(start) + start.waiting > 0 || start.onHold || start.window;
  return starts.filter(concernsDevices).flatMap((start) => {
    const key = qualifiedName(start.kind, start.name);
    return [...linesOf(start, paint)].map((line) => key === subject ? line : `${key}: ${line}`);
  });
}

function whenTheRestStart({ hold, step }: RolloutStart): string {
  if (hold) return `once the hold ends (${printable(hold.message)})`;
  return step === "canaries" ? "once the canaries have passed" : "in later waves";
}

function* linesOf(start: RolloutStart, paint: Paint): Iterable<string> {
  const { canaries, hasCanaries, offline, onHold, queued, returning, step, waiting, waitingFor, wave } = start;
  const stopped = whyStopped(start);
  if (stopped !== undefined) return yield paint(`NOTHING WOULD START: ${stopped}`, "bad");
  if (returning > 0) yield paint(`at once: ${counted(returning, "device")} that ran it successfully before`, "good");
  if (start.failingValues) {
    yield paint(`only once their secret or label is corrected: ${counted(start.failingValues, "device")}`, "busy");
  }
  if (offline > 0) yield paint(`offline, so only when they reconnect: ${counted(offline, "device")}`, "busy");
  if (canaries.length > 0) {
    yield paint(`canaries first: ${counted(canaries.length, "device")} (${someNames(canaries)})`, "good");
  }
  if (wave > 0 && step === "open") yield paint(`at once, as the waves are over: ${counted(wave, "device")}`, "bad");
  else if (wave > 0) {
    const first = hasCanaries ? "first wave" : "no canaries, so the first wave soaks";
    const label = step === "later" ? "in this wave" : first;
    yield `${label}: ${counted(wave, "device")}`;
  }
  if (queued > 0) yield `as maxInFlight allows: ${counted(queued, "device")}`;
  if (waiting > 0) yield `${whenTheRestStart(start)}: ${counted(waiting, "device")}`;
  if (onHold) yield paint(`on hold, so only when that ends: ${counted(onHold, "device")}`, "busy");
  // Choose the reasons to print after "it would wait for". Leave out a closed change window, which other lines report.
  // If no device is waiting, report only canaries that are switched off during their change window.
  const causes = waitingFor?.filter(({ reason }) =>
    waiting > 0 ? reason !== "Window" : reason === "CanariesOffInWindow"
  );
  if (causes?.length) yield paint(`it would wait for ${printable(waitingText(causes) ?? "")}`, "busy");
  if (start.window !== undefined) yield* windowLines(start.window, paint);
}
