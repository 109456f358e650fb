/**
 * `fleetctl watch` and `fleetctl get --watch`
 *
 * @module
 */
import type { Command } from "commander";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import type { ResourceOf, ResourceStore } from "../../../fleet/ports/resource_store.ts";
import { watchResources } from "../../../fleet/stores/store_source.ts";
import { printableJsonLine } from "../../../lib/printable.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { JSONPATH, jsonPrinter, nameLines, yamlText } from "../../render/output.ts";
import { gridOf, measure, renderHeader, renderRows } from "../../render/table.ts";
import { note } from "../../render/terminal.ts";
import { type Measure, type Place, placeColumns } from "../../render/table_layout.ts";
import {
  kindArgument,
  type ListOptions,
  type NamedResources,
  namedResources,
  outputOption,
  selectorOption,
  type TableOptions,
} from "../../arguments.ts";
import { asDevice, isSelected, tableColumns, tableLayout, tableRows } from "../listing.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { sortedBySiteAndHost } from "../../../fleet/devices/listing/familiar_names.ts";

const HELP = `
Examples:
  fleetctl watch devices -l site=lab  one line per change, until Ctrl-C
  fleetctl watch releases -o json     one JSON object per line`;

export const WATCH_FORMATS = ["table", "json", "name", "wide", JSONPATH] as const;

export function addWatch(root: Command, runner: CommandRunner): void {
  root.command("watch").description("list resources, then print each change")
    .addArgument(kindArgument()).argument("[names...]", "resource names (default: all)")
    .addOption(selectorOption()).addOption(outputOption(WATCH_FORMATS))
    .addHelpText("after", HELP)
    .action((kind: string, names: string[], options: ListOptions) =>
      runner.runUntilInterrupted(watchCommand, { ...options, ...namedResources(root, kind, names) })
    );
}

/** One event of a watch. `-o json` prints it unchanged. */
type Change<K extends ResourceKind = ResourceKind> =
  | { readonly event: "put"; readonly resource: ResourceOf[K] }
  | { readonly event: "delete"; readonly kind: K; readonly name: string }
  | { readonly event: "malformed"; readonly kind: K; readonly name: string; readonly problem: string }
  | { readonly event: "current" };

interface WatchOptions extends NamedResources, TableOptions {
  /** Prints like `fleetctl get`: tables have no `AT` (time) column, and JSON output has resources instead of events. */
  readonly asGet?: boolean;
  readonly isWanted?: (device: Device) => boolean;
}

export async function watchCommand(
  options: WatchOptions,
  context: CommandContext,
  signal: AbortSignal,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const { kind, output, asGet } = options;
  const unsubscribe = fleet.onConnection((connected) => {
    // A failure to print is ignored. If the output is closed, printing the next change fails too, and ends the watch.
    note(terminal, connected ? "reconnected" : "connection lost; waiting to reconnect").catch(() => {});
  });
  const ended = new AbortController();
  const following = withFollowedStatuses(context, options, AbortSignal.any([signal, ended.signal]));
  const table = new ChangeTable(kind, options, following);
  const printJson = jsonPrinter(output);
  const textOf = (resource: ResourceOf[ResourceKind]) =>
    printJson?.(resource) ??
      (output === "yaml" ? `---\n${yamlText(resource)}` : nameLines(kind, [resource.metadata.name]));
  try {
    for await (const change of watchChanges(fleet.store, options, signal)) {
      if (output === "json" && !asGet) await terminal.out(printableJsonLine(change));
      else if (change.event === "malformed") {
        await note(terminal, `warning: ${qualifiedName(kind, change.name)} cannot be read: ${change.problem}`);
      } else if (output === "table" || output === "wide") await table.show(change);
      else if (change.event === "put") await terminal.out(textOf(change.resource));
      else if (change.event === "delete" && asGet) {
        await note(terminal, `${qualifiedName(kind, change.name)} was deleted or no longer matches`);
      }
    }
  } finally {
    ended.abort();
    unsubscribe();
  }
  return EXIT.ok;
}

/**
 * Returns a context that serves deployment statuses from one running watch. Reading them again for each table row would
 * be costly, because the NATS server creates a consumer (a server-side cursor) for each read.
 */
function withFollowedStatuses(context: CommandContext, { names }: NamedResources, signal: AbortSignal): CommandContext {
  const { fleet } = context;
  const deploymentStatuses = fleet.followDeploymentStatuses(names.length === 0 ? undefined : names, signal);
  return { ...context, fleet: { ...fleet, deploymentStatuses } };
}

