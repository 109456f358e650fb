/**
 * The page of one resource of any kind, and plain lists of resources. It shows what `fleetctl describe` does, and adds
 * findings, progress, history and buttons.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { type Block, type Field, section } from "../../fleet/display/blocks.ts";
import { duration } from "../../fleet/display/format.ts";
import { imagesOf, shortImage } from "../../fleet/display/images.ts";
import { awaitedBy, shortWaitingText } from "../../fleet/display/waiting_text.ts";
import { windowFields } from "../../fleet/display/window_text.ts";
import { type FleetAccess, reportedValue } from "../../fleet/ports/fleet_access.ts";
import { type Description, phaseTone, placementFields } from "../../fleet/resources/kind.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { isStaged, STAGED } from "../../fleet/kinds/staged.ts";
import type { ResourceOf, StagedKind, StagedResource } from "../../fleet/ports/resource_store.ts";
import { changesSection, explainChanges } from "../../fleet/history/changes.ts";
import { withLabelAuthors } from "../../fleet/history/label_authors.ts";
import { rolloutsSection } from "../../fleet/rollout/rollout_history.ts";
import { readRollbackTargets } from "../../fleet/history/rollback_targets.ts";
import { TICK_COLUMNS, tickOutcomes } from "../../fleet/schedules/past_ticks.ts";
import { actionPath, actionsFor, APPLY, isRemovalPending } from "../model/actions.ts";
import type { Visit } from "../model/visit.ts";
import {
  advicePanel,
  advisedAction,
  cell,
  containersPanel,
  controls,
  description,
  findingCard,
  paginate,
  supportButtons,
  table,
} from "../parts/blocks.ts";
import { heading, messagePage, type Page } from "../parts/layout.ts";
import {
  capitalize,
  endedRunPath,
  foldedPanel,
  formatCount,
  h,
  link,
  type MarkupContent,
  panel,
  parseSubject,
  READING,
  remark,
  resourcePath,
  time,
  withQuery,
} from "../parts/markup.ts";
import { deploymentProgress, endedRunProgress, releaseProgress, runProgress } from "./progress.ts";
import { workloadText } from "../../fleet/tasks/kind.ts";
import { familiarName } from "../../fleet/devices/listing/familiar_names.ts";
import { starterOf } from "../../fleet/tasks/starter.ts";

/** How many ended task runs one page lists. */
export const DASHBOARD_RUNS_MAX = 50;

interface Extras<R> {
  /** Renders the resource's progress, above the description. */
  readonly progress?: (visit: Visit, resource: R) => Promise<MarkupContent>;
  /**
   * Renders the resource's history, below the description. The history outlives the resource. Returns undefined if
   * there is no history.
   */
  readonly history?: (visit: Visit, name: string, exists: boolean) => Promise<MarkupContent>;
}

const EXTRAS: { readonly [K in ResourceKind]: Extras<ResourceOf[K]> } = {
  AgentRelease: {
    progress: releaseProgress,
    history: (visit, name, exists) => rolloutHistory(visit, "AgentRelease", name, exists),
  },
  TaskRun: { progress: runProgress, history: runRecord },
  FleetDeployment: {
    progress: deploymentProgress,
    history: (visit, name, exists) => rolloutHistory(visit, "FleetDeployment", name, exists),
  },
  TaskSchedule: { history: scheduleHistory },
  Device: { progress: upgradePhases, history: deviceTasks },
};

/** The fields of a resource's description that appear under the page's heading, and are left out of its details. */
const LEAD_FIELDS: Readonly<Record<ResourceKind, readonly string[]>> = {
  AgentRelease: ["Version", "State"],
  FleetDeployment: ["State"],
  TaskRun: ["Phase", "Reason"],
  TaskSchedule: ["Schedule"],
  Device: ["Application", "Liveness", "State"],
};

