/**
 * Renders the result of a push or an inspection, ending with the `artifacts` to paste into a release.
 *
 * @module
 */
import type { ReleaseArtifact } from "../../contracts/releases/agent_release.ts";
import type { Column, Field } from "../../fleet/display/blocks.ts";
import { byteSize } from "../../fleet/display/format.ts";
import { printable } from "../../lib/printable.ts";
import { renderFields } from "../render/description.ts";
import { yamlText } from "../render/output.ts";
import { type Layout, renderTable } from "../render/table.ts";
import { wrapAfterPrefix } from "../render/wrap.ts";
import type { InspectedAgent, Inspection } from "./inspect_artifact.ts";
import type { PushResult } from "./push_artifact.ts";
import type { PushPlan } from "./push_plan.ts";

/** Converts inspected agent binaries to a release's `artifacts`, skipping those that a device would reject. */
export function releaseArtifacts(agents: readonly InspectedAgent[]): ReleaseArtifact[] {
  return agents.flatMap(({ arch, form, url, sha256, sizeBytes, problem }) =>
    problem !== undefined || form === undefined || sha256 === undefined || sizeBytes === undefined
      ? []
      : [{ arch, form, url, sha256, maxBytes: sizeBytes }]
  );
}

/** Summarizes why devices would reject an artifact. Undefined if they would accept every agent in it. */
export function inspectionProblem({ kind, agents }: Inspection): string | undefined {
  if (agents.length === 0) return `the ${kind} has no agent for any architecture`;
  const refused = agents.filter(({ problem }) => problem !== undefined).map(({ arch }) => arch);
  return refused.length === 0 ? undefined : `${refused.join(" and ")} devices would reject it`;
}

const COLUMNS: readonly Column<InspectedAgent>[] = [
  { title: "ARCH", cell: ({ arch }) => arch },
  { title: "BUILD", cell: ({ form = "-" }) => form },
  { title: "VERSION", cell: ({ version = "-" }) => version },
  { title: "SIZE", align: "right", cell: ({ sizeBytes }) => sizeBytes === undefined ? "-" : byteSize(sizeBytes) },
  {
    title: "DEVICE",
    cell: ({ problem }) =>
      problem === undefined ? { text: "accepts it", tone: "good" } : { text: "rejects it", tone: "bad" },
  },
  { title: "SHA256", cell: ({ sha256 = "-" }) => sha256 },
];

export function renderInspection(reference: string, inspection: Inspection, layout: Layout): string {
  const { kind, digest, mediaType, agents } = inspection;
  const fields: Field[] = [
    ["Artifact", reference],
    ["Kind", kind],
    ["Digest", digest],
    ["Media type", mediaType],
    ["Layer", agents.find((agent) => agent.mediaType !== undefined)?.mediaType],
  ];
  const problems = agents.flatMap(({ arch, problem }) =>
    problem === undefined ? [] : [wrapAfterPrefix(`  ${arch}: `, printable(problem), layout.width)]
  );
  const table = agents.length === 0 ? "" : `\n${renderTable(COLUMNS, agents, layout)}`;
  const why = problems.length === 0
    ? ""
    : `\n${layout.paint("Why a device rejects it:", "strong")}\n${problems.join("")}`;
  return renderFields(fields, layout) + table + why + entryText(releaseArtifacts(agents), layout);
}

function entryText(artifacts: readonly ReleaseArtifact[], { paint }: Layout): string {
  if (artifacts.length === 0) return "";
  return `\n${paint("In the spec of an AgentRelease:", "strong")}\n\n${yamlText({ artifacts })}`;
}

export interface PushedRelease {
  readonly reference: string;
  readonly version: string;
  readonly plan: PushPlan;
  readonly result: PushResult;
  readonly artifacts: readonly ReleaseArtifact[];
}

export function renderPushed({ reference, version, plan, result, artifacts }: PushedRelease, layout: Layout): string {
  const rows: readonly Column<PushPlan["agents"][number]>[] = [
    { title: "ARCH", cell: ({ arch }) => arch },
    { title: "BUILD", cell: ({ form }) => form },
    { title: "SIZE", align: "right", cell: ({ file }) => byteSize(file.sizeBytes) },
    { title: "UPLOAD", cell: ({ file }) => result.sent.has(file.sha256) ? "sent" : "skipped" },
    { title: "FILE", cell: ({ file }) => file.path, cuttable: true },
  ];
  const fields: Field[] = [
    ["Pushed", result.unchanged ? `${reference} (unchanged)` : reference],
    ["Digest", result.digest],
    ["Media type", plan.top.mediaType],
    ["Version", version],
  ];
  return `${renderFields(fields, layout)}\n${renderTable(rows, plan.agents, layout)}${entryText(artifacts, layout)}`;
}
