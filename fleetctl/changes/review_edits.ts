/**
 * Warns of the risky edits in the manifests of an `apply`, and has the user confirm them.
 *
 * @module
 */
import { readVisibleDevices } from "../../fleet/kinds/awaited_resume.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { someNames } from "../../fleet/display/format.ts";
import type { ManifestInput } from "../manifest/decode_manifest.ts";
import { note, withProgress } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";
import { byName, type FleetState, ofKind } from "./plan.ts";
import { planAll } from "./preview.ts";
import { type ChangeOptions, confirmChange, requireConfirmation, willAsk } from "./question.ts";
import { needsSurroundings, type RiskyEdit, riskyEdits, type Surroundings } from "./risky_edits.ts";
import { readCatalog } from "./unset_secrets.ts";

/**
 * Finds the risky edits of each manifest.
 *
 * @param stored Has at least the stored deployments
 * @param readDevices Returns the devices as they would be after the manifests. It is called only if they matter
 */
export async function readRiskyEdits(
  inputs: readonly ManifestInput[],
  stored: FleetState,
  readDevices: () => Surroundings["devices"] | Promise<Surroundings["devices"]>,
  { fleet }: CommandContext,
): Promise<RiskyEdit[][]> {
  const deployments = byName(ofKind(stored, "FleetDeployment"));
  const workloadOf = (name: string) => deployments.get(name)?.spec.podmanV0;
  const isNeeded = inputs.some(({ kind, name, spec }) =>
    kind === "FleetDeployment" && needsSurroundings(workloadOf(name), spec.podmanV0)
  );
  const surroundings = isNeeded
    ? { devices: await readDevices(), catalog: await readCatalog(fleet) }
    : { devices: [], catalog: undefined };
  return inputs.map(({ kind, name, spec }) =>
    kind === "FleetDeployment" ? riskyEdits(workloadOf(name), spec, surroundings) : []
  );
}

/**
 * Prints the risky edits. Those that need confirmation get it on a terminal, or from `--yes`.
 *
 * @param stored Has at least the stored deployments
 * @throws {FleetError} `E_NOT_CONFIRMED` if the user declines; `E_USAGE` if there is no terminal to ask on
 */
export async function reviewRiskyEdits(
  inputs: readonly ManifestInput[],
  stored: FleetState,
  options: ChangeOptions,
  context: CommandContext,
): Promise<void> {
  const { terminal } = context;
  const found = await readRiskyEdits(inputs, stored, () => devicesAfter(inputs, context), context);
  const edits = inputs.flatMap(({ kind, name }, index) =>
    (found[index] ?? []).map((edit) => ({ ...edit, resource: qualifiedName(kind, name) }))
  );
  for (const { resource, warning } of edits) await note(terminal, `warning: ${resource}: ${warning}`);
  const unconfirmed = edits.filter(({ toConfirm }) => toConfirm !== undefined);
  if (unconfirmed.length === 0) return;
  const resources = someNames([...new Set(unconfirmed.map(({ resource }) => resource))]);
  const why = [...new Set(unconfirmed.map(({ toConfirm }) => toConfirm))].join(", and ");
  requireConfirmation(`apply ${resources}`, why, options, terminal);
  if (willAsk(options, terminal)) await confirmChange(`Apply ${resources}, although ${why}?`, [], terminal);
}

/** The devices as they would be after the manifests. */
async function devicesAfter(inputs: readonly ManifestInput[], context: CommandContext) {
  const stored = await withProgress(context.terminal, "reading the fleet", () => readVisibleDevices(context.fleet));
  return ofKind(planAll(inputs.filter(({ kind }) => kind === "Device"), stored).after, "Device");
}
