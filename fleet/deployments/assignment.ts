/**
 * Builds a device's *entry*, the document that tells the device what to run for one deployment. It is the device's
 * *turn* when the rollout allows it to start (see `gateOf`). The first of these *moves* that applies builds the entry:
 *
 * 1. `withdrawChange` withdraws a change from an offline device that has lost its turn.
 * 2. `presentWorkload` sends the spec's workload on the device's turn.
 * 3. `stableWorkload` sends the newest stable workload to a device that waits with an older one, or with none.
 * 4. `latestValues` sends edited secrets and labels on the device's turn.
 * 5. `stableValues` sends the values that have become stable to a device that still lacks them.
 * 6. `presentSettings` updates the settings that restart no container.
 *
 * A workload or value is *stable* once it has passed its rollout. A device moves only forward. It gets the spec's
 * workload and the latest values on its turn, and the stable ones until then. Suppose that v1 is stable, a device runs
 * the unstable v2, and the spec changes to v3. The device keeps v2 until its turn, because v1 might be unable to read
 * the data that v2 has written.
 *
 * A new device gets no entry yet in two cases: the workload uses secrets and the device has not reported whether it
 * supports them, or the workload uses a secret whose rollout has been stopped.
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
import { bringsUntriedValues, namesHeldSecret, valuesFor, valuesWith } from "./values.ts";

/** Whether a rollout lets a device install its change. While `undecided`, the device's desired state is left alone. */
type Turn = "open" | "closed" | "undecided";

/**
 * What to do with a device's entry, the stored document that tells the device what to run for one deployment. If
 * neither `put` nor `withdraw` is set, nothing is written or deleted.
 */
export interface Assignment {
  readonly put?: StagedEntry;
  readonly withdraw?: true;
  /**
   * Set if the device might be running the deployment although it has no entry for it, as after a restore. The operator
   * must then not tell the device to remove all deployments that have no entry, because this one would go too.
   */
  readonly mayRun?: true;
  /**
   * The rollout's decision on which this assignment is based. The first element names the rollout, and the second says
   * whether it lets the device start. For example, `["version", "open"]` means that the device is allowed to start the
   * new workload. The operator checks that the decision still holds before it writes the entry.
   */
  readonly reliesOn?: readonly [Part, Turn];
}

/**
 * A device whose entry is being built. It takes part in two rollouts: one for the workload, and one for secrets and
 * labels. `standing` says how far the device has got in each rollout. `turns` says whether each one lets it start.
 */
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
  // `stableWorkload`, `stableValues` and `presentSettings` change an entry without waiting for a wave. Skip them in two
  // cases:
  // - After a restore, we do not know what the device runs. It must stay as it is until its wave.
  // - A secret or label was edited, but the rollout of that edit has not begun. An entry with the edited value must
  //   contain the rollout's ID, which does not exist yet.
  const moves = unknown !== undefined || standing.edit !== undefined
    ? [withdrawChange, presentWorkload, latestValues]
    : [withdrawChange, presentWorkload, stableWorkload, latestValues, stableValues, presentSettings];
  const assignment = moves.values().map((move) => move(deployment, assignee)).find(Boolean) ?? {};
  const { put } = assignment;
  if (put === undefined) return assignment;

  // Send no workload with secrets to a device that has never reported, because its agent may not support secrets.
  const isSet = (name: string) => source !== undefined && source.catalog.candidates("secret", name, source).length > 0;
  if (status?.agentVersion === undefined && namedBy(put.podmanV0).secrets.some(isSet)) return {};
  // A new device gets the stable workload without waiting for a wave. Send it nothing if that would also give it a
  // secret whose rollout has been stopped.
  if (entry === undefined && view.report === undefined && namesHeldSecret(deployment, put.values)) return {};
  const schema = schemaNeededBy(put);
  const logins = source && latestLogins(put.podmanV0, source, entry?.document);
  return { ...assignment, put: defined({ ...put, schema, logins }) };
}

/**
 * Takes back a change that an offline device has not received, if the device has lost its turn in the rollout.
 * Otherwise the device would install the change when it reconnects.
 */
