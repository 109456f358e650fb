/**
 * The `AgentRelease` kind.
 *
 * @module
 */
import {
  type AgentRelease,
  type AgentReleaseStatus,
  agentReleaseStatus,
  RELEASE_SOAK_DEFAULT_S,
  type ReleaseArtifact,
} from "../../contracts/releases/agent_release.ts";
import { KIND_RULES } from "../../lib/manifest/kind_rules.ts";
import { shell } from "../../lib/shell_command.ts";
import { conditionOf } from "../resources/conditions.ts";
import {
  type Advice,
  type Cell,
  type Column,
  type Count,
  type Field,
  numberColumn,
  optional,
  section,
  tableBlock,
  toned,
} from "../display/blocks.ts";
import { byteSize, counted, joined, toKebabCase } from "../display/format.ts";
import { stateCell } from "../display/rollout_state.ts";
import { awaitedBy, WAITING_FOR_COLUMN, waitingText } from "../display/waiting_text.ts";
import { commandStep, describeAction, rolloutAction, type Step } from "../display/suggestions.ts";
import type { FleetAccess } from "../ports/fleet_access.ts";
import { offersUndo } from "../history/rollback_targets.ts";
import {
  ageColumn,
  BREAK_TIE_STEP,
  checkPlacementStep,
  conditionsSection,
  countsSection,
  type Description,
  type KindDefinition,
  type LoadedRows,
  metadataFields,
  NAME_COLUMN,
  NO_STATUS_ADVICE,
  NOT_ACCEPTED_ADVICE,
  placementColumns,
  placementFields,
  placementWarnings,
  type ResourceRow,
  UPGRADE_UPDATER_STEP,
  withoutRepeats,
} from "../resources/kind.ts";
import {
  holdAdvice,
  isStopped,
  pausedAdvice,
  type Progress,
  revisionWarnings,
  rolloutFields,
} from "../rollout/advice.ts";
import { holdInForce, rolloutState } from "../rollout/conditions.ts";
import { rolloutOf, rolloutsSection } from "../rollout/rollout_history.ts";

export const RELEASE_KIND: KindDefinition<AgentRelease> = {
  ...KIND_RULES.AgentRelease,
  status: agentReleaseStatus,

  example: `metadata: {name: agent}
spec:
  version: 1.5.0
  artifacts:  # 'fleetctl artifact inspect URL' prints these
    - arch: x86_64
      form: compiled
      url: "https://…"
      sha256: "…"
      maxBytes: 104857600
  allowedGroups: [production]                 # at least one
  targetSelector: {matchLabels: {site: lab}}  # {} selects all their devices`,
  applyWarnings: (spec, stored) => [...placementWarnings(spec), ...revisionWarnings("release", spec, stored)],

  singular: "release",
  plural: "releases",
  aliases: ["rel", "frel"],
  summary: "an agent release: a version of the agent for a set of devices",
  emptyHint: "see 'fleetctl apply --help' for an example",

  columns: (nowMs) => [
    NAME_COLUMN,
    { title: "VERSION", cell: ({ spec }) => spec.version },
    optional(3, numberColumn("REV", ({ spec }) => spec.revision)),
    optional(2, numberColumn("PRIORITY", ({ spec }) => spec.priority)),
    { title: "STATE", cell: releaseCell },
    { title: "CURRENT", align: "right", cell: currentText },
    optional(1, numberColumn("UPGRADING", ({ status }) => status?.upgrading)),
    {
      title: "PROBLEMS",
      cuttable: true,
      cell: ({ status, replaced: counts = status }) => toned(counts && problemText(counts), "bad"),
    },
    ageColumn(nowMs),
    WAITING_FOR_COLUMN,
  ],
  wideColumns: [
    { title: "ARCH", cell: ({ spec }) => [...new Set(spec.artifacts.map(({ arch }) => arch))].join(",") },
    { title: "UPDATERS", cell: updatersText },
    ...placementColumns(({ spec }: AgentRelease) => spec),
  ],
  loadRows,
  describe,
};

async function loadRows(releases: readonly AgentRelease[], fleet: FleetAccess): Promise<LoadedRows<AgentRelease>> {
  const isIdle = (release: AgentRelease) => releaseState(release) === "NoTargets";
  const idle = releases.filter(isIdle);
  if (idle.length === 0) return { rows: releases, notes: [] };
  const { found } = await fleet.rollouts(idle.length === 1 ? idle[0]?.metadata.name : undefined);
  const rows = releases.map((release) =>
    isIdle(release) ? { ...release, replaced: rolloutOf(release, found) } : release
  );
  return { rows, notes: [] };
}

