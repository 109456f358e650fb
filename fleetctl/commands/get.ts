/**
 * `fleetctl get`
 *
 * @module
 */
import type { Command } from "commander";
import type { ResourceKind } from "../../contracts/resource.ts";
import { KINDS, kindsText } from "../../fleet/kinds/registry.ts";
import type { ResourceOf } from "../../fleet/stores/port.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { jsonPrinter, listEnvelope, nameLines, yamlStream } from "../render/output.ts";
import { renderTable } from "../render/table.ts";
import { note } from "../render/terminal.ts";
import { kindArgument, outputOption, selectorOption, type TableOptions, type Target, targetOf } from "./arguments.ts";
import { findResources, isSelected, notFound, tableColumns, tableLayout, tableRows } from "./listing.ts";
import type { CommandContext, CommandRunner } from "./runner.ts";
import { watchCommand } from "./watch.ts";

const HELP = `
Examples:
  fleetctl get devices
  fleetctl get devices -l site=lab -l rack=7 -o wide
  fleetctl get releases -w
  fleetctl get release agent-1-5 -o yaml
  fleetctl get devices -o jsonpath='{.items[?(@.status.liveness=="Stale")].metadata.name}'
  fleetctl get devices -l site=lab -o name | xargs fleetctl describe`;

export function addGet(root: Command, runner: CommandRunner): void {
  root.command("get").description(`list ${kindsText("plural")}`)
    .addArgument(kindArgument()).argument("[names...]", "resource names (default: all)")
    .addOption(selectorOption()).addOption(outputOption())
    .option("-w, --watch", "then print each resource again when it changes, until Ctrl-C")
    .option("--show-labels", "add a column of labels")
    .option("--no-headers", "leave out the table's header")
    .addHelpText("after", HELP)
    .action((kind: string, names: string[], options: TableOptions & { watch?: boolean }) => {
      const query = { ...options, ...targetOf(root, kind, names) };
      return options.watch ? runner.untilInterrupted(getAndWatch, query) : runner.connected(getCommand, query);
    });
}

/** Unlike `fleetctl watch`, it does not wait for a name to appear. */
async function getAndWatch(options: Target & TableOptions, context: CommandContext, signal: AbortSignal) {
  const [missing] = options.names.length === 0 ? [] : (await findResources(options, context)).missing;
  if (missing !== undefined) return await notFound(options.kind, missing, context);
  return await watchCommand({ ...options, asGet: true }, context, signal);
}

export async function getCommand(options: Target & TableOptions, context: CommandContext): Promise<ExitCode> {
  const { terminal } = context;
  const { kind, names, selector, output } = options;
  const { plural, emptyHint } = KINDS[kind];
  const { found, missing } = await findResources(options, context);
  const resources = found.filter((resource) => isSelected(resource, selector));
  const printJson = jsonPrinter(output);
  if (printJson) {
    const document = names.length === 1 ? resources[0] : { ...listEnvelope(kind), items: resources };
    if (document !== undefined) await terminal.out(printJson(document));
  } else if (output === "yaml") await terminal.out(yamlStream(resources));
  else if (output === "name") await terminal.out(nameLines(kind, resources.map(({ metadata }) => metadata.name)));
  else if (resources.length > 0) await printTable(kind, resources, options, context);
  else if (missing.length === 0) {
    const isFiltered = Object.keys(selector).length > 0;
    await note(terminal, isFiltered ? `no ${plural} have these labels` : `there are no ${plural} yet; ${emptyHint}`);
  }
  for (const name of missing) await notFound(kind, name, context);
  return missing.length === 0 ? EXIT.ok : EXIT.notFound;
}

async function printTable<K extends ResourceKind>(
  kind: K,
  resources: ResourceOf[K][],
  options: TableOptions,
  context: CommandContext,
) {
  const { fleet, terminal } = context;
  const { listWarnings } = KINDS[kind];
  const rows = await tableRows(kind, resources, context);
  const table = renderTable(tableColumns(kind, options, fleet.nowMs()), rows, tableLayout(options.output, terminal));
  await terminal.out(options.headers === false ? table.slice(table.indexOf("\n") + 1) : table);
  for (const warning of listWarnings?.(resources) ?? []) await note(terminal, `warning: ${warning}`);
}
