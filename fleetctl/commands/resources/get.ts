/**
 * `fleetctl get`, and `fleetctl KIND list`
 *
 * @module
 */
import { type Command, Option } from "commander";
import { RESOURCE_KINDS, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { type PackageMatches, withPackageColumn } from "../../../fleet/devices/listing/packages.ts";
import { type Column, toned } from "../../../fleet/display/blocks.ts";
import type { ResourceRow } from "../../../fleet/resources/kind.ts";
import { KINDS, kindsText, qualifiedName } from "../../../fleet/kinds/registry.ts";
import type { MalformedChange, ResourceOf, UnreadableResource } from "../../../fleet/ports/resource_store.ts";
import { isUnreadable, storedDocument } from "../../../fleet/stores/unreadable.ts";
import { shell } from "../../../lib/shell_command.ts";
import { ofKind } from "../../changes/plan.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { withExportedLabels } from "../../manifest/exported_labels.ts";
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
import {
  asDevice,
  findResources,
  isSelected,
  reportNotFound,
  tableColumns,
  tableLayout,
  tableRows,
} from "../listing.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { watchCommand } from "./watch.ts";
import { sortedBySiteAndHost } from "../../../fleet/devices/listing/familiar_names.ts";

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
type GetQuery = NamedResources & GetOptions;

export function addGet(root: Command, runner: CommandRunner): void {
  const get = root.command("get").description(`list ${kindsText("plural")}`).addArgument(kindArgument());
  addListOptions(get, true).addHelpText("after", HELP)
    .action((kind: string, names: string[], options: GetOptions) => {
      const query = { ...options, ...namedResources(root, kind, names) };
      return runList(root, query, runner);
    });
}

/**
 * Adds commands such as `fleetctl device list`, for consistency with `secret list` and `token list`. The plural works
 * too, as in `fleetctl devices list`.
 */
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

function runList(root: Command, query: GetQuery, runner: CommandRunner): Promise<void> {
  const filter = firstDeviceFilter(query);
  if (filter !== undefined && query.kind !== "Device") root.error(`${filter} is only for devices`);
  if (query.containers && (query.kind !== "Device" || query.output === "name")) {
    root.error("--containers is only for devices, and not for -o name");
  }
  return query.watch ? runner.runUntilInterrupted(getAndWatch, query) : runner.runConnected(getCommand, query);
}

/** Runs `get --watch`. Unlike `fleetctl watch`, it fails if a named resource does not exist yet. */
async function getAndWatch(options: GetQuery, context: CommandContext, signal: AbortSignal) {
  const [missing] = options.names.length === 0 ? [] : (await findResources(options, context)).missing;
  if (missing !== undefined) return await reportNotFound(options.kind, missing, context);
  return await watchCommand({ ...options, asGet: true, isWanted: deviceMatcher(options) }, context, signal);
}

/** The result of looking up a `fleetctl get` query in the store. */
interface Listing {
  /** The readable resources that match the selector and the filters. */
  readonly readable: ResourceOf[ResourceKind][];
  /** The installed versions of the system package that the `--package` filter has matched, by device id. */
  readonly packageMatches: PackageMatches | undefined;
  /** The resources that match the selector but can be only partly decoded. */
  readonly unreadable: readonly UnreadableResource<ResourceKind>[];
  /** Every unreadable document, whether or not it matches the selector. */
  readonly skipped: readonly MalformedChange[];
  /** The names in the query that do not exist. */
  readonly missing: readonly string[];
  /** Whether any readable resource was found, before the selector and the filters were applied. */
  readonly isAnyFound: boolean;
}

export async function getCommand(query: GetQuery, context: CommandContext): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const listing = await readListing(query, context);
  if (query.containers) await printContainerList(listing, query, context);
  else await printResources(listing, query, context);
  for (const warning of unreadableWarnings(listing.skipped, query)) await note(terminal, `warning: ${warning}`);
  if (await fleet.isRestoreHeld()) {
    await note(terminal, "warning: NATS was restored, and statuses may be the backup's until 'fleetctl nats resume'");
  }
  for (const name of listing.missing) await reportNotFound(query.kind, name, context);
  return listing.missing.length === 0 ? EXIT.ok : EXIT.notFound;
}

