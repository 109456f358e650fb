/**
 * `fleetctl get`, and `fleetctl KIND list`
 *
 * @module
 */
import { type Command, Option } from "commander";
import { RESOURCE_KINDS, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { type Column, toned } from "../../../fleet/display/blocks.ts";
import type { ResourceRow } from "../../../fleet/resources/kind.ts";
import { KINDS, kindsText, qualifiedName } from "../../../fleet/kinds/registry.ts";
import type { MalformedChange, ResourceOf, UnreadableResource } from "../../../fleet/ports/resource_store.ts";
import { isUnreadable, storedDocument } from "../../../fleet/stores/unreadable.ts";
import { shell } from "../../../lib/shell_command.ts";
import { ofKind } from "../../changes/plan.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { FLEETCTL_PROBLEMS_MAX } from "../../manifest/read_manifest.ts";
import { jsonPrinter, listEnvelope, nameLines, yamlStream } from "../../render/output.ts";
import { renderTable } from "../../render/table.ts";
import { note } from "../../render/terminal.ts";
import {
  kindArgument,
  type NamedResources,
  namedResources,
  outputOption,
  selectorOption,
  type TableOptions,
} from "../../arguments.ts";
import {
  addDeviceFilters,
  type DeviceFilters,
  deviceMatcher,
  filterDevices,
  firstDeviceFilter,
} from "./device_filters.ts";
import { printContainers } from "./containers.ts";
import { findResources, isSelected, notFound, tableColumns, tableLayout, tableRows } from "../listing.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { watchCommand } from "./watch.ts";

const HELP = `
Examples:
  fleetctl get devices
  fleetctl get devices -l site=lab -l rack=7 -o wide
  fleetctl get devices --search till-7
  fleetctl get devices --group shops --agent-version 2.1.0 --image till:1.4
  fleetctl get devices --unpatched-for 30d
  fleetctl get devices -l site=lab --containers
  fleetctl get releases -w
  fleetctl get release agent -o yaml
  fleetctl get devices -o jsonpath='{.items[?(@.status.liveness=="Stale")].metadata.name}'
  fleetctl get devices -l site=lab -o name | xargs fleetctl describe`;

type GetOptions = TableOptions & DeviceFilters & { readonly containers?: boolean; readonly watch?: boolean };

export function addGet(root: Command, runner: CommandRunner): void {
  const get = root.command("get").description(`list ${kindsText("plural")}`).addArgument(kindArgument());
  addListOptions(get, true).addHelpText("after", HELP)
    .action((kind: string, names: string[], options: GetOptions) => {
      const query = { ...options, ...namedResources(root, kind, names) };
      return runList(root, query, runner);
    });
}

/** Adds `list` to the command of each kind, as secrets and tokens have it, and lets the kind's plural name that command. */
export function addKindLists(root: Command, runner: CommandRunner): void {
  for (const kind of RESOURCE_KINDS) {
    const { plural, singular } = KINDS[kind];
    const noun = root.commands.find((command) => command.name() === singular)?.alias(plural);
    if (noun === undefined) throw new TypeError(`${kind} has no command`);
    const list = noun.command("list").description(`list ${plural}; same as '${shell`fleetctl get ${plural}`}'`);
    addListOptions(list, kind === "Device")
      .action((names: string[], options: GetOptions) =>
        runList(root, { ...options, ...namedResources(root, singular, names) }, runner)
      );
  }
}

function addListOptions(command: Command, isForDevices: boolean): Command {
  command.argument("[names...]", "resource names (default: all)")
    .addOption(selectorOption()).addOption(outputOption())
    .option("-w, --watch", "keep running, and print a resource again whenever it changes");
  if (isForDevices) {
    addDeviceFilters(command).addOption(
      new Option("--containers", "list the devices' containers, one per row").conflicts(["watch", "showLabels"]),
    );
  }
  return command.option("--show-labels", "add a column of labels").option(
    "--no-headers",
    "leave out the table's header",
  );
}

function runList(root: Command, query: NamedResources & GetOptions, runner: CommandRunner): Promise<void> {
  const filter = firstDeviceFilter(query);
  if (filter !== undefined && query.kind !== "Device") root.error(`${filter} is only for devices`);
  if (query.containers && (query.kind !== "Device" || query.output === "name")) {
    root.error("--containers is only for devices, and not for -o name");
  }
  return query.watch ? runner.untilInterrupted(getAndWatch, query) : runner.connected(getCommand, query);
}

/** Unlike `fleetctl watch`, it does not wait for a name to appear. */
async function getAndWatch(options: NamedResources & GetOptions, context: CommandContext, signal: AbortSignal) {
  const [missing] = options.names.length === 0 ? [] : (await findResources(options, context)).missing;
  if (missing !== undefined) return await notFound(options.kind, missing, context);
  return await watchCommand({ ...options, asGet: true, isWanted: deviceMatcher(options) }, context, signal);
}

export async function getCommand(options: NamedResources & GetOptions, context: CommandContext): Promise<ExitCode> {
  const { terminal } = context;
  const { kind, names, selector, output } = options;
  const { plural, emptyHint } = KINDS[kind];
  const skipped: MalformedChange[] = [];
  const { found, missing } = await findResources(options, context, (change) => skipped.push(change));
  const selected = found.filter((resource) => isSelected(resource, selector));
  const isFiltered = firstDeviceFilter(options) !== undefined;
  const readable = isFiltered ? await filterDevices(ofKind(selected, "Device"), options, context) : selected;
  const unreadable = skipped.flatMap(({ remains }) => remains && isSelected(remains, selector) ? [remains] : []);
  // Scripts rely on the shape of a list's items, so an unreadable resource is printed only if it was asked for by name.
  const resources = [...readable, ...names.length === 0 ? [] : unreadable.map(storedDocument)];
  const printJson = jsonPrinter(output);
  if (options.containers) {
    const isNoneFound = missing.length > 0 && found.length === 0;
    const isTable = output === "table" || output === "wide" || output === "name";
    if (!isNoneFound || !isTable) await printContainers(ofKind(readable, "Device"), options, context);
  } else if (printJson) {
    const document = names.length === 1 ? resources[0] : { ...listEnvelope(kind), items: resources };
    if (document !== undefined) await terminal.out(printJson(document));
  } else if (output === "yaml") await terminal.out(yamlStream(resources));
  else if (output === "name") await terminal.out(nameLines(kind, resources.map(({ metadata }) => metadata.name)));
  else if (readable.length + unreadable.length > 0) await printTable(kind, readable, unreadable, options, context);
  else if (isFiltered && found.length > 0) await note(terminal, "no device matches");
  else if (missing.length + skipped.length === 0) {
    const hasSelector = Object.keys(selector).length > 0;
    await note(terminal, hasSelector ? `no ${plural} have these labels` : `there are no ${plural} yet; ${emptyHint}`);
  }
  for (const { name, problem, remains } of skipped.slice(0, FLEETCTL_PROBLEMS_MAX)) {
    const isShown = remains !== undefined && (names.length > 0 || output === "table" || output === "wide");
    await note(
      terminal,
      `warning: ${isShown ? "" : "skipping "}unreadable ${qualifiedName(kind, name)}: ${remains?.problem ?? problem}`,
    );
  }
  const more = skipped.length - FLEETCTL_PROBLEMS_MAX;
  if (more > 0) await note(terminal, `warning: and ${more} more`);
  if (await context.fleet.isRestoreHeld()) {
    await note(terminal, "warning: NATS was restored, and statuses may be the backup's until 'fleetctl nats resume'");
  }
  for (const name of missing) await notFound(kind, name, context);
  return missing.length === 0 ? EXIT.ok : EXIT.notFound;
}

async function printTable<K extends ResourceKind>(
  kind: K,
  resources: ResourceOf[K][],
  unreadable: readonly UnreadableResource<K>[],
  options: TableOptions,
  context: CommandContext,
) {
  const { fleet, terminal } = context;
  const { listWarnings } = KINDS[kind];
  const rows = [...await tableRows(kind, resources, context), ...unreadable];
  const columns = tableColumns(kind, options, fleet.nowMs());
  const stateIndex = Math.max(1, columns.findIndex(({ title }) => title === "STATE"));
  const orUnreadable = columns.map((column, index): Column<ResourceRow<ResourceOf[K]> | UnreadableResource<K>> => ({
    ...column,
    cell: (row) => {
      if (!isUnreadable<K>(row)) return column.cell(row);
      return index === 0 ? row.metadata.name : toned(index === stateIndex ? "NotAccepted" : undefined, "bad");
    },
  }));
  const table = renderTable(orUnreadable, rows, tableLayout(options.output, terminal));
  await terminal.out(options.headers === false ? table.slice(table.indexOf("\n") + 1) : table);
  for (const warning of listWarnings?.(resources) ?? []) await note(terminal, `warning: ${warning}`);
}