export async function resourcePage<K extends ResourceKind>(visit: Visit, kind: K, name: string): Promise<Page> {
  const { live, nowMs } = visit;
  const subject = `${KINDS[kind].singular}/${name}`;
  const { word } = parseSubject(subject);
  const missing = messagePage(
    404,
    "Not found",
    live.unreadable.get(kind)?.get(name) ?? `There is no ${word} named ${name}.`,
  );
  if (!accepts(KINDS[kind].name, name)) return missing;
  let resource = live.resources(kind).get(name);
  if (resource === undefined && !live.isLoaded) {
    const read = await visit.read(subject, async ({ store }) => ({ found: await store.get(kind, name) }));
    if (read === undefined) return messagePage(200, name, "Reading…");
    resource = read.found ?? undefined;
  }
  const { history, progress } = EXTRAS[kind];
  if (resource === undefined || (visit.query("uid") ?? resource.metadata.uid) !== resource.metadata.uid) {
    const records = await history?.(visit, name, false);
    return records
      ? { title: name, body: [heading(name, `Only the history of this ${word} remains.`), records] }
      : missing;
  }
  const [findings, described, course, records] = await Promise.all([
    visit.findingsAbout(subject),
    describe(visit, kind, resource),
    progress?.(visit, resource),
    history?.(visit, name, true),
  ]);
  const isUndoRefused = isStaged(resource) && await refusesUndo(visit, resource);
  const actions = actionsFor(kind, resource, nowMs).filter(({ label }) => !(isUndoRefused && label === "Undo"));
  for (const note of described?.notes ?? []) visit.notes.add(note);
  // Leave out the description's rollouts, because the history below lists every rollout.
  const blocks = described?.blocks.filter((block) => !isSection(block, "Rollouts")) ?? [];
  const leadFields = LEAD_FIELDS[kind];
  const fields = new Map(blocks.flatMap((block) => "fields" in block ? block.fields : []));
  const awaited = isStaged(resource) && shortWaitingText(awaitedBy(resource));
  const lead = [
    capitalize(word),
    [" ", knownAs(resource)],
    leadFields.map((field) => fields.get(field) && [" · ", cell(fields.get(field))]),
    awaited && ` · waits for ${awaited}`,
    resource.kind === "TaskRun" && starterOf(resource) && ` · started by ${starterOf(resource)}`,
  ];
  const isDetailField = ([field]: Field) => field !== "Name" && !leadFields.includes(field);
  const details = blocks.map((block) => "fields" in block ? { fields: block.fields.filter(isDetailField) } : block);
  // Collapse the advice if the page reports a problem (a finding), which already says what to do.
  const advice = described && advicePanel(visit, described.advice, findings.length > 0 ? foldedPanel : panel);
  const support = kind === "Device" && visit.canSupport && supportButtons(name);
  // A task's spec cannot be changed.
  const edit = kind !== "TaskRun" && visit.canAct &&
    h`<a class="button" href="${withQuery(actionPath(APPLY), { from: subject })}">Edit manifest…</a>`;
  const main = advisedAction(findings, actions, name);
  const cards = findings.map((finding) => findingCard(visit, finding));
  const body = [
    heading(name, lead, controls(visit, actions, name, { first: support, last: edit, main })),
    cards.length > 0 && h`<section id="findings"><h2 class="unseen">Findings</h2>${cards}</section>`,
    kind === "Device" ? devicePanels(visit, name, details, [advice, course]) : [
      waitPanel(resource),
      course,
      advice,
      description(details, progress ? foldedPanel : panel),
    ],
    described === undefined && READING,
    records,
  ];
  return { title: name, body };
}

function isSection(block: Block, title: string): boolean {
  return "title" in block && block.title === title;
}

/** Renders a device's panels. Containers, advice and health come first, because they matter more than the details. */
function devicePanels(
  { canSupport }: Visit,
  device: string,
  blocks: readonly Block[],
  advice: MarkupContent,
): MarkupContent {
  const containers = blocks.filter((block) => isSection(block, "Containers"));
  const health = blocks.filter((block) => isSection(block, "Health"));
  const isHistory = (block: Block) => isSection(block, "History") || isSection(block, "Requested restarts");
  // One panel has the device's changes, and its restarts under a heading of their own.
  const history = blocks.filter(isHistory).flatMap((block) =>
    isSection(block, "History") && "blocks" in block ? block.blocks : block
  );
  const others = blocks.filter((block) => !containers.includes(block) && !health.includes(block) && !isHistory(block));
  return [
    containersPanel(containers, device, canSupport),
    advice,
    description([...health, ...others, section("History", ...history)]),
  ];
}

/** Returns what people recognize a resource by: a device's host name and site, or a deployment's images. */
function knownAs(resource: ResourceOf[ResourceKind]): string | undefined {
  if (resource.kind === "FleetDeployment") return `of ${shortImages(resource)}`;
  return resource.kind === "Device" ? familiarName(resource) : undefined;
}

function shortImages({ spec }: FleetDeployment): string {
  const images = imagesOf(spec.podmanV0);
  return images.map((image) => shortImage(image, images)).join(", ");
}

