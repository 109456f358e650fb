/**
 * Makes a device's entry from the gates of its workload and its values.
 *
 * A device moves only forward: to the present workload or the latest values when its turn comes, and until then to the
 * stable ones. It keeps a change that another has overtaken, because the stable workload may not read the data that
 * this one has written.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import { RAN_WELL_MAX, type StagedEntry, type Suspect } from "../../contracts/deployment_rollout.ts";
import { type DesiredDeployment, entrySchemaOf } from "../../contracts/fleet_deployment.ts";
import { VALUES_ENTRY_SCHEMA } from "../../contracts/secrets.ts";
import { hasSucceeded } from "../rollout/conditions.ts";
import { gateOf } from "../rollout/gate.ts";
import { sameJson } from "../same_json.ts";
import { latestLogins, namedBy } from "../secrets/device_values.ts";
import { storedEntry, workloadEntry } from "./entries.ts";
import { reportedEntry, valuesWith, type WorkloadView } from "./recovery.ts";
import { changedAtMs, entryState, hasAnswered, isBroken, reportedVersion } from "./reports.ts";
import { deploymentChange, isStableVersion, type Part, type StagedDeployment } from "./rollout.ts";
import {
  canTakeBack,
  type DeploymentStanding,
  isFailing,
  isSuspectUnproven,
  isUntaken,
  ranWell,
  suspectOf,
} from "./standing.ts";
import { valuesFor } from "./values.ts";

type Turn = "open" | "closed" | "undecided";

/** What becomes of a device's entry. Without `put` or `withdraw` it stays as it is, or stays absent. */
export interface Assignment {
  readonly put?: StagedEntry;
  readonly withdraw?: true;
  /** What a record must still say for this to be right. */
  readonly reliesOn?: readonly [Part, Turn];
}

export function assignEntry(
  deployment: StagedDeployment,
  view: WorkloadView,
  standing: DeploymentStanding,
): Assignment {
  const { device: { metadata, status }, entry, isOnHold, lost, report, source } = view;
  if (isOnHold) return {};
  const turnOf = (part: Part): Turn => {
    const target = standing[part];
    const gate = target && gateOf(deployment.records[part], deployment.resource.spec, metadata.name, target);
    if (gate === undefined || deployment.resource.spec.paused) return "closed";
    return gate === "open" || gate === "undecided" ? gate : "closed";
  };
  const turns = { version: turnOf("version"), values: turnOf("values") };
  const { put, ...assignment } = takeBack(deployment, view, standing, turns) ??
    nextWorkload(deployment, view, turns.version) ??
    nextValues(deployment, view, standing, turns.values) ?? {};
  if (assignment.withdraw) return assignment;

  // A rewritten entry would look as if the device had gone before it could take it.
  const mayRewrite = entry !== undefined && (status?.liveness === "Online" || hasAnswered(entry, report));
  // A rebuilt entry notes the round of its values, which may have yet to begin.
  const isIncomplete = lost === "values" ||
    (lost === "entry" && entry?.suspect === "values" && standing.edit !== undefined);
  const next = put ?? (mayRewrite && !isIncomplete ? withSettings(deployment, storedEntry(entry)) : undefined);
  if (next === undefined) return {};
  // Until it reports, nobody knows whether its agent takes secrets.
  const isSet = (name: string) => source !== undefined && source.catalog.candidates("secret", name, source).length > 0;
  if (status?.agentVersion === undefined && namedBy(next.podmanV0).secrets.some(isSet)) return {};
  const schema = Math.max(entrySchemaOf(next.podmanV0), next.values === undefined ? 0 : VALUES_ENTRY_SCHEMA);
  const whole = defined({ ...next, schema, logins: source && latestLogins(next.podmanV0, source, entry?.document) });
  const isStored = entry !== undefined && lost === undefined && sameJson(whole, storedEntry(entry));
  return isStored ? {} : { ...assignment, put: whole };
}

/** `rollBack` restarts nothing, so the devices that have the present workload get it at once. */
function withSettings({ resource }: StagedDeployment, entry: StagedEntry): StagedEntry {
  const { metadata: { name }, spec: { podmanV0, rollBack } } = resource;
  return sameJson(entry.podmanV0, podmanV0) ? defined({ ...entry, name, rollBack }) : entry;
}

/** A device that has lost its place must not start when it comes back. */
function takeBack(
  deployment: StagedDeployment,
  view: WorkloadView,
  standing: DeploymentStanding,
  turns: Readonly<Record<Part, Turn>>,
): Assignment | undefined {
  const { entry, report } = view;
  if (entry === undefined || !isUntaken(view) || !canTakeBack(deployment, view)) return undefined;
  const part = report?.generation === entry.generation ? "values" : "version";
  const needsPlace = standing[part]?.toldAtMs !== undefined ||
    (part === "version" && !isStableVersion(deployment, entry.version));
  if (!needsPlace || turns[part] !== "closed") return undefined;
  const reliesOn = [part, "closed"] as const;
  const running = report && reportedEntry(deployment, view, report);
  if (running) {
    return { put: entry.ranWell.length > 0 ? { ...running, ranWell: [...entry.ranWell] } : running, reliesOn };
  }
  const stable = stableEntry(deployment);
  return stable ? { put: withWorkload(deployment, view, stable), reliesOn } : { withdraw: true, reliesOn };
}