/** Yields each change to the selected resources once, although the store lists everything again after a reconnect. */
async function* watchChanges(
  store: ResourceStore,
  { kind, names, selector, isWanted = () => true }: WatchOptions,
  signal: AbortSignal,
): AsyncIterable<Change> {
  const shownVersions = new Map<string, string>();
  const isShown = (resource: ResourceOf[ResourceKind]) =>
    isSelected(resource, selector) && (resource.kind !== "Device" || isWanted(resource));
  let hasListed = false;
  for await (const event of watchResources(store, kind, signal)) {
    if (event.kind === "current") {
      if (!hasListed) yield { event: "current" };
      hasListed = true;
      continue;
    }
    const name = event.kind === "put" ? event.resource.metadata.name : event.name;
    if (names.length > 0 && !names.includes(name)) continue;
    if (event.kind === "malformed") yield { event: "malformed", kind, name, problem: event.problem };
    else if (event.kind === "delete" || !isShown(event.resource)) {
      if (shownVersions.delete(name)) yield { event: "delete", kind, name };
    } else if (shownVersions.get(name) !== event.resource.metadata.resourceVersion) {
      shownVersions.set(name, event.resource.metadata.resourceVersion);
      yield { event: "put", resource: event.resource };
    }
  }
}

/** Minimum column widths, by title. They leave room for longer values in later rows, so that the rows stay aligned. */
const WIDTHS_MIN: Readonly<Record<string, number>> = { SEEN: 4, AGENT: 8, STATE: "rollback-failed".length };

/** A table that grows by one row per change. */
class ChangeTable<K extends ResourceKind> {
  readonly #kind: K;
  readonly #options: WatchOptions;
  readonly #context: CommandContext;
  /** The resources of the first listing, buffered to sort the rows and size the columns. Null once they are printed. */
  #initial: Map<string, ResourceOf[K]> | null = new Map();
  /** The widths that each column has needed so far. They are remembered so that columns never shrink. */
  #measures: readonly Measure[] = [];
  #places: readonly Place[] = [];

  constructor(kind: K, options: WatchOptions, context: CommandContext) {
    this.#kind = kind;
    this.#options = options;
    this.#context = context;
  }

  async show(change: Exclude<Change<K>, { event: "malformed" }>): Promise<void> {
    if (change.event === "delete") {
      if (this.#initial === null) await this.#printDeleted(change.name);
      else this.#initial.delete(change.name);
    } else if (change.event === "put") {
      if (this.#initial === null) await this.#print([change.resource]);
      else this.#initial.set(change.resource.metadata.name, change.resource);
    } else if (this.#initial !== null) {
      await this.#print([...this.#initial.values()].sort((a, b) => a.metadata.name < b.metadata.name ? -1 : 1));
      this.#initial = null;
    }
  }

  async #printDeleted(name: string): Promise<void> {
    const { fleet, terminal } = this.#context;
    const cells = this.#options.asGet ? [name] : [utcTime(fleet.nowMs()), name];
    const padded = cells.map((text, index) => text.padEnd(this.#measures[index]?.widestChars ?? 0));
    await terminal.out(`${padded.join("  ")}  ${terminal.paint("deleted", "bad")}\n`);
  }

  async #print(resources: readonly ResourceOf[K][]): Promise<void> {
    const { fleet, terminal } = this.#context;
    const nowMs = fleet.nowMs();
    const at = utcTime(nowMs);
    const ordered = terminal.width === null ? resources : sortedBySiteAndHost(resources, asDevice);
    const rows = await tableRows(this.#kind, ordered, this.#context);
    const { asGet, headers = true, output } = this.#options;
    const columns = [
      ...asGet ? [] : [{ title: "AT", cell: () => at }],
      // Omit the columns that appear only when some row has a value. A watch prints its header before it knows all
      // rows.
      ...tableColumns(this.#kind, this.#options, nowMs, terminal).filter(({ isSparse }) => !isSparse),
    ];
    const layout = tableLayout(output, terminal);
    const grid = gridOf(columns, rows, layout.width);
    this.#measures = measure(grid).map((now, index) =>
      widenMeasure(now, this.#measures[index], WIDTHS_MIN[grid.columns[index]?.title ?? ""])
    );
    const places = placeColumns(this.#measures, layout.width);
    // The header is printed again if the visible columns change, as when a longer value leaves no room for one of them.
    const hasOtherColumns = places.some((place, index) => typeof place !== typeof this.#places[index]);
    this.#places = places;
    const header = hasOtherColumns && headers ? renderHeader(grid, places, layout) : "";
    await terminal.out(header + renderRows(grid, places, layout));
  }
}

function widenMeasure(now: Measure, before: Measure = now, minChars = 0): Measure {
  return {
    ...now,
    widestChars: Math.max(now.widestChars, before.widestChars, minChars),
    longestWordChars: Math.max(now.longestWordChars, before.longestWordChars),
    isEmpty: now.isEmpty && before.isEmpty,
  };
}

function utcTime(nowMs: number): string {
  return new Date(nowMs).toISOString().slice(11, 19);
}