/**
 * Renders the change window that a deployment waits for. Without this panel, the change would look stuck until the
 * reader reaches the details.
 */
function waitPanel(resource: ResourceOf[ResourceKind]): MarkupContent {
  if (resource.kind !== "FleetDeployment" || resource.status?.window === undefined) return undefined;
  return description([section("Waiting for the change window", { fields: windowFields(resource) })]);
}

async function describe<K extends ResourceKind>(
  visit: Visit,
  kind: K,
  resource: ResourceOf[K],
): Promise<Description | undefined> {
  const load = async (fleet: FleetAccess) => await KINDS[kind].describe(resource, fleet.nowMs(), fleet);
  const { generation, uid } = resource.metadata;
  if (kind === "Device") return await visit.read(`device ${uid} ${generation}`, load);
  const loadFresh = () => load(withCachedRollouts(visit));
  // During an outage a read fails only after a long wait, so the page gets what is cached, or goes without.
  if (visit.live.oldSinceMs !== undefined) return await visit.read(`described ${uid} ${generation}`, loadFresh);
  return await loadFresh().catch((error) => {
    if (!isFleetError(error)) throw error;
    visit.notes.add(`Part of this page is missing or old: ${errorText(error)}`);
    return undefined;
  });
}

/** Wraps the fleet so that rollout history comes from the cache, instead of being read on every refresh of a page. */
function withCachedRollouts(visit: Visit): FleetAccess {
  const rollouts = async (name?: string) => ({ found: await visit.rollouts(name) ?? [], unreadable: [] });
  return { ...visit.live.fleet, rollouts };
}

export async function listPage(visit: Visit, kind: ResourceKind): Promise<Page> {
  const { emptyHint, plural, singular, summary } = KINDS[kind];
  const newestFirst = [...visit.live.resources(kind).values()].sort((a, b) =>
    Date.parse(b.metadata.creationTimestamp) - Date.parse(a.metadata.creationTimestamp)
  );
  const { pager, rows } = paginate(visit, newestFirst);
  const title = capitalize(plural);
  const body = h`${
    heading(title, `${formatCount(newestFirst.length, singular)}. Each is ${summary}.`, controls(visit, [APPLY]))
  }
    <div class="panel">${await resourceTable(visit, kind, rows) ?? remark(`None yet; ${emptyHint}.`)}${pager}</div>`;
  return { title, body };
}

export async function resourceTable<K extends ResourceKind>(
  visit: Visit,
  kind: K,
  resources: readonly ResourceOf[K][],
): Promise<MarkupContent> {
  const { columns, loadRows, plural, wideColumns } = KINDS[kind];
  const rows = (await loadRows?.(resources, withCachedRollouts(visit)))?.rows ?? resources;
  // A page has room for images and groups, which a terminal shows only with `-o wide`.
  const images = (row: ResourceOf[ResourceKind]) => row.kind === "FleetDeployment" ? shortImages(row) : undefined;
  const whatAndWhere = [
    ...kind === "FleetDeployment" ? [{ title: "IMAGES", cuttable: true, cell: images }] : [],
    ...wideColumns.filter(({ title }) => title === "GROUPS"),
  ];
  return table(
    plural,
    columns(visit.nowMs).toSpliced(1, 0, ...whatAndWhere),
    rows,
    ({ metadata }) => resourcePath(kind, metadata.name),
  );
}

async function upgradePhases(visit: Visit, { metadata: { name }, status }: Device): Promise<MarkupContent> {
  const reported = await visit.read(`upgrade ${name}`, (fleet) => fleet.upgradeStatus(name));
  const { targetVersion, transitions = [] } = (reported && reportedValue(reported)) ?? {};
  const steps = transitions.map(({ at, code, phase }, index) => {
    const next = transitions[index + 1];
    const when = next ? duration(Date.parse(next.at) - Date.parse(at)) : time(at, visit.nowMs);
    return h`<li class="${next ? "faint" : phaseTone(phase)}"><b>${phase}</b> <small>${when} ${code}</small></li>`;
  });
  const release = status?.upgrade?.releaseName;
  const source = release && [", from release ", link(resourcePath("AgentRelease", release), release)];
  return steps.length > 0 &&
    panel(
      "Latest upgrade",
      h`<p>To ${targetVersion ?? "an unknown version"}${source}</p><ol class="phases">${steps}</ol>`,
    );
}

