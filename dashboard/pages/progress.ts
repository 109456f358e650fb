/**
 * Renders the progress of a release, run or deployment: a chart, the failures by reason, and a list of the devices in
 * each phase.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { WaveStatus } from "../../contracts/rollouts/rollout_record.ts";
import type { TaskHistoryRecord, TaskRun } from "../../contracts/tasks/task_run.ts";
import {
  DEPLOYMENT_PHASE_NAMES,
  deploymentDeviceColumns,
  isCountedAs,
  targetsOfDeployment,
} from "../../fleet/deployments/device_list.ts";
import { livenessColumns } from "../../fleet/devices/listing/kind.ts";
import { type Column, toned } from "../../fleet/display/blocks.ts";
import { toKebabCase, withDetail } from "../../fleet/display/format.ts";
import { reportedValue } from "../../fleet/ports/fleet_access.ts";
import { devicesInPhase, releaseDeviceColumns } from "../../fleet/releases/device_list.ts";
import { releaseOutcome, TARGET_STATES } from "../../fleet/releases/release_counts.ts";
import { rolloutOf } from "../../fleet/rollout/rollout_history.ts";
import { waveText } from "../../fleet/rollout/places.ts";
import { deploymentActivity, releaseActivity, runActivity } from "../../fleet/status/report.ts";
import {
  isInPhase,
  leftOutOfRun,
  reasonOf,
  targetsOfRun,
  TASK_PHASE_NAMES,
  taskDeviceColumns,
} from "../../fleet/tasks/device_list.ts";
import { cellText, paginate, table } from "../parts/blocks.ts";
import { type Curve, curveChart, isMoving } from "../parts/curves.ts";
import {
  capitalize,
  endedRunPath,
  foldedPanel,
  formatCount,
  formatNumber,
  h,
  link,
  type MarkupContent,
  panel,
  READING,
  remark,
  resourcePath,
  withQuery,
} from "../parts/markup.ts";
import type { Visit } from "../model/visit.ts";
import { familiarName, hostAndSiteColumns, sortedBySiteAndHost } from "../../fleet/devices/listing/familiar_names.ts";
import type { SystemUpgradeSummary } from "../../contracts/updater/system_upgrade.ts";
import { addCount } from "../../fleet/rollout/timeline.ts";

/** Maximum number of packages in each list of a task's page. */
const PACKAGES_LISTED_MAX = 300;
const PACKAGE_CHANGES = ["upgraded", "installed", "removed"] as const;

export async function releaseProgress(visit: Visit, release: AgentRelease): Promise<MarkupContent> {
  const { live, live: { view }, nowMs } = visit;
  if (!live.isLoaded) return panel("Progress", READING);
  const { name } = release.metadata;
  const counts = view.releaseCounts.countsOf(name);
  const activity = releaseActivity(view, release, nowMs);
  if (counts.targets === 0) {
    const record = rolloutOf(release, await visit.rollouts(name) ?? []);
    const { at, failed = 0 } = record?.progress.at(-1) ?? {};
    return record &&
      await renderProgress(visit, {
        ...activity,
        ...record,
        state: "Replaced",
        succeeded: record.current,
        failed,
        endedAt: at,
      });
  }
  const endedAt = counts.pending + counts.upgrading === 0 ? activity.progress.at(-1)?.at : undefined;
  return await renderProgress(visit, { ...activity, endedAt, waves: release.status?.rollout?.waves }, {
    counts: (["targets", ...TARGET_STATES] as const).map((state) => [toKebabCase(state), counts[state]]),
    inPhase: (phase) =>
      devicesInPhase(live.devices(), name, phase, {}).map((device) => ({ deviceId: device.metadata.name, device })),
    failure: ({ device: { status } }) => {
      const ended = status && releaseOutcome(status);
      return ended?.kind === "failed" && ended.reason;
    },
    columns: releaseDeviceColumns(name),
  });
}

export async function runProgress(visit: Visit, run: TaskRun): Promise<MarkupContent> {
  const { metadata: { uid }, status } = run;
  const [listing, history] = await Promise.all([
    // A listing from before the task's end would still show devices as running.
    visit.read(`targets ${uid} ${status?.completedAt}`, async (fleet) => {
      const { found, leftOut, plan, problem } = await fleet.task(uid);
      return {
        targets: plan ? targetsOfRun(run, plan, found, "targets") : [],
        leftOut: leftOutOfRun(leftOut),
        problem,
      };
    }),
    visit.endedRuns(),
    visit.loadTally(run),
  ]);
  const activity = runActivity(visit.live.view, run, visit.nowMs);
  // Prefer the task run's history record to the live results, because the record also counts devices that never
  // answered, and outlives the devices' statuses.
  const { progress = activity.progress, reasons = activity.reasons } = history?.find(({ runId }) => runId === uid) ??
    {};
  const curve = { ...activity, progress, reasons, endedAt: status?.completedAt };
  if (listing === undefined) return [await renderProgress(visit, curve), panel("Devices", READING)];
  const inPhase = (phase: string) =>
    phase === "left-out" ? listing.leftOut : listing.targets.filter((target) => isInPhase(target, phase, run));
  const progressPanels = await renderProgress(visit, curve, {
    counts: TASK_PHASE_NAMES.map((phase) => [phase, inPhase(phase).length]),
    inPhase,
    failure: (target) =>
      isInPhase(target, "failed", run) && (target.state === "failed" ? reasonOf(target) : "NoResultInTime"),
    columns: taskDeviceColumns,
  });
  const summaries = listing.targets.flatMap(({ status }) => reportedValue(status)?.summary ?? []);
  return [progressPanels, PACKAGE_CHANGES.map((change) => packagesPanel(summaries, change))];
}

