/**
 * `fleetctl release status` and `proceed`
 *
 * @module
 */
import type { Command } from "commander";
import { FleetError } from "../../contracts/errors.ts";
import { counted } from "../../fleet/display/format.ts";
import { describeProgress, pendingCount, releaseProgress } from "../../fleet/releases/kind.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { printable, printableJson } from "../../lib/printable.ts";
import { shell } from "../../lib/shell_command.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { renderDescription } from "../render/description.ts";
import { yamlStream } from "../render/output.ts";
import { checkedName, outputOption, type OutputOptions } from "../arguments.ts";
import { addChangeOptions, type ChangeOptions } from "../changes/confirm.ts";
import { conflictError } from "../changes/plan.ts";
import { retryOnConflict, writeOnce } from "../changes/write.ts";
import { notFound } from "./listing.ts";
import type { CommandContext, CommandRunner } from "../runner.ts";

const KIND = "AgentRelease";

const STATUS_HELP = `
Exits with 0 if every target runs the version, ${EXIT.blocked} if the release needs attention, and ${EXIT.unfinished} while
it is rolling out. To wait for the result, use 'fleetctl wait'.

Examples:
  fleetctl release status agent-1-5`;

const PROCEED_HELP = `
It accepts the current hold only: the other canaries must still pass, and new failures apply the
brake again. It retries no failed device, and ends no pause.

Examples:
  fleetctl release proceed agent-1-5 --dry-run  show what you would accept
  fleetctl release proceed agent-1-5`;

export function addRolloutCommands(release: Command, runner: CommandRunner): void {
  const named = (command: string) =>
    release.command(command).argument("<name>", "release name", (name) => checkedName(release, KIND, name));
  named("status").description("show a release's progress; the exit code says whether it is done")
    .addOption(outputOption(["table", "json", "yaml"]))
    .addHelpText("after", STATUS_HELP)
    .action((name: string, options: OutputOptions) => runner.connected(statusCommand, { ...options, name }));
  addChangeOptions(named("proceed")).description("continue a release that a canary or the brake holds")
    .addHelpText("after", PROCEED_HELP)
    .action((name: string, options: ChangeOptions) => runner.connected(proceedCommand, { ...options, name }));
}

async function statusCommand(
  { name, output }: OutputOptions & { readonly name: string },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const release = await fleet.store.get(KIND, name);
  if (release === null) return await notFound(KIND, name, context);
  const description = describeProgress(release);
  const document = { ...description.data, advice: description.advice };
  if (output === "table") await terminal.out(renderDescription(description, terminal.paint));
  else await terminal.out(output === "json" ? printableJson(document) : yamlStream([document]));
  return { done: EXIT.ok, blocked: EXIT.blocked, unfinished: EXIT.unfinished }[releaseProgress(release)];
}

async function proceedCommand(
  { dryRun, name, yes }: ChangeOptions & { readonly name: string },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const report = (text: string) => terminal.out(`${qualifiedName(KIND, name)} ${text}\n`).then(() => EXIT.ok);
  const seen = await store.get(KIND, name);
  if (seen === null) return await notFound(KIND, name, context);
  const paused = seen.spec.paused ? `; it is paused until you run: ${shell`fleetctl release resume ${name}`}` : "";
  const hold = seen.status?.rollout?.hold;
  if (seen.status === undefined || hold === undefined) return await report(`unchanged (not held)${paused}`);
  const effect = `to ${counted(pendingCount(seen.status), "waiting device")}, although ${printable(hold.message)}`;
  if (dryRun) return await report(`(dry run) would proceed ${effect}`);
  if (!yes && terminal.canAsk && await terminal.confirm(`Proceed ${effect}?`) === false) {
    throw new FleetError("Nothing was changed", { code: "E_NOT_CONFIRMED" });
  }
  return await retryOnConflict("proceed with", store, KIND, name, async (release): Promise<ExitCode | "retry"> => {
    if (release === null) return await notFound(KIND, name, context);
    if (release.spec.acknowledgedHold !== hold.id) {
      if (release.status?.rollout?.hold?.id !== hold.id) {
        throw conflictError("proceed with", KIND, name, "its hold has changed");
      }
      const { resourceVersion } = release.metadata;
      const written = await writeOnce(() =>
        store.changeSpec(KIND, name, { acknowledgedHold: hold.id }, resourceVersion)
      );
      if (written === "unknown" || !written.ok) return "retry";
    }
    return await report(`proceeds ${effect}${paused}`);
  });
}