async function rolloutHistory(visit: Visit, kind: StagedKind, name: string, exists: boolean): Promise<MarkupContent> {
  const [rollouts, changes] = await Promise.all([
    visit.rollouts(name, kind),
    visit.readHistory(
      `changes ${kind} ${name}`,
      (fleet) => STAGED[kind].changes(fleet, name).then((changes) => withLabelAuthors(changes, fleet)),
    ),
  ]);
  if (rollouts === undefined || changes === undefined) return READING;
  if (rollouts.length + changes.length === 0) return undefined;
  const blocks = [rolloutsSection(rollouts, visit.nowMs), changesSection(explainChanges(changes), visit.nowMs)];
  return description(blocks, exists ? foldedPanel : panel);
}

async function scheduleHistory(visit: Visit, name: string): Promise<MarkupContent> {
  const [ticks, runs] = await Promise.all([
    visit.readHistory(`ticks ${name}`, (fleet) => fleet.ticks(name)),
    visit.endedRuns(),
  ]);
  if (ticks === undefined || runs === undefined) return READING;
  const { pager, rows } = paginate(visit, tickOutcomes(ticks, runs), "#history", DASHBOARD_RUNS_MAX);
  const list = table(
    "Ticks",
    TICK_COLUMNS,
    rows,
    ({ outcome, run }) => outcome ? endedRunPath(outcome) : run && resourcePath("TaskRun", run),
  );
  return list && panel("History", list, pager);
}

async function runRecord(visit: Visit, name: string, exists: boolean): Promise<MarkupContent> {
  if (exists) return undefined;
  const runs = await visit.endedRuns();
  if (runs === undefined) return READING;
  const run = runs.find((run) => run.name === name && run.runId === (visit.query("uid") ?? run.runId));
  return run && [
    run.failedDevices && failedDevicesPanel(run.failedDevices, run.failed),
    await endedRunProgress(visit, run),
    description([{
      fields: [
        ["UID", run.runId],
        ["Workload", workloadText(run.spec)],
        ...placementFields(run.spec),
        ["Created", run.createdAt],
        ["Started by", run.startedBy],
        ["Ended", run.completedAt],
        ["Late results", `${run.lateSucceeded} succeeded, ${run.lateFailed} failed`],
        ["Last error", run.lastError],
      ],
    }]),
  ];
}

function failedDevicesPanel(named: readonly string[], count: number): MarkupContent {
  const links = named.map((id, index) => [index > 0 && ", ", link(resourcePath("Device", id), id)]);
  return panel("Failed devices", h`<p>${links}${count > named.length && `, and ${count - named.length} more`}</p>`);
}

/** Lists the upgrades and reboots that a device still reports, with who started each. */
async function deviceTasks(visit: Visit, name: string, exists: boolean): Promise<MarkupContent> {
  if (!exists) return undefined;
  const [tasks, ended] = await Promise.all([
    visit.read(`tasks of ${name}`, (fleet) => fleet.systemUpgrades(name)),
    visit.endedRuns(),
  ]);
  const rows = (tasks?.found ?? []).slice(0, DASHBOARD_RUNS_MAX).flatMap(({ isReboot, runId, runName }) => {
    const stored = visit.live.view.runs.get(runName ?? "");
    const record = ended?.find((record) => record.runId === runId);
    const starter = stored?.metadata.uid === runId ? starterOf(stored) : record?.startedBy;
    const name = runName ?? record?.name;
    return name && starter ? [{ isReboot, name, runId, starter }] : [];
  });
  const list = table(
    "Tasks",
    [
      { title: "NAME", cell: ({ name }) => name },
      { title: "TASK", cell: ({ isReboot }) => isReboot ? "reboot" : "upgrade" },
      { title: "STARTED BY", cell: ({ starter }) => starter },
    ],
    rows,
    endedRunPath,
  );
  return list && panel("Who started its tasks", list);
}

/**
 * Whether undo would be refused because there is no stable version to roll back to. False until the history has been
 * read.
 */
async function refusesUndo(visit: Visit, resource: StagedResource): Promise<boolean> {
  // An undo that restores targets needs no earlier version.
  if (isRemovalPending(resource)) return false;
  const { generation, uid } = resource.metadata;
  const way = await visit.readAtMilestones(
    `way back ${uid} ${generation}`,
    (fleet) => readRollbackTargets(resource, fleet),
  );
  return way !== undefined && way.lastGood === undefined;
}