/** Names the packages that a task has changed in one way, the most widespread first. */
function packagesPanel(
  summaries: readonly SystemUpgradeSummary[],
  change: (typeof PACKAGE_CHANGES)[number],
): MarkupContent {
  const groups = summaries.flatMap((summary) => summary.undone ? [] : summary[change] ?? []);
  const counts = new Map<string, number>();
  for (const { names } of groups) for (const name of names) addCount(counts, name, 1);
  const packages = [...counts].sort(([a, one], [b, other]) => other - one || a.localeCompare(b));
  const items = [...Map.groupBy(packages.slice(0, PACKAGES_LISTED_MAX), ([, count]) => count)].map(([count, same]) =>
    h`<dt>On ${formatCount(count, "device")}</dt><dd>${same.map(([name]) => name).join(", ")}</dd>`
  );
  const isCut = packages.length > PACKAGES_LISTED_MAX || groups.some(({ count, names }) => count > names.length);
  return items.length > 0 &&
    panel(
      `${capitalize(change)} packages`,
      h`<dl>${items}</dl>`,
      isCut && remark(`More were ${change} than this list names.`),
    );
}

export function endedRunProgress(visit: Visit, run: TaskHistoryRecord): Promise<MarkupContent> {
  const { completedAt: endedAt, createdAt: startedAt, expiresAt: deadline, name, reason: state } = run;
  return renderProgress(visit, {
    progress: [],
    reasons: [],
    ...run,
    subject: `task/${name}`,
    path: endedRunPath(run),
    state,
    startedAt,
    deadline,
    endedAt,
  });
}

export async function deploymentProgress(visit: Visit, deployment: FleetDeployment): Promise<MarkupContent> {
  const listing = await visit.loadTargets(deployment);
  if (listing === undefined) return panel("Progress", READING);
  const targets = targetsOfDeployment(deployment, listing.found, visit.live.view.devices);
  const inPhase = (phase: string) => targets.filter((target) => isCountedAs(target, phase));
  const activity = deploymentActivity(visit.live.view, deployment, visit.nowMs);
  const [succeeded, failed] = [inPhase("ready").length, inPhase("failed").length];
  const endedAt = succeeded === targets.length ? activity.progress.at(-1)?.at : undefined;
  const waves = deployment.status?.rollout?.waves;
  return await renderProgress(visit, { ...activity, targets: targets.length, succeeded, failed, endedAt, waves }, {
    counts: DEPLOYMENT_PHASE_NAMES.map((phase) => [phase, inPhase(phase).length]),
    inPhase,
    failure: ({ state, status }) => state === "failed" && reportedValue(status)?.reason,
    columns: deploymentDeviceColumns,
  });
}

/**
 * Renders the progress curve, the failures by reason and the device list of a release, run or deployment.
 *
 * @param devices The targets to list, or undefined if they are not known
 */
async function renderProgress<T extends { readonly deviceId: string }>(
  visit: Visit,
  curve: Curve & { readonly waves?: readonly WaveStatus[] | undefined },
  devices?: Targets<T>,
): Promise<MarkupContent> {
  const { nowMs, url } = visit;
  const { commonTrait: common, reasons, targets } = curve;
  const items = reasons.map(({ deviceId, devices: count, error, reason }) => {
    const path = devices ? `${withQuery(url.pathname, { reason })}#devices` : undefined;
    const example = deviceId && withDetail(deviceId, familiarName(visit.live.view.devices.get(deviceId)));
    const percent = Math.ceil(100 * count / (reasons[0]?.devices ?? count));
    return h`<li><b>${link(path, `${reason} on ${formatCount(count, "device")}`)}</b>
      <svg height="6" aria-hidden="true"><rect class="failure" width="${percent}%" height="6" rx="3"/></svg>
      ${deviceId && h`<small>${link(resourcePath("Device", deviceId), example)}${error && `: ${error}`}</small>`}</li>`;
  });
  const trait = common && h`<p>${formatNumber(common.failed)} of the failed devices have <b>${common.trait}</b>,
    against ${formatNumber(common.succeeded)} of those that succeeded. ${
    formatCount(common.unfinished, "such device")
  } still to go.</p>`;
  const waves = curve.endedAt === undefined && curve.waves?.map((wave) => h`<p>${capitalize(waveText(wave))}</p>`);
  const findings = await visit.findingsAbout(curve.subject);
  const isCurveShown = curve.endedAt !== undefined || isMoving(curve, nowMs);
  const progress = targets > 0 && (isCurveShown ? panel : foldedPanel)("Progress", waves, curveChart([curve], nowMs));
  // Collapse the panel of failures if the page reports a problem (a finding), which already names the commonest
  // reasons.
  const failures = items.length > 0 &&
    (findings.length > 0 ? foldedPanel : panel)("Failures by reason", trait, h`<ul class="rows reasons">${items}</ul>`);
  const list = devices && await deviceList(visit, devices, findings.flatMap(({ why }) => why));
  return findings.length > 0 || !isCurveShown ? [list, progress, failures] : [failures, progress, list];
}