function withdrawChange(deployment: StagedDeployment, view: Assignee): Move {
  const { entry, report, standing, turns } = view;
  if (entry === undefined || !isEntryUndelivered(view) || !canWithdraw(deployment, view)) return undefined;
  // Find out which rollout sent the undelivered change. If the device already runs the entry's workload, only the
  // secrets and labels (`values`) can be new to it.
  const part = report?.generation === entry.generation ? "values" : "version";
  const isBeingRolledOut = standing[part]?.toldAtMs !== undefined;
  const isUnstableWorkload = part === "version" && !isStableVersion(deployment, entry.version);
  if (!(isBeingRolledOut || isUnstableWorkload) || turns[part] !== "closed") return undefined;
  const reliesOn = [part, "closed"] as const;
  const running = report && reportedEntry(deployment, view, report);
  // If the device is failing, keep blaming the same cause (`suspect`). It is safe to read that cause from the entry
  // being withdrawn, which copied it from the device's previous entry.
  const suspect = isFailing(deployment, view) ? suspectOf(deployment, entry) : "version";
  if (running) return { put: withDeviceHistory(deployment, view, running, suspect), reliesOn };
  const stable = stableEntry(deployment);
  return stable ? { put: withWorkload(deployment, view, stable), reliesOn } : { withdraw: true, reliesOn };
}

function presentWorkload(deployment: StagedDeployment, view: Assignee): Move {
  const { resource, workloadGeneration } = deployment;
  const { entry, isOnline, report, turns } = view;
  if (turns.version !== "open" || entry?.identity === deploymentChange(resource).identity) return undefined;
  // After a restore, do not send the change to an offline device. Withdrawing the change later would reset the device
  // to the outdated workload in the backup. `isOnline` can itself come from the backup, so require a heartbeat too.
  if (view.unknown !== undefined && (!isOnline || view.heartbeatAtMs === undefined)) return undefined;
  const present = workloadEntry(resource, resource.spec, workloadGeneration);
  // Do not send a retry to an offline device that already has this version, because it would change nothing.
  if (!isOnline && entry !== undefined && entry.version === present.version && hasAnswered(entry, report)) return;
  const put = withWorkload(deployment, view, present);
  if (bringsUntriedValues(deployment, view)) {
    // The workload's wave may be much wider than the secret's, so the device needs a place in both.
    if (turns.values !== "open" || view.standing.values?.stage !== "due") return undefined;
    // The device takes two changes at once. If it fails, blame the secret, unless the workload is new and unstable.
    const suspect = put.suspect ?? (isStableVersion(deployment) || put.retried !== undefined ? "values" : "version");
    return {
      put: defined({ ...put, round: deployment.records.values?.round?.id, suspect }),
      reliesOn: ["values", "open"],
    };
  }
  const isSafe = isOnline || isStableVersion(deployment) || couldWithdraw(deployment, view, put);
  return isSafe ? { put, reliesOn: ["version", "open"] } : undefined;
}