async function readListing(query: GetQuery, context: CommandContext): Promise<Listing> {
  const { selector } = query;
  const skipped: MalformedChange[] = [];
  const { found, missing } = await findResources(query, context, (change) => skipped.push(change));
  const selected = found.filter((resource) => isSelected(resource, selector));
  const filtered = hasDeviceFilter(query) ? await filterDevices(ofKind(selected, "Device"), query, context) : undefined;
  const readable = filtered?.devices ?? selected;
  const unreadable = skipped.flatMap(({ remains }) => remains && isSelected(remains, selector) ? [remains] : []);
  return {
    readable,
    packageMatches: filtered?.packageMatches,
    unreadable,
    skipped,
    missing,
    isAnyFound: found.length > 0,
  };
}

function hasDeviceFilter(query: GetQuery): boolean {
  return firstDeviceFilter(query) !== undefined;
}

function isTable({ output }: GetQuery): boolean {
  return output === "table" || output === "wide";
}

async function printContainerList(
  { isAnyFound, missing, readable }: Listing,
  query: GetQuery,
  context: CommandContext,
) {
  // If none of the named devices exists, the "not found" errors replace the table. Scripts still get an empty list.
  const isEveryNameMissing = missing.length > 0 && !isAnyFound;
  if (isEveryNameMissing && isTable(query)) return;
  await printContainers(ofKind(readable, "Device"), query, context);
}

async function printResources(listing: Listing, query: GetQuery, context: CommandContext) {
  const { packageMatches, readable, unreadable } = listing;
  if (!isTable(query)) return await printForScripts(listing, query, context);
  if (readable.length + unreadable.length > 0) {
    return await printTable(query.kind, readable, unreadable, { ...query, packageMatches }, context);
  }
  const reason = whyEmpty(listing, query);
  if (reason !== undefined) await note(context.terminal, reason);
}

async function printForScripts(listing: Listing, query: GetQuery, { terminal }: CommandContext) {
  const { packageMatches, readable, unreadable } = listing;
  const { kind, names, output } = query;
  // Scripts rely on the shape of a list's items, so an unreadable resource is printed only if it was asked for by name.
  const named = names.length === 0 ? [] : unreadable.map(storedDocument);
  const resources = [...readable.map(withExportedLabels), ...named];
  if (output === "yaml") return await terminal.out(yamlStream(resources));
  const printJson = jsonPrinter(output);
  if (printJson === undefined) {
    return await terminal.out(nameLines(kind, resources.map(({ metadata }) => metadata.name)));
  }
  // Package versions go in a separate top-level field. An item with an extra field would no longer be a valid resource.
  const versions = packageMatches && packageFields(packageMatches);
  const document = names.length === 1 ? resources[0] : { ...listEnvelope(kind), items: resources, ...versions };
  if (document !== undefined) await terminal.out(printJson(document));
}

function packageFields({ undone, versions }: PackageMatches) {
  return { packageVersions: Object.fromEntries(versions), ...undone && { undoneVersions: Object.fromEntries(undone) } };
}

/** Explains why a table has no rows. Undefined if a warning or an error already explains it. */
function whyEmpty({ isAnyFound, missing, skipped }: Listing, query: GetQuery): string | undefined {
  const { emptyHint, plural } = KINDS[query.kind];
  if (isAnyFound && hasDeviceFilter(query)) return "no device matches";
  if (missing.length + skipped.length > 0) return undefined;
  if (Object.keys(query.selector).length > 0) return `no ${plural} have these labels`;
  return `there are no ${plural} yet; ${emptyHint}`;
}

function unreadableWarnings(skipped: readonly MalformedChange[], query: GetQuery): string[] {
  const showsRemains = query.names.length > 0 || isTable(query);
  const warnings = skipped.slice(0, FLEETCTL_PROBLEMS_MAX).map(({ name, problem, remains }) => {
    const what = remains !== undefined && showsRemains ? "unreadable" : "skipping unreadable";
    return `${what} ${qualifiedName(query.kind, name)}: ${remains?.problem ?? problem}`;
  });
  const more = skipped.length - FLEETCTL_PROBLEMS_MAX;
  return more > 0 ? [...warnings, `and ${more} more`] : warnings;
}

async function printTable<K extends ResourceKind>(
  kind: K,
  resources: ResourceOf[K][],
  unreadable: readonly UnreadableResource<K>[],
  options: TableOptions & Pick<Listing, "packageMatches">,
  context: CommandContext,
) {
  const { fleet, terminal } = context;
  const { listWarnings } = KINDS[kind];
  const ordered = terminal.width === null ? resources : sortedBySiteAndHost(resources, asDevice);
  const rows = [...await tableRows(kind, ordered, context), ...unreadable];
  const columns = withPackageColumn(tableColumns(kind, options, fleet.nowMs(), terminal), options.packageMatches);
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
