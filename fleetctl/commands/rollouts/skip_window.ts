/**
 * `fleetctl deployment skip-window`
 *
 * @module
 */
import type { Command } from "commander";
import { workloadVersion } from "../../../contracts/deployments/deployment_rollout.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { namedBy } from "../../../fleet/secrets/device_values.ts";
import { parseResourceName } from "../../arguments.ts";
import { reviewChange, withSpec } from "../../changes/confirm.ts";
import { conflictError } from "../../changes/plan.ts";
import { addChangeOptions, type ChangeOptions } from "../../changes/question.ts";
import { changeFields } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { note } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { reportNotFound } from "../listing.ts";
import { workloadTitle } from "../../../fleet/display/images.ts";
import { printable } from "../../../lib/printable.ts";

const KIND = "FleetDeployment";

const HELP = `
Apply the hotfix, set the secret or edit the label first, then run this command. Canaries and waves still apply.
Any later change to the workload, a secret or a label waits for the window again.

Examples:
  fleetctl deployment skip-window web --dry-run  show which devices would change now
  fleetctl deployment skip-window web`;

export function addSkipWindow(parent: Command, runner: CommandRunner): void {
  addChangeOptions(parent.command("skip-window"))
    .description("roll out the current workload, secrets and labels now, outside the change window")
    .argument("<name>", "deployment name", (name) => parseResourceName(parent, KIND, name))
    .addHelpText("after", HELP)
    .action((name: string, options: ChangeOptions) => runner.runConnected(skipWindowCommand, { ...options, name }));
}

async function skipWindowCommand(
  options: ChangeOptions & { readonly name: string },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, fleet: { store }, terminal } = context;
  const { dryRun, name } = options;
  const report = (text: string) => terminal.out(`${qualifiedName(KIND, name)} ${text}\n`).then(() => EXIT.ok);
  const seen = await store.get(KIND, name);
  if (seen === null) return await reportNotFound(KIND, name, context);
  if (seen.spec.window === undefined) return await report("unchanged (it has no window)");
  const version = workloadVersion(seen.spec.podmanV0);
  const { labels, secrets } = namedBy(seen.spec.podmanV0);
  const hasValues = labels.length + secrets.length > 0;
  const now = new Date(fleet.nowMs()).toISOString();
  const fields = { skipWindowFor: version, ...hasValues && { skipWindowForValuesBefore: now } };
  const target = { ...options, kind: KIND, names: [name], neverRemoves: true } as const;
  await reviewChange("Skip the window of", target, (resource) => withSpec(resource, fields), context);
  if (dryRun) return EXIT.ok;
  const result = await changeFields("skip the window of", store, KIND, name, ({ spec }) => {
    if (workloadVersion(spec.podmanV0) === version) return spec.skipWindowFor === version && !hasValues ? null : fields;
    throw conflictError("skip the window of", KIND, name, "its workload has just been edited");
  });
  if (result === null) return await reportNotFound(KIND, name, context);
  if (hasValues) {
    await note(terminal, "the secrets and labels that have been edited so far skip the window too; later edits wait");
  }
  const title = printable(workloadTitle(seen.spec.podmanV0));
  return await report(result.changed ? `skips its window for ${title}` : "unchanged (already skipped)");
}
