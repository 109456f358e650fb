/**
 * Makes a device's entry. It is the device's *turn* in a rollout if the record lets it start (`gateOf`). The first of
 * these *moves* that applies gives the entry:
 *
 * 1. `withdrawChange` withdraws a change from an offline device that has lost its turn.
 * 2. `presentWorkload` sends the spec's workload on the device's turn.
 * 3. `stableWorkload` sends the newest stable workload to a device that waits with an older one, or with none.
 * 4. `latestValues` sends edited secrets and labels on the device's turn.
 * 5. `stableValues` sends the values that have become stable to a device that still lacks them.
 * 6. `presentSettings` updates what restarts nothing.
 *
 * A device moves only forward: to the present workload or the latest values when its turn comes, and until then to the
 * stable ones. It also keeps an unstable change that a newer one has replaced in the spec, because the stable workload
 * may not read the data that this one has written.
 *
 * Two kinds of new device get no entry yet: one that has not said whether it supports the secrets, and one whose entry
 * would name a secret whose rollout is held.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import {
  type EntryContent,
  RAN_WELL_MAX,
  type StagedEntry,
  type Suspect,
} from "../../contracts/deployments/deployment_rollout.ts";
import { schemaNeededBy } from "../../contracts/deployments/entry_schema.ts";
import type { DesiredDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { DeviceValues } from "../../contracts/containers/secrets.ts";
import { gateOf } from "../rollout/gate.ts";
import { sameJson } from "../resources/same_json.ts";
import { latestLogins, namedBy } from "../secrets/device_values.ts";
import { isFailing, isSuspectUnstable, nextSuspect, suspectOf } from "./blame.ts";
import { entryContent, reportedEntry, workloadEntry } from "./entries.ts";
import { isUnhealthy } from "./health.ts";
import { changedAtMs, hasAnswered, reportedVersion, valuesMayFix } from "./reports.ts";
import {
  deploymentChange,
  isStableVersion,
  type Part,
  type StagedDeployment,
  type WorkloadView,
} from "./staged_deployment.ts";
import { canWithdraw, type DeploymentStanding, isEntryUndelivered, ranWell, standingOf } from "./standing.ts";
import { namesHeldSecret, valuesFor, valuesWith } from "./values.ts";

/** Whether a rollout lets a device start. While that is `undecided`, the device's entry stays as it is. */
type Turn = "open" | "closed" | "undecided";

/** What becomes of a device's entry. Without `put` or `withdraw` it stays as it is, or stays absent. */
export interface Assignment {
  readonly put?: StagedEntry;
  readonly withdraw?: true;
  /** Set if the device may run the deployment without an entry, so that it must not be told to remove anything. */
  readonly mayRun?: true;
  /** The turn that a rollout's record must still give the device. The operator checks this before it writes. */
  readonly reliesOn?: readonly [Part, Turn];
}

/** A device's documents, with its state and its turn in each of the two rollouts. */
interface Assignee extends WorkloadView {
  readonly standing: DeploymentStanding;
  readonly turns: Readonly<Record<Part, Turn>>;
  readonly isOnline: boolean;
}

type Move = Assignment | undefined;

export function assignEntry(
  deployment: StagedDeployment,
  view: WorkloadView,
  standing = standingOf(deployment, view),
): Assignment {
  const { device: { metadata, status }, entry, isOnHold, source, unknown } = view;
  if (isOnHold) return {};
  const turnOf = (part: Part): Turn => {
    const target = standing[part];
    const gate = target && gateOf(deployment.records[part], deployment.resource.spec, metadata.name, target);
    if (gate === undefined || deployment.resource.spec.paused || target?.isOutsideWindow) return "closed";
    return gate === "open" || gate === "undecided" ? gate : "closed";
  };
  const turns = { version: turnOf("version"), values: turnOf("values") };
  const assignee = { ...view, standing, turns, isOnline: status?.liveness === "Online" };
  // If a restore has lost the record of what a device runs, the device stays as it is until its wave. Edited values
  // wait until their round has begun, because the entry names that round.
  const moves = unknown !== undefined || standing.edit !== undefined
    ? [withdrawChange, presentWorkload, latestValues]
    : [withdrawChange, presentWorkload, stableWorkload, latestValues, stableValues, presentSettings];
  const assignment = moves.values().map((move) => move(deployment, assignee)).find(Boolean) ?? {};
  const { put } = assignment;
  if (put === undefined) return assignment;

  // Until the device reports, nobody knows whether its agent supports secrets.
  const isSet = (name: string) => source !== undefined && source.catalog.candidates("secret", name, source).length > 0;
  if (status?.agentVersion === undefined && namedBy(put.podmanV0).secrets.some(isSet)) return {};
  // A new device gets a stable workload without waiting for a wave, so it would get a secret whose rollout is held.
  if (entry === undefined && view.report === undefined && namesHeldSecret(deployment, put.values)) return {};
  const schema = schemaNeededBy(put);
  const logins = source && latestLogins(put.podmanV0, source, entry?.document);
  return { ...assignment, put: defined({ ...put, schema, logins }) };
}