/** The workload of the devices that wait. There is none while the spec has it, or it would be a way round the waves. */
function stableEntry(deployment: StagedDeployment): DesiredDeployment | undefined {
  const [stable] = deployment.stable;
  if (stable?.podmanV0 === undefined || isStableVersion(deployment)) return undefined;
  return workloadEntry(deployment.resource, { ...stable, podmanV0: stable.podmanV0 }, stable.generation);
}

function nextWorkload(deployment: StagedDeployment, view: WorkloadView, turn: Turn): Assignment | undefined {
  const { resource, workloadGeneration } = deployment;
  const { device: { status }, entry, lost } = view;
  if (turn === "undecided" || entry?.identity === deploymentChange(resource).identity) return undefined;
  const reliesOn = ["version", turn] as const;
  if (turn === "open") {
    const present = workloadEntry(resource, resource.spec, workloadGeneration);
    // An offline device gets only another workload, and only if a hold could still take that back.
    const hasIt = entry !== undefined && entry.version === present.version && hasAnswered(entry, view.report);
    const mayLeave = !hasIt && (isStableVersion(deployment) || canTakeBack(deployment, view));
    const isSafe = status?.liveness === "Online" || mayLeave;
    return isSafe ? { put: withWorkload(deployment, view, present), reliesOn } : undefined;
  }
  const stable = stableEntry(deployment);
  if (stable === undefined || lost !== undefined) return undefined;
  const isBehind = entry === undefined ||
    (!resource.spec.paused && entry.generation < stable.generation && entry.version !== stable.version);
  return isBehind ? { put: withWorkload(deployment, view, stable), reliesOn } : undefined;
}

/** Another workload changes none of the device's values. */
function withWorkload(deployment: StagedDeployment, view: WorkloadView, document: DesiredDeployment): StagedEntry {
  const { entry, lost, report } = view;
  // After a restore a generation can come twice, and an older agent's report on one would pass for that on the other.
  let { generation } = document;
  while (generation === entry?.generation || (lost !== undefined && generation === report?.generation)) generation++;
  const isRetry = report !== undefined && reportedVersion(report, [entry]) === document.version;
  const values = valuesWith(deployment, view, document.podmanV0);
  const retried = isRetry ? report.generation : undefined;
  const next = defined({ ...document, generation, values, retried, round: entry?.round });
  // A retry changes nothing on a device that is well, so it is not that device's latest change.
  const isWell = entryState(entry, report) === "ready" && sameJson(values, entry?.document.values);
  if (isRetry && isWell && entry !== undefined) {
    const unchanged = defined({ ...next, changedAtMs: changedAtMs(entry, report) });
    return withPast(deployment, view, unchanged, suspectOf(deployment, entry));
  }
  const suspect = nextSuspect(deployment, view, "version");
  // If a failing device gets a stable version and still fails, the fault is the device's.
  const isCleared = suspect === "version" && isFailing(deployment, view) &&
    isStableVersion(deployment, document.version);
  return withPast(deployment, view, next, isCleared ? "device" : suspect);
}

function nextValues(
  deployment: StagedDeployment,
  view: WorkloadView,
  standing: DeploymentStanding,
  turn: Turn,
): Assignment | undefined {
  const { device: { status }, entry, lost, report, source } = view;
  if (entry === undefined || deployment.resource.spec.paused) return undefined;
  const isOnline = status?.liveness === "Online";
  // A device that is away keeps its entry for as long as that decides which change its silence counts against.
  const isJudged = suspectOf(deployment, entry) === "values" && !hasSucceeded(deployment.records.version);
  if (!isOnline && (isJudged || isSuspectUnproven(deployment, view))) return undefined;
  const { latest, stable } = valuesFor(deployment, source, entry.document.podmanV0, entry.document);
  const given = (values: typeof latest, round: number | undefined, suspect: Suspect) =>
    withPast(deployment, view, defined({ ...storedEntry(entry), values, round, changedAtMs: undefined }), suspect);

  // Nothing would take a bad value back from a device that is away.
  if (isOnline && standing.values?.stage === "due" && standing.values.toldAtMs === undefined) {
    const round = deployment.records.values?.round?.id;
    const suspect = nextSuspect(deployment, view, "values");
    // The new value may be the fix, and can do no more harm here.
    const needsFix = isBroken(report) || ["SecretMissing", "LabelMissing"].includes(report?.reason ?? "");
    if (needsFix && isSuspectUnproven(deployment, view)) {
      const before = suspectOf(deployment, entry);
      return { put: given(latest, before === "values" ? round : entry.round, before) };
    }
    if (turn === "open") return { put: given(latest, round, suspect), reliesOn: ["values", "open"] };
  }
  if (lost === "values" || sameJson(stable, entry.document.values)) return undefined;
  return { put: given(stable, entry.round, suspectOf(deployment, entry)), reliesOn: ["values", "open"] };
}

/** Trouble belongs to the latest change, unless it was there before. */
function nextSuspect(deployment: StagedDeployment, view: WorkloadView, changed: Part): Suspect {
  if (view.entry === undefined || !isFailing(deployment, view)) return changed;
  return isSuspectUnproven(deployment, view) ? suspectOf(deployment, view.entry) : "device";
}

/** Leaves out what is the default, so that the devices of a fleet without secrets get the same bytes. */
function withPast(deployment: StagedDeployment, view: WorkloadView, entry: StagedEntry, suspect: Suspect): StagedEntry {
  const past = ranWell(deployment, view).slice(0, RAN_WELL_MAX);
  const isDefault = suspect === "version" && entry.round === undefined;
  return defined({ ...entry, ranWell: past.length > 0 ? past : undefined, suspect: isDefault ? undefined : suspect });
}
