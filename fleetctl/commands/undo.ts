/**
 * `fleetctl release undo` and `fleetctl deployment undo`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { FleetError } from "../../contracts/errors.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { fieldChanges } from "../../fleet/display/field_changes.ts";
import type { FleetAccess } from "../../fleet/fleet_access.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { type Content, contentOf, contentText, versionOf } from "../../fleet/history/content.ts";
import { STAGED } from "../../fleet/kinds/staged.ts";
import { type Destination, readWayBack } from "../../fleet/history/way_back.ts";
import type { StagedKind, StagedResource } from "../../fleet/resource_store.ts";
import { explainChanges } from "../../fleet/history/changes.ts";
import { wentWell } from "../../fleet/rollout/history.ts";
import { sameJson } from "../../fleet/same_json.ts";
import { printable } from "../../lib/printable.ts";
import { shell } from "../../lib/shell_command.ts";
import { addChangeOptions, type ChangeOptions, confirmChange, predictChange, withSpec } from "../changes/confirm.ts";
import { conflictError } from "../changes/plan.ts";
import { changeLine, GROUPS_CAVEAT, impactText } from "../changes/preview.ts";
import { startLines } from "../changes/rollout_preview.ts";
import { changeFields } from "../changes/write.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { indentedLines } from "../render/description.ts";
import { note } from "../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../runner.ts";
import { notFound } from "./listing.ts";

interface UndoOptions extends ChangeOptions {
  readonly to?: number;
}

/** The labels that these tools put on what they apply. Argo CD 3 uses an annotation instead, which no store passes on. */
const MANAGER_LABELS = {
  "kustomize.toolkit.fluxcd.io/name": "Flux",
  "helm.toolkit.fluxcd.io/name": "Flux",
  "argocd.argoproj.io/instance": "Argo CD",
};

export function addUndo(undo: Command, kind: StagedKind, runner: CommandRunner): void {
  const { contentNoun, exampleName, noun } = STAGED[kind];
  const help = `
It puts back the ${contentNoun} and ends a pause; targets and other settings stay. Devices that have run
that ${contentNoun} well go back at once, and the others in waves. A second undo goes further back.

Examples:
  fleetctl ${noun} undo ${exampleName} --dry-run
  fleetctl ${noun} undo ${exampleName}
  fleetctl ${noun} undo ${exampleName} --to 3     the rollout with GEN 3 in 'fleetctl ${noun} history'`;
  addChangeOptions(undo).description(`go back to the last good ${contentNoun}`)
    .option("--to <generation>", "go back to this rollout of the history instead", parseGeneration)
    .addHelpText("after", help)
    .action((name: string, options: UndoOptions) => runner.connected(undoCommand, { ...options, kind, name }));
}

function parseGeneration(text: string): number {
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text);
  throw new InvalidArgumentError("Expected a number from the GEN column of the history.");
}

async function undoCommand(
  { dryRun, kind, name, to, yes }: UndoOptions & { readonly kind: StagedKind; readonly name: string },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal, terminal: { paint } } = context;
  const subject = qualifiedName(kind, name);
  const seen = await fleet.store.get(kind, name);
  if (seen === null) return await notFound(kind, name, context);
  const record = await chooseRollout(seen, to, fleet);
  const content = await findContent(seen, record, fleet);
  const fields = { ...content, ...seen.spec.paused && { paused: false } };
  const wanted = withSpec(seen, fields).spec;
  if (sameJson(wanted, seen.spec)) {
    await terminal.out(`${subject} unchanged (it has ${printable(contentText(content))} already)\n`);
    return EXIT.ok;
  }
  const impact = await predictChange({ kind, names: [name] }, (one) => withSpec(one, fields), context);
  const starts = startLines(impact.rollouts, paint, subject);
  const preview = [...fieldChanges(seen.spec, wanted, "spec").map((change) => changeLine(change, paint)), ...starts];
  const effect = `back to ${printable(contentText(content))} of generation ${record.generation}`;
  if (dryRun) {
    // Going back is what was asked for, so it needs no warning of downgrades.
    const total = `nothing was changed; this would ${impactText({ ...impact, downgrades: 0 })} ${GROUPS_CAVEAT}`;
    await terminal.out(`${subject} (dry run) would go ${effect}\n${indentedLines(preview)}${total}\n`);
  }
  for (const text of warnings(seen, record, content, fleet.store.namespace)) await note(terminal, `warning: ${text}`);
  if (dryRun) return EXIT.ok;
  const isAsking = !yes && terminal.canAsk;
  if (isAsking) await confirmChange(`Take ${subject} ${effect}?`, preview, terminal);
  const result = await changeFields("undo", fleet.store, kind, name, (stored) => {
    if (sameJson(withSpec(stored, fields).spec, stored.spec)) return null;
    // Somebody may have applied a fix while the question was open.
    if (sameJson(contentOf(stored.spec), contentOf(seen.spec))) return fields;
    throw conflictError("undo", kind, name, `it has just been changed to ${printable(contentText(stored.spec))}`);
  });
  if (result === null) return await notFound(kind, name, context);
  const resumed = seen.spec.paused ? ", and is no longer paused" : "";
  await terminal.out(`${subject} goes ${effect}${resumed}\n${indentedLines(isAsking ? [] : starts)}`);
  return EXIT.ok;
}