/** Whether the entry `put`, once written for an offline device, could still be withdrawn if the rollout stopped. */
function couldWithdraw(deployment: StagedDeployment, view: WorkloadView, put: StagedEntry): boolean {
  // If the device has sent no report, only its current entry shows what it might be running. Check that entry instead.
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
 * Sends edited secrets and labels to an online device. An offline device does not get them: if they turned out to be
 * bad, nothing would withdraw them before it reconnects.
 */
function latestValues(deployment: StagedDeployment, view: Assignee): Move {
  const { entry, isOnline, report, source, standing: { values: target }, turns } = view;
  if (entry === undefined || !isOnline || target?.stage !== "due" || target.toldAtMs !== undefined) return undefined;
  const { latest: values } = valuesFor(deployment, source, entry.document.podmanV0, entry.document);
  const round = deployment.records.values?.round?.id;
  const next = defined({ ...withValues(entry, values), round });
  // A device that is failing on an unproven change gets the edited secrets and labels without waiting for a wave. They
  // may fix the device, and cannot make it worse.
  if (valuesMayFix(report) && isSuspectUnstable(deployment, view)) {
    const suspect = suspectOf(deployment, entry);
    // `round` is the ID of a rollout of secrets and labels. The device's result counts for the rollout that its entry
    // names. Name the current rollout only if a secret or label broke the device. Otherwise a failure that the workload
    // caused could stop that rollout.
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
  // Leave an offline device alone if it was sent a change that has not yet passed its rollout. That change could be why
  // it is offline, and another update would hide that cause.
  if (!isOnline && isSuspectUnstable(deployment, view)) return undefined;
  const suspect = nextSuspect(deployment, view, suspectOf(deployment, entry));
  // These secrets and labels have already been rolled out successfully, so the device need not wait for a wave. Set
  // `reliesOn` anyway. It makes the operator check, before writing, that its copy of the rollout's state is current.
  return { put: withDeviceHistory(deployment, view, withValues(entry, values), suspect), reliesOn: ["values", "open"] };
}

/**
 * Updates the spec's `rollBack` setting and the registry logins in an entry. They restart no container, so they do not
 * wait for a wave.
 */
function presentSettings({ resource }: StagedDeployment, { entry, isOnline, report }: Assignee): Move {
  // Leave the entry alone if the device is offline and has not reported on it. The entry's change could be why the
  // device went offline. A rewrite would renew the entry's timestamp, and the device would then seem to have gone
  // offline before the change was sent.
  if (entry === undefined || !(isOnline || hasAnswered(entry, report))) return undefined;
  const { metadata: { name }, spec: { rollBack } } = resource;
  const isPresent = entry.version === deploymentChange(resource).content;
  return { put: isPresent ? defined({ ...entry.stored, name, rollBack }) : entry.stored };
}

/**
 * Builds the entry for devices that wait for their wave. It has the last workload that was rolled out successfully.
 *
 * Returns undefined if the spec's own workload is already stable. The entry would then contain the very workload that
 * is being rolled out, and new devices would get it ahead of their wave.
 */
function stableEntry(deployment: StagedDeployment): DesiredDeployment | undefined {
  const [stable] = deployment.stable;
  if (stable?.podmanV0 === undefined || isStableVersion(deployment)) return undefined;
  return workloadEntry(deployment.resource, { ...stable, podmanV0: stable.podmanV0 }, stable.generation);
}

function withValues(entry: EntryContent, values: DeviceValues | undefined): StagedEntry {
  return defined({ ...entry.stored, values, changedAtMs: undefined });
}

/** Builds the desired state that switches a device to the workload in `document`, keeping its secrets and labels. */
function withWorkload(deployment: StagedDeployment, view: WorkloadView, document: DesiredDeployment): StagedEntry {
  const { entry, report } = view;
  // Make sure that the new workload's generation number differs from the previous workload's. After a restore, the two
  // can be equal. An older agent reports only that number, so its report on the previous workload would pass for a
  // report on the new one.
  const lastGeneration = entry?.generation ?? report?.generation;
  const isNumberUsed = document.generation === lastGeneration;
  const generation = isNumberUsed ? document.generation + 1 : document.generation;
  const isRetry = report !== undefined && reportedVersion(report, [entry]) === document.version;
  const values = valuesWith(deployment, view, document.podmanV0);
  const retried = isRetry ? report.generation : undefined;
  const next = defined({ ...document, generation, values, retried, round: entry?.round });
  // A retry restarts nothing on a device that has not failed. It therefore does not count as a new change: the entry
  // keeps the time of the previous change, and its `suspect` (what to blame if the device fails).
  const isSame = entry?.version === document.version && sameJson(values, entry?.document.values);
  if (isRetry && isSame && entry !== undefined && report.phase !== "failed") {
    const atMs = hasAnswered(entry, report) ? changedAtMs(entry, report) : entry.changedAtMs ?? entry.receivedAtMs;
    return withDeviceHistory(deployment, view, defined({ ...next, changedAtMs: atMs }), suspectOf(deployment, entry));
  }
  const suspect = nextSuspect(deployment, view, "version");
  // If a failing device keeps failing on a version that works elsewhere, blame the device and not the version.
  const isCleared = suspect === "version" && isFailing(deployment, view) &&
    isStableVersion(deployment, document.version);
  return withDeviceHistory(deployment, view, next, isCleared ? "device" : suspect);
}

/**
 * Adds the device's history to an entry: what it has run successfully, what to blame if it fails (`suspect`), and
 * whether it is unhealthy. Fields with default values are omitted, so that devices without secrets can get
 * byte-identical entries.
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