export function releaseState(release: AgentRelease) {
  const { spec, status } = release;
  if (status === undefined) return "New";
  const state = rolloutState(release, status.current, spec.paused);
  if (state === "New" || state === "NotAccepted") return state;
  if (state === "Placing") return "Waiting";
  if (conditionOf(release, "Conflict")?.status === "True") return "Conflict";
  if (state === "Ready") return "Complete";
  if (state !== undefined) return state;
  if (status.upgrading > 0) return "Upgrading";
  return pendingCount(status) > 0 ? "Waiting" : "Stuck";
}

export function releaseProgress(release: AgentRelease): Progress {
  const state = releaseState(release);
  if (state === "Complete") return "done";
  // With `waitForOffline: false`, a release stalls on its failures although offline devices have yet to try it.
  if (state === "Waiting" && conditionOf(release, "Stalled")?.status === "True") return "blocked";
  // Do not report a release as blocked by a `Conflict` while it is also progressing. `Conflict` means that two releases
  // target a device with the same priority. After a user fixes that, the state stays until the operator has revisited
  // the affected devices.
  const isProgressing = release.status?.conditions?.some(({ type, status }) =>
    type === "Progressing" && status === "True"
  );
  if (state === "Conflict" && isProgressing) return "unfinished";
  return ["New", "Canaries", "Upgrading", "Waiting", "Soaking", "Dying"].includes(state) ? "unfinished" : "blocked";
}

/**
 * Builds the table cell that shows a release's state. A release that was rolled out but has no targets left is shown as
 * `Replaced`. In JSON output, its state stays `NoTargets`, and `fleetctl describe` adds the past rollout as `replaced`.
 */
function releaseCell(release: ResourceRow<AgentRelease>): Cell {
  return stateCell(release.replaced === undefined ? releaseState(release) : "Replaced", release.spec.paused);
}

/** Says how many targets run the release. A replaced release has no targets, so its row shows how its rollout ended. */
function currentText({ replaced, status }: ResourceRow<AgentRelease>): string | undefined {
  if (replaced !== undefined) return `was ${replaced.current}/${replaced.targets}`;
  return status && `${status.current}/${status.targets}`;
}

/** The device counts in a release's status that indicate a problem. */
const PROBLEMS = ["failed", "rolledBack", "quarantined", "lost", "ineligible"] as const;

/** How many target devices have not started upgrading. It is computed, because the status does not store it. */
export function pendingCount(status: AgentReleaseStatus): number {
  const problems = PROBLEMS.reduce((sum, name) => sum + status[name], 0);
  return Math.max(0, status.targets - status.current - status.upgrading - problems);
}

/** Lists the counts that need attention, such as `1 failed, 2 rolled-back`. */
export function problemText(status: Pick<AgentReleaseStatus, (typeof PROBLEMS)[number]>): string | undefined {
  return joined(PROBLEMS.filter((name) => status[name] > 0).map((name) => `${status[name]} ${toKebabCase(name)}`));
}

/** Lists how many targets run each updater version, such as `1.5.0 on 40, 1.4.0 on 2`. */
function updatersText({ status }: AgentRelease): string | undefined {
  if (status?.updaters === undefined) return undefined;
  const rest = status.updaters.reduce((left, { devices }) => left - devices, status.targets);
  const known = status.updaters.map(({ version, devices }) => `${version} on ${devices}`);
  return joined([...known, rest > 0 ? `other or unknown on ${rest}` : undefined]);
}

const ARTIFACT_COLUMNS: readonly Column<ReleaseArtifact>[] = [
  { title: "ARCH", cell: ({ arch }) => arch },
  { title: "BUILD", cell: ({ form }) => form },
  { title: "MAX SIZE", align: "right", cell: ({ maxBytes }) => byteSize(maxBytes) },
  { title: "SHA-256", cell: ({ sha256 }) => sha256 },
  { title: "URL", cell: ({ url }) => url },
];

async function describe(release: AgentRelease, nowMs: number, fleet: FleetAccess): Promise<Description> {
  const replaced = (await loadRows([release], fleet)).rows[0]?.replaced;
  const { metadata, spec, status } = release;
  const fields: Field[] = [
    ...metadataFields(metadata, nowMs),
    ["Version", spec.version],
    ["Revision", String(spec.revision)],
    ["Priority", String(spec.priority)],
    ...placementFields(spec),
    ["State", releaseCell({ ...release, replaced })],
    ["Waiting for", waitingText(awaitedBy(release))],
    ["Paused", spec.paused ? toned("yes", "busy") : "no"],
    ...progressFields(release),
    ["Updaters", updatersText(release)],
    ["Last error", toned(status?.lastError, "bad")],
  ];
  const counts: Count[] = status === undefined ? [] : [
    ["targets", status.targets],
    ["current", status.current, "good"],
    ["upgrading", status.upgrading, "busy"],
    ["pending", pendingCount(status), "busy"],
    ...PROBLEMS.map((name): Count => [toKebabCase(name), status[name], "bad"]),
  ];
  return {
    data: { release, state: releaseState(release), ...replaced && { replaced } },
    blocks: [
      { fields },
      section("Artifacts", tableBlock(spec.artifacts, ARTIFACT_COLUMNS)),
      countsSection(shell`fleetctl release devices ${metadata.name}`, counts),
      rolloutsSection(replaced === undefined ? [] : [replaced], nowMs),
      conditionsSection(status?.conditions, nowMs),
    ],
    advice: releaseAdvice(release, await offersUndo(release, fleet)),
  };
}