interface Targets<T> {
  /** The number of targets in each phase, under the names that `--phase` takes. */
  readonly counts: readonly (readonly [phase: string, count: number])[];
  readonly inPhase: (phase: string) => readonly T[];
  /** Returns why a target failed: false if it did not fail, and undefined if it gave no reason. */
  readonly failure: (target: T) => string | false | undefined;
  readonly columns: (liveness: Column<NoInfer<T>>[], nowMs: number) => Column<NoInfer<T>>[];
}

const FAILED_PHASES = ["failed", "rolled-back", "quarantined", "lost", "late", "unhealthy"];
/**
 * Maximum number of devices to list until the user chooses a phase or reason. A longer list would bury the rest of the
 * page.
 */
const UNASKED_ROWS_MAX = 20;

/**
 * Renders the count of each phase as a tab, and lists the devices of the chosen phase or failure reason.
 *
 * @param findingLines The lines of the findings above the list. Errors that these lines quote are not repeated
 */
async function deviceList<T extends { readonly deviceId: string }>(
  visit: Visit,
  { columns, counts, failure, inPhase }: Targets<T>,
  findingLines: readonly string[],
): Promise<MarkupContent> {
  const { live, nowMs, url } = visit;
  const reason = visit.query("reason");
  const isShort = counts.every(([, count]) => count <= UNASKED_ROWS_MAX);
  const chosen = visit.query("phase") ?? (reason && "targets");
  const [failing] = counts.find(([name, count]) => count > 0 && FAILED_PHASES.includes(name)) ?? [];
  const phase = chosen ?? failing ?? (isShort ? "targets" : undefined);
  const links = counts.filter(([name, count]) => count > 0 || name === phase).map(([name, count]) =>
    h`<a href="${withQuery(url.pathname, { phase: name })}#devices" data-key="${name}" ${
      name === phase && !reason && h`aria-current="true"`
    }>
      <b class="${FAILED_PHASES.includes(name) && "bad"}">${formatNumber(count)}</b> ${name}</a>`
  );
  const tabs = h`<nav class="counts" aria-label="Devices by phase">${links}</nav>`;
  if (phase === undefined) return panel("Devices", tabs, remark("Choose a count to list its devices."));
  const found = inPhase(phase).filter((target) => !reason || (failure(target) ?? "Unknown") === reason);
  const deviceOf = ({ deviceId }: T) => live.view.devices.get(deviceId);
  const sorted = sortedBySiteAndHost(found, deviceOf);
  const { pager, rows } = paginate(visit, sorted, "#devices", chosen ? undefined : UNASKED_ROWS_MAX);
  const devices = await visit.deviceRows(rows.flatMap((row) => deviceOf(row) ?? []));
  const byName = new Map(devices.map((device) => [device.metadata.name, device]));
  const liveness = livenessColumns<T>(nowMs, ({ deviceId }) => byName.get(deviceId));
  const all: Column<T>[] = [
    { title: "NAME", cell: ({ deviceId }) => deviceId },
    ...hostAndSiteColumns(deviceOf),
    ...columns(liveness, nowMs),
  ];
  const shown = all.map((column) => column.hasErrors ? withoutRepeats(column, findingLines) : column);
  const list = table("Devices", shown, rows, ({ deviceId }) => resourcePath("Device", deviceId));
  return panel(
    "Devices",
    tabs,
    reason && h`<h3>${formatCount(found.length, "device")} failed with ${reason}</h3>`,
    list ?? remark("No device matches."),
    pager,
  );
}

function withoutRepeats<T>(column: Column<T>, findingLines: readonly string[]): Column<T> {
  const cell = (row: T) => {
    const error = cellText(column.cell(row));
    return error && findingLines.some((line) => line.endsWith(`: ${error}`))
      ? toned("as above", "faint")
      : column.cell(row);
  };
  return { ...column, cell };
}