type Choice = Destination & { readonly isGood: boolean };

function refusal({ kind, metadata }: StagedResource, why: string): FleetError {
  return new FleetError(`Cannot undo ${qualifiedName(kind, metadata.name)}: ${why}`, { code: "E_STATE" });
}

/** @throws {FleetError} `E_STATE` if there is nothing to go back to */
async function chooseRollout(
  resource: StagedResource,
  to: number | undefined,
  fleet: FleetAccess,
): Promise<Choice> {
  const { kind, metadata: { name }, spec } = resource;
  const { contentNoun, noun } = STAGED[kind];
  const { lastGood, problem, records } = await readWayBack(resource, fleet);
  if (to === undefined && lastGood !== undefined) return { ...lastGood, isGood: true };
  const chosen = records.find(({ generation }) => generation === to);
  if (chosen !== undefined) return { ...chosen, isGood: wentWell(chosen) };
  const history = `'${shell`fleetctl ${noun} history ${name}`}'`;
  if (to !== undefined) {
    throw refusal(resource, problem ?? `it has no rollout of generation ${to}; ${history} lists them`);
  }
  if (records.some(({ version }) => version !== versionOf(spec))) {
    throw refusal(resource, `no good ${contentNoun} is left to go back to; choose one from ${history} with --to`);
  }
  if (problem !== undefined) throw refusal(resource, `${problem}; apply the earlier manifest instead`);
  const deletion = kind === "AgentRelease"
    ? "hands its devices to the next release by priority"
    : "removes its containers";
  throw refusal(
    resource,
    `no earlier ${contentNoun} is on record; '${shell`fleetctl delete ${noun} ${name}`}' ${deletion}`,
  );
}

/** Prefers the latest spec with that content, because a release's URLs may have been renewed since its rollout. */
async function findContent(
  resource: StagedResource,
  record: Destination,
  fleet: FleetAccess,
): Promise<Content> {
  const { kind, metadata, metadata: { name } } = resource;
  const { artifacts, podmanV0, version } = record;
  const changes = explainChanges((await STAGED[kind].changes(fleet, name)).found);
  const known: (Content | undefined)[] = [
    resource.spec,
    ...changes.flatMap(({ previous, spec }) => [spec, previous]),
    artifacts && { version, artifacts },
    podmanV0 && { podmanV0 },
    // The largest workloads do not fit in the history.
    ...kind === "FleetDeployment" ? (await fleet.goodWorkloads(name, resourceIdentity(metadata).uid)).found : [],
  ];
  const binaries = (some: NonNullable<typeof artifacts>) => some.map(({ sha256 }) => sha256).sort().join();
  const content = known.find((one) =>
    one !== undefined && versionOf(one) === version &&
    (artifacts === undefined || "artifacts" in one && binaries(one.artifacts) === binaries(artifacts))
  );
  if (content !== undefined) return contentOf(content);
  throw refusal(resource, `the history lacks the spec of generation ${record.generation}; apply its manifest instead`);
}

function* warnings(
  { kind, metadata: { labels = {} } }: StagedResource,
  record: Choice,
  content: Content,
  namespace: string | undefined,
): Iterable<string> {
  if (!record.isGood) yield `the rollout of generation ${record.generation} did not finish well`;
  if ("artifacts" in content && content.artifacts.some(({ url }) => url.includes("?"))) {
    yield "its artifacts' URLs look signed, and may have expired; if downloads fail, apply this version with new ones";
  }
  const manager = Object.entries(MANAGER_LABELS).find(([label]) => label in labels)?.[1] ??
    labels["app.kubernetes.io/managed-by"];
  const { contentNoun, noun } = STAGED[kind];
  if (manager !== undefined) {
    yield `${manager} manages this ${noun}, and will put the present ${contentNoun} back; revert it in Git as well`;
  } else if (namespace !== undefined) {
    yield `if this ${noun} is applied from Git, revert it there as well, or the present ${contentNoun} comes back`;
  }
}