function progressFields({ spec, status }: AgentRelease): Field[] {
  const downloaded = status?.downloadedBytes === undefined ? undefined : byteSize(status.downloadedBytes);
  return [...rolloutFields(spec, status?.rollout, `${RELEASE_SOAK_DEFAULT_S} s`), ["Downloaded", downloaded]];
}

/** Builds the short description of a release that `fleetctl release status` shows. */
export function describeReleaseProgress(stored: AgentRelease, canUndo: boolean): Description {
  const { status: _outdated, ...unprocessed } = stored;
  const release: AgentRelease = releaseState(stored) === "New" ? unprocessed : stored;
  const { metadata, spec, status } = release;
  const counts = status &&
    `${status.current} of ${status.targets} current, ${status.upgrading} upgrading, ${pendingCount(status)} pending`;
  const fields: Field[] = [
    ["Name", metadata.name],
    ["Version", spec.version],
    ["State", releaseCell(release)],
    ["Waiting for", waitingText(awaitedBy(release))],
    ["Devices", status && joined([counts, problemText(status)])],
    ...progressFields(release),
  ];
  return {
    data: { release: stored, state: releaseState(release) },
    blocks: [{ fields }],
    advice: releaseAdvice(release, canUndo),
  };
}

export function releaseAdvice(release: AgentRelease, canUndo = false): Advice[] {
  const { metadata: { name }, spec, status } = release;
  if (status === undefined) return [NO_STATUS_ADVICE];
  const isHeld = holdInForce(status.rollout, status.current, status.targets) !== undefined;
  return withoutRepeats([
    ...placementAdvice(release),
    ...isHeld ? holdAdvice("release", name, status.rollout, canUndo, pendingCount(status) > 0) : [],
    ...failureAdvice(name, status, isStopped(release)),
    ...spec.paused && status.current !== status.targets ? [pausedAdvice("release", name)] : [],
  ]);
}

function placementAdvice(release: AgentRelease): Advice[] {
  switch (releaseState(release)) {
    case "NotAccepted":
      return [NOT_ACCEPTED_ADVICE];
    case "Conflict":
      return [{
        code: "Conflict",
        problem: `Another release also has priority ${release.spec.priority}; devices that match both get neither`,
        steps: [commandStep("find the other release", shell`fleetctl get releases`), BREAK_TIE_STEP],
      }];
    case "NoTargets":
      return [{
        code: "NoTargets",
        problem:
          "No device matches its groups and labels, or every matching device follows a release of higher priority",
        steps: [checkPlacementStep(release.spec)],
      }];
    default:
      return [];
  }
}

function failureAdvice(name: string, status: AgentReleaseStatus, hasStopped: boolean): Advice[] {
  const advise = (
    count: (typeof PROBLEMS)[number] | "updaterTooOld",
    code: string,
    what: string,
    steps: Step[],
  ): Advice[] =>
    !status[count] ? [] : [{
      code,
      problem: `${counted(status[count], "device")} ${what}`,
      steps: [
        commandStep("list them", shell`fleetctl release devices ${name} --phase ${toKebabCase(count)}`),
        ...steps,
      ],
    }];
  const fixAndRetry = [
    commandStep("find the cause", describeAction("device")),
    commandStep("fix it, then release a new version or retry this one", rolloutAction("release", "retry", name)),
  ];
  return [
    ...advise("quarantined", "Quarantined", "could not restore the previous agent and must be repaired locally", [
      ...hasStopped ? [] : [commandStep("stop the rollout", rolloutAction("release", "pause", name))],
      commandStep("on each device, as root", shell`fleet-updater repair`),
    ]),
    ...advise("lost", "Lost", "stopped reporting during the upgrade", [
      "restore power and network; the updater recovers automatically at boot",
    ]),
    ...advise("rolledBack", "RolledBack", "started this version and rolled back to the previous agent", fixAndRetry),
    ...advise("failed", "Failed", "rejected or could not prepare the upgrade; the old agent kept running", fixAndRetry),
    ...advise(
      "ineligible",
      "Ineligible",
      "cannot install it: no matching artifact, no updater to fetch it, or deployments that need a newer agent",
      [],
    ),
    ...advise("updaterTooOld", "UpdaterTooOld", "cannot fetch it without a newer updater", [UPGRADE_UPDATER_STEP]),
  ];
}