/** Withdraws a change from an offline device that has lost its turn, so that it does not start when it returns. */
function withdrawChange(deployment: StagedDeployment, view: Assignee): Move {
  const { entry, report, standing, turns } = view;
  if (entry === undefined || !isEntryUndelivered(view) || !canWithdraw(deployment, view)) return undefined;
  // If the device runs the entry's workload already, then only the values are new to it.
  const part = report?.generation === entry.generation ? "values" : "version";
  const isBeingRolledOut = standing[part]?.toldAtMs !== undefined;
  const isUnstableWorkload = part === "version" && !isStableVersion(deployment, entry.version);
  if (!(isBeingRolledOut || isUnstableWorkload) || turns[part] !== "closed") return undefined;
  const reliesOn = [part, "closed"] as const;
  const running = report && reportedEntry(deployment, view, report);
  // The entry that a failing device never received has inherited the suspect of the failure, so that suspect is kept.
  const suspect = isFailing(deployment, view) ? suspectOf(deployment, entry) : "version";
  if (running) return { put: withDeviceHistory(deployment, view, running, suspect), reliesOn };
  const stable = stableEntry(deployment);
  return stable ? { put: withWorkload(deployment, view, stable), reliesOn } : { withdraw: true, reliesOn };
}

function presentWorkload(deployment: StagedDeployment, view: Assignee): Move {
  const { resource, workloadGeneration } = deployment;
  const { entry, isOnline, report, turns } = view;
  if (turns.version !== "open" || entry?.identity === deploymentChange(resource).identity) return undefined;
  // After a restore, even a device's liveness is the backup's. If this entry were sent to a device that is away, a hold
  // would replace the entry with what the backup shows.
  if (view.unknown !== undefined && (!isOnline || view.heartbeatAtMs === undefined)) return undefined;
  const present = workloadEntry(resource, resource.spec, workloadGeneration);
  // A retry would change nothing on an offline device that has the workload.
  if (!isOnline && entry !== undefined && entry.version === present.version && hasAnswered(entry, report)) return;
  const put = withWorkload(deployment, view, present);
  const isSafe = isOnline || isStableVersion(deployment) || couldWithdraw(deployment, view, put);
  return isSafe ? { put, reliesOn: ["version", "open"] } : undefined;
}

/** Whether a hold could still withdraw this entry from an offline device, once it has replaced the present entry. */
function couldWithdraw(deployment: StagedDeployment, view: WorkloadView, put: StagedEntry): boolean {
  // Without a report, only the present entry tells what the device may run.
  if (view.report === undefined) return canWithdraw(deployment, view);
  return canWithdraw(deployment, { ...view, entry: { ...entryContent(put), receivedAtMs: view.report.receivedAtMs } });
}

function stableWorkload(deployment: StagedDeployment, view: Assignee): Move {
  const { entry, standing, turns } = view;
  const stable = stableEntry(deployment);
  if (stable === undefined || turns.version !== "closed" || standing.version?.toldAtMs !== undefined) return undefined;
  const isBehind = entry === undefined ||
    (!deployment.resource.spec.paused && entry.generation < stable.generation && entry.version !== stable.version);
  return isBehind ? { put: withWorkload(deployment, view, stable), reliesOn: ["version", "closed"] } : undefined;
}

/**
 * Sends edited secrets and labels, but only to an online device: nothing would withdraw a bad value from an offline
 * one.
 */
function latestValues(deployment: StagedDeployment, view: Assignee): Move {
  const { entry, isOnline, report, source, standing: { values: target }, turns } = view;
  if (entry === undefined || !isOnline || target?.stage !== "due" || target.toldAtMs !== undefined) return undefined;
  const { latest: values } = valuesFor(deployment, source, entry.document.podmanV0, entry.document);
  const round = deployment.records.values?.round?.id;
  const next = defined({ ...withValues(entry, values), round });
  // The new value may be the fix, and can do no more harm here.
  if (valuesMayFix(report) && isSuspectUnstable(deployment, view)) {
    const suspect = suspectOf(deployment, entry);
    // The device joins the round only if values broke it. A workload's failure must not count against the round.
    const fixed = defined({ ...next, round: suspect === "values" ? round : entry.round });
    return { put: withDeviceHistory(deployment, view, fixed, suspect) };
  }
  if (turns.values !== "open") return undefined;
  return {
    put: withDeviceHistory(deployment, view, next, nextSuspect(deployment, view, "values")),
    reliesOn: ["values", "open"],
  };
}

