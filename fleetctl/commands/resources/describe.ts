/**
 * Implements `fleetctl describe`, which prints the details of resources.
 *
 * @module
 */
import type { Command } from "commander";
import { accepts } from "../../../contracts/core/codec.ts";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import { KINDS } from "../../../fleet/kinds/registry.ts";
import { describeUnreadable, getOrSalvage, isUnreadable } from "../../../fleet/stores/unreadable.ts";
import { shell } from "../../../lib/shell_command.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { renderDescription } from "../../render/description.ts";
import { JSONPATH, jsonPrinter, yamlStream } from "../../render/output.ts";
import { note, withProgress } from "../../render/terminal.ts";
import { kindArgument, type NamedResources, namedTargetOf, outputOption, type OutputOptions } from "../../arguments.ts";
import { idOfHost } from "../device_lookup.ts";
import { reportNotFound, tableLayout } from "../listing.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { adviceDocuments } from "../../../fleet/display/blocks.ts";

const HELP = `
Examples:
  fleetctl describe device device-1    health, upgrade timeline and containers
  fleetctl describe device till-7      the same, if exactly one device has this host name
  fleetctl describe release agent      artifacts and rollout progress
  fleetctl describe deployment web     containers, and how many devices run them
  fleetctl describe task upgrade-lab   progress, or why it ended`;

export function addDescribe(root: Command, runner: CommandRunner): void {
  root.command("describe").description("show a resource's details, and advice on its problems")
    .usage("[options] KIND NAMES...")
    .addArgument(kindArgument()).argument("[names...]", "resource names, or host names of devices")
    .addOption(outputOption(["table", "json", "yaml", "wide", JSONPATH]))
    .addHelpText("after", HELP)
    .action((kind: string, names: string[], options: OutputOptions) =>
      runner.runConnected(describeCommand, { ...options, ...namedTargetOf(root, kind, names, { orHostName: true }) })
    );
}

export async function describeCommand(
  options: NamedResources & OutputOptions,
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const { kind, names, output } = options;
  const documents: unknown[] = [];
  let exitCode: ExitCode = EXIT.ok;
  let devices: readonly Device[] | undefined;
  for (const [index, name] of names.entries()) {
    let description = accepts(KINDS[kind].name, name) ? await describe(kind, name, fleet) : null;
    if (description === null && kind === "Device") {
      devices ??= await withProgress(terminal, "reading devices", () => fleet.store.list("Device"));
      const id = await idOfHost(name, devices, terminal).catch((error) => noteAmbiguity(error, context));
      if (id === undefined) {
        exitCode = EXIT.notFound;
        continue;
      }
      if (id !== name) description = await describe(kind, id, fleet);
    }
    if (description === null) {
      exitCode = await explainAbsence(kind, name, context, devices);
      continue;
    }
    for (const text of description.notes ?? []) await note(terminal, text);
    if (output !== "table" && output !== "wide") {
      documents.push({ ...description.data, advice: adviceDocuments(description.advice) });
    } else {
      await terminal.out((index === 0 ? "" : "\n\n") + renderDescription(description, tableLayout(output, terminal)));
    }
  }
  const json = names.length === 1 ? documents[0] : documents;
  const printJson = jsonPrinter(output);
  if (printJson && json !== undefined) await terminal.out(printJson(json));
  if (output === "yaml") await terminal.out(yamlStream(documents));
  return exitCode;
}

/**
 * Prints the error about an ambiguous host name instead of throwing it, so that `describe` goes on to the other names
 * on the command line.
 */
async function noteAmbiguity(error: unknown, { terminal }: CommandContext): Promise<undefined> {
  if (!isFleetError(error, "E_NOT_FOUND")) throw error;
  await note(terminal, error.message);
}

/**
 * Reports that a resource does not exist, or that the device waits for approval. A waiting device has no resource yet,
 * but `fleetctl status` shows its name, so a user might try to describe it.
 */
async function explainAbsence(kind: ResourceKind, name: string, context: CommandContext, known?: readonly Device[]) {
  const joins = kind === "Device" ? (await context.fleet.controlPlane(true)).found.joins : undefined;
  if (![joins?.waiting, joins?.returning].some((devices) => devices?.names.includes(name))) {
    return await reportNotFound(kind, name, context, known);
  }
  await note(context.terminal, `device "${name}" waits for approval: ${shell`fleetctl device approve ${name}`}`);
  return EXIT.notFound;
}

async function describe<K extends ResourceKind>(kind: K, name: string, fleet: FleetAccess) {
  const resource = await getOrSalvage(fleet.store, kind, name);
  if (resource === null) return null;
  return isUnreadable(resource)
    ? describeUnreadable(resource, fleet.nowMs())
    : await KINDS[kind].describe(resource, fleet.nowMs(), fleet);
}
