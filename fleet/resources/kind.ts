/**
 * The definition of a resource kind, and the columns, fields and advice that several kinds share.
 *
 * @module
 */
import type { AgentUpgradeStatus } from "../../contracts/releases/agent_upgrade.ts";
import type { Decoder } from "../../contracts/core/codec.ts";
import { bounded } from "../../contracts/core/formats.ts";
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import { SHORT_TEXT_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { PlacementRule } from "../../contracts/resources/placement.ts";
import { PREDECESSOR_ANNOTATION } from "../../contracts/membership/device_resource.ts";
import { type Condition, IDENTITY_ANNOTATION, type StoredMetadata } from "../../contracts/resources/resource.ts";
import type { SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import type { KindRules } from "../../lib/manifest/kind_rules.ts";
import { shell, type ShellCommand } from "../../lib/shell_command.ts";
import {
  type Advice,
  type Block,
  type Column,
  type Count,
  type Field,
  section,
  tableBlock,
  type Tone,
  toned,
} from "../display/blocks.ts";
import { ageOf, instantWithAge, joined } from "../display/format.ts";
import { commandStep, type Step, type SuggestedAction } from "../display/suggestions.ts";
import type { FleetAccess, ReceivedStatus } from "../ports/fleet_access.ts";
import { STARTED_BY_ANNOTATION } from "../../contracts/tasks/task_run.ts";
import { RUN_REQUESTED_BY_ANNOTATION } from "../../contracts/tasks/task_schedule.ts";

export type Labels = Readonly<Record<string, string>>;

interface Resource {
  readonly metadata: StoredMetadata;
  readonly spec: unknown;
  readonly status?: unknown;
}

/** One row of a table: a resource, plus any extra data that its columns show. */
export type ResourceRow<R> = R & {
  /** For a device: when the broker received its latest heartbeat. */
  readonly heartbeatAtMs?: number | undefined;
  /** For a device: its latest status report for each of its deployments. */
  readonly deployments?: readonly ReceivedStatus[] | undefined;
  /** For a release that no longer targets any device: how far its rollout got, according to the rollout history. */
  readonly replaced?: RolloutHistoryRecord | undefined;
};

export interface LoadedRows<R> {
  readonly rows: readonly ResourceRow<R>[];
  /** Warnings to show the user along with the table, one line each. */
  readonly notes: readonly string[];
}

export interface Description {
  /** The description as JSON data, without the advice. Scripts depend on its shape. */
  readonly data: Readonly<Record<string, unknown>>;
  readonly blocks: readonly Block[];
  /** The problems and their remedies, most urgent first. */
  readonly advice: readonly Advice[];
  /** Warnings to show the user along with the description, one line each. */
  readonly notes?: readonly string[];
}

/** Everything that the store and its clients know about one kind. `nowMs` is always the broker's time. */
export interface KindDefinition<R extends Resource> extends KindRules<R["spec"]> {
  // Fields for validation. The store checks every document against the schema, as Kubernetes does with a CRD.
  readonly status: Decoder<NonNullable<R["status"]>>;
  /** The error message for an attempt to edit the spec. Set only if the spec cannot change after creation. */
  readonly immutable?: string;

  // Fields for applying manifests.
  /** The YAML that follows `kind:` in the example of `fleetctl apply --help`. */
  readonly example: string;
  readonly applyWarnings?: (spec: R["spec"], stored: R["spec"] | undefined) => string[];

  // Names and help texts.
  readonly singular: string;
  readonly plural: string;
  /** Additional command-line names. The kind's own name always works. */
  readonly aliases: readonly string[];
  /** One line for `fleetctl --help`. */
  readonly summary: string;
  /** Shown instead of an empty list: how to get the first resource of this kind. */
  readonly emptyHint: string;
  /** Tells the user what deleting a resource of this kind does to devices. */
  readonly deleteHint?: string;

  // Fields for listing and describing resources.
  readonly columns: (nowMs: number) => readonly Column<ResourceRow<R>>[];
  /** The extra columns that `-o wide` shows. */
  readonly wideColumns: readonly Column<ResourceRow<R>>[];
  /** Loads additional data for a table's rows. Needed only if the columns show more than the stored resource. */
  readonly loadRows?: (resources: readonly R[], fleet: FleetAccess) => Promise<LoadedRows<R>>;
  readonly listWarnings?: (resources: readonly R[]) => string[];
  readonly describe: (resource: R, nowMs: number, fleet: FleetAccess) => Description | Promise<Description>;
}

export const NAME_COLUMN: Column<Resource> = { title: "NAME", cell: ({ metadata }) => metadata.name };

export const LAST_ERROR_COLUMN: Column<{ readonly status?: { readonly lastError?: string } }> = {
  title: "LAST ERROR",
  cuttable: true,
  cell: ({ status }) => toned(status?.lastError, "bad"),
};

export const LABELS_COLUMN: Column<Resource> = {
  title: "LABELS",
  cuttable: true,
  cell: ({ metadata }) => joined(labelPairs(metadata.labels), ","),
};

export function placementColumns<R>(ruleOf: (resource: R) => PlacementRule): Column<R>[] {
  const selectorCell = ({ targetSelector: { matchExpressions, matchLabels } }: PlacementRule) =>
    matchExpressions === undefined ? joined(labelPairs(matchLabels), ",") : toned("unsupported", "bad");
  return [
    { title: "GROUPS", cell: (resource) => ruleOf(resource).allowedGroups.join(",") },
    { title: "SELECTOR", cell: (resource) => selectorCell(ruleOf(resource)) },
  ];
}

export function ageColumn(nowMs: number): Column<Resource> {
  return { title: "AGE", optional: 9, cell: ({ metadata }) => ageOf(metadata.creationTimestamp, nowMs) };
}

export function metadataFields(metadata: StoredMetadata, nowMs: number): Field[] {
  const own = [IDENTITY_ANNOTATION, PREDECESSOR_ANNOTATION, RUN_REQUESTED_BY_ANNOTATION, STARTED_BY_ANNOTATION];
  const notes = Object.entries(metadata.annotations ?? {}).filter(([key]) => !own.includes(key));
  return [
    ["Name", metadata.name],
    ["Labels", joined(labelPairs(metadata.labels))],
    ["Annotations", joined(notes.map(([key, text = ""]) => `${key}=${bounded(text, SHORT_TEXT_MAX_CHARS)}`))],
    ["Created", instantWithAge(metadata.creationTimestamp, nowMs)],
  ];
}

export function placementFields({ allowedGroups, targetSelector }: PlacementRule): Field[] {
  const selector = targetSelector.matchExpressions === undefined
    ? joined(labelPairs(targetSelector.matchLabels)) ?? "all devices in these groups"
    : "no device: matchExpressions is not supported";
  return [["Groups", allowedGroups.join(", ")], ["Selector", selector]];
}

export function placementWarnings({ targetSelector }: PlacementRule): string[] {
  if (targetSelector.matchExpressions === undefined) return [];
  return ["targetSelector.matchExpressions is not supported and matches no device; use matchLabels"];
}

export function countsSection(listCommand: ShellCommand, counts: readonly Count[]): Block {
  return { title: "Devices", hint: `(list them: ${listCommand} --phase PHASE)`, blocks: [{ counts }] };
}

export function conditionsSection(conditions: readonly Condition[] | undefined, nowMs: number): Block {
  const table = tableBlock(conditions ?? [], [
    { title: "TYPE", cell: ({ type }) => type },
    { title: "STATUS", cell: ({ status }) => status },
    { title: "REASON", cell: ({ reason }) => reason },
    { title: "SINCE", cell: ({ lastTransitionTime }) => ageOf(lastTransitionTime, nowMs) },
    { title: "MESSAGE", cuttable: true, cell: ({ message }) => message },
  ]);
  return section("Conditions", table);
}

export const NO_STATUS_ADVICE: Advice = {
  code: "NoStatus",
  problem: "The operator has not processed this spec yet",
  steps: ["check that fleet-operator is running; it normally responds within seconds"],
};

export const NOT_ACCEPTED_ADVICE: Advice = {
  code: "NotAccepted",
  problem: "The operator does not support part of the spec, so no new device gets it; see the conditions",
  steps: ["select devices with targetSelector.matchLabels and apply it again"],
};

export const BREAK_TIE_STEP = "raise spec.priority of the release that should win, or narrow a targetSelector";

export function checkPlacementStep({ targetSelector }: PlacementRule): Step {
  const labels = { option: "-l", values: labelPairs(targetSelector.matchLabels) } as const;
  return commandStep(
    "compare allowedGroups and targetSelector with the devices",
    shell`fleetctl get devices ${labels}`,
  );
}

export function labelPairs(labels: Labels = {}): string[] {
  return Object.entries(labels).map(([label, value]) => `${label}=${value}`);
}

export const UPGRADE_UPDATER_STEP =
  "publish a newer harmony-fleet-updater package and start 'fleetctl task run', or run a newer install.sh on the device";

export function phaseTone(phase: AgentUpgradeStatus["phase"] | SystemUpgradeStatus["phase"]): Tone {
  if (phase === "complete" || phase === "succeeded") return "good";
  return phase === "failed" || phase === "rollback-failed" || phase === "rolling-back" ? "bad" : "busy";
}

/** Actions that several problems of one rollout can all suggest. The user needs to see each only once. */
const SHARED_REMEDIES: readonly SuggestedAction["verb"][] = ["describe", "retry", "undo"];

/**
 * Removes repeated `describe`, `retry` and `undo` suggestions. Each stays only under the first problem that suggests
 * it.
 */
export function withoutRepeats(advice: readonly Advice[]): Advice[] {
  const offered = new Set<string>();
  const isNew = (step: Step) => {
    const verb = typeof step === "string" ? undefined : step.action?.verb;
    if (verb === undefined || !SHARED_REMEDIES.includes(verb)) return true;
    if (offered.has(verb)) return false;
    offered.add(verb);
    return true;
  };
  return advice.map((one) => ({ ...one, steps: one.steps.filter(isNew) }));
}