function stableValues(deployment: StagedDeployment, view: Assignee): Move {
  const { entry, isOnline, source } = view;
  if (entry === undefined || deployment.resource.spec.paused) return undefined;
  const { stable: values } = valuesFor(deployment, source, entry.document.podmanV0, entry.document);
  if (sameJson(values, entry.document.values)) return undefined;
  // An offline device keeps an unstable change in its entry, so that its silence still counts against that change.
  if (!isOnline && isSuspectUnstable(deployment, view)) return undefined;
  const suspect = nextSuspect(deployment, view, suspectOf(deployment, entry));
  // This needs no turn. `reliesOn` only makes the operator check that the record which calls the values stable is
  // current.
  return { put: withDeviceHistory(deployment, view, withValues(entry, values), suspect), reliesOn: ["values", "open"] };
}

/** Updates `rollBack` and the registry logins. They restart nothing, so they do not wait for a wave. */
function presentSettings({ resource }: StagedDeployment, { entry, isOnline, report }: Assignee): Move {
  // If an offline device's unanswered entry were rewritten, the device would seem to have left before it was sent.
  if (entry === undefined || !(isOnline || hasAnswered(entry, report))) return undefined;
  const { metadata: { name }, spec: { rollBack } } = resource;
  const isPresent = entry.version === deploymentChange(resource).content;
  return { put: isPresent ? defined({ ...entry.stored, name, rollBack }) : entry.stored };
}

/**
 * The entry with the newest stable workload, for devices that wait for their wave. Undefined while the spec itself is
 * stable, because new devices would then skip the waves.
 */
function stableEntry(deployment: StagedDeployment): DesiredDeployment | undefined {
  const [stable] = deployment.stable;
  if (stable?.podmanV0 === undefined || isStableVersion(deployment)) return undefined;
  return workloadEntry(deployment.resource, { ...stable, podmanV0: stable.podmanV0 }, stable.generation);
}

function withValues(entry: EntryContent, values: DeviceValues | undefined): StagedEntry {
  return defined({ ...entry.stored, values, changedAtMs: undefined });
}

/** The entry with another workload. The device keeps its values. */
function withWorkload(deployment: StagedDeployment, view: WorkloadView, document: DesiredDeployment): StagedEntry {
  const { entry, report } = view;
  // After a restore, two workloads can have the same generation. An older agent reports only the generation, so its
  // report on one workload would be mistaken for a report on the other.
  const lastGeneration = entry?.generation ?? report?.generation;
  const isNumberUsed = document.generation === lastGeneration;
  const generation = isNumberUsed ? document.generation + 1 : document.generation;
  const isRetry = report !== undefined && reportedVersion(report, [entry]) === document.version;
  const values = valuesWith(deployment, view, document.podmanV0);
  const retried = isRetry ? report.generation : undefined;
  const next = defined({ ...document, generation, values, retried, round: entry?.round });
  // A retry changes nothing on a device that has not failed, so it is not that device's latest change.
  const isSame = entry?.version === document.version && sameJson(values, entry?.document.values);
  if (isRetry && isSame && entry !== undefined && report.phase !== "failed") {
    const atMs = hasAnswered(entry, report) ? changedAtMs(entry, report) : entry.changedAtMs ?? entry.receivedAtMs;
    return withDeviceHistory(deployment, view, defined({ ...next, changedAtMs: atMs }), suspectOf(deployment, entry));
  }
  const suspect = nextSuspect(deployment, view, "version");
  // If a failing device gets a stable version and still fails, the fault is the device's.
  const isCleared = suspect === "version" && isFailing(deployment, view) &&
    isStableVersion(deployment, document.version);
  return withDeviceHistory(deployment, view, next, isCleared ? "device" : suspect);
}

/**
 * Adds the device's history to an entry: what it has run well, the suspect, and whether it is unhealthy. Defaults are
 * left out, so that the devices of a fleet without secrets get the same bytes.
 */
function withDeviceHistory(
  deployment: StagedDeployment,
  view: WorkloadView,
  entry: StagedEntry,
  suspect: Suspect,
): StagedEntry {
  const past = ranWell(deployment, view).slice(0, RAN_WELL_MAX);
  const isDefault = suspect === "version" && entry.round === undefined;
  return defined({
    ...entry,
    ranWell: past.length > 0 ? past : undefined,
    suspect: isDefault ? undefined : suspect,
    wasUnhealthy: isUnhealthy(view.entry, view.report) || undefined,
  });
}
