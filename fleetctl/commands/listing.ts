/**
 * Finding resources and printing lists of them, for `get`, `watch` and the `devices` subcommands.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { labelsMatch } from "../../contracts/resources/placement.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { livenessColumns, loadLiveness } from "../../fleet/devices/listing/kind.ts";
import { hostNameHint } from "../../fleet/devices/listing/search.ts";
import type { Column } from "../../fleet/display/blocks.ts";
import { type KindDefinition, type Labels, LABELS_COLUMN, type ResourceRow } from "../../fleet/resources/kind.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import type { MalformedChange, ResourceOf } from "../../fleet/ports/resource_store.ts";
import { getOrSalvage, isUnreadable } from "../../fleet/stores/unreadable.ts";
import { type DevicesOptions, type NamedResources, suggestion, type TableOptions } from "../arguments.ts";
import { runBatch } from "../changes/batch.ts";
import { byName } from "../changes/plan.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { jsonPrinter, nameLines, type OutputFormat, yamlStream } from "../render/output.ts";
import { type Layout, renderTable } from "../render/table.ts";
import { note, withProgress } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";
import { hostAndSiteColumns, siteColumn, sortedBySiteAndHost } from "../../fleet/devices/listing/familiar_names.ts";

/** Whether a resource's labels match a selector. A missing resource matches only the empty selector. */
export function isSelected(resource: Pick<Device, "metadata"> | undefined, selector: Labels): boolean {
  return labelsMatch({ matchLabels: selector }, resource?.metadata.labels ?? {});
}

/**
 * Reads the named resources, or all of the kind if there are no names.
 *
 * @param onSkipped Called for each unreadable resource
 */
export async function findResources(
  { kind, names }: NamedResources,
  context: CommandContext,
  onSkipped?: (change: MalformedChange) => void,
) {
  const { fleet: { store }, terminal } = context;
  const what = `reading ${KINDS[kind].plural}`;
  const found = names.length === 0 ? await withProgress(terminal, what, () => store.list(kind, onSkipped)) : [];
  const missing: string[] = [];
  await runBatch({
    what,
    items: [...new Set(names)],
    onlyReads: true,
    run: (name) => onSkipped ? getOrSalvage(store, kind, name) : store.get(kind, name),
    done: (name, resource) => {
      if (resource === null) missing.push(name);
      else if (isUnreadable(resource)) {
        onSkipped?.({ kind: "malformed", name, problem: resource.problem, remains: resource });
      } else found.push(resource);
    },
  }, context);
  return { found, missing };
}

type Named = readonly Pick<Device, "metadata">[];

/**
 * Returns a "did you mean" hint if a stored resource of this kind has a similar name.
 *
 * @param known All resources of the kind, if the caller has already read them
 */
export async function similarName(
  kind: ResourceKind,
  name: string,
  context: CommandContext,
  known?: Named,
): Promise<string> {
  const all = known ??
    await withProgress(context.terminal, "looking for a similar name", () => context.fleet.store.list(kind));
  return suggestion(name, all.map(({ metadata }) => metadata.name));
}

/** Reports a missing resource, suggesting a similar name, and returns the exit code for it. */
export async function reportNotFound(
  kind: ResourceKind,
  name: string,
  context: CommandContext,
  known?: Named,
): Promise<ExitCode> {
  const hint = await similarName(kind, name, context, known);
  const search = kind === "Device" ? hostNameHint(name) : "";
  await note(context.terminal, `${KINDS[kind].singular} ${JSON.stringify(name)} not found${hint}${search}`);
  return EXIT.notFound;
}

export function tableColumns<K extends ResourceKind>(
  kind: K,
  { output, showLabels }: TableOptions,
  nowMs: number,
  { width }: Layout,
): Column<ResourceRow<ResourceOf[K]>>[] {
  const { columns, wideColumns } = KINDS[kind];
  const site = kind === "Device" && width !== null ? [siteColumn(asDevice)] : [];
  return [...columns(nowMs), ...site, ...output === "wide" ? wideColumns : [], ...showLabels ? [LABELS_COLUMN] : []];
}

export function asDevice(resource: ResourceOf[ResourceKind]): Device | undefined {
  return resource.kind === "Device" ? resource : undefined;
}

/** Renders a table whose rows describe devices. On a terminal, it adds site and host columns and sorts by them. */
export function renderDeviceTable<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  deviceOf: (row: Row) => Device | undefined,
  output: OutputFormat,
  terminal: Layout,
): string {
  const layout = tableLayout(output, terminal);
  if (terminal.width === null) return renderTable(columns, rows, layout);
  return renderTable([...columns, ...hostAndSiteColumns(deviceOf)], sortedBySiteAndHost(rows, deviceOf), layout);
}

/**
 * Returns the layout for a table. `-o wide` ignores the terminal's width, so that every column appears and no row
 * wraps.
 */
export function tableLayout(output: OutputFormat, { paint, width }: Layout): Layout {
  return { paint, width: output === "wide" ? null : width };
}

/** Turns resources into table rows, loading any extra data that the columns show. */
export async function tableRows<K extends ResourceKind>(
  kind: K,
  resources: readonly ResourceOf[K][],
  { fleet, terminal }: CommandContext,
  loadRows: KindDefinition<ResourceOf[K]>["loadRows"] = KINDS[kind].loadRows,
): Promise<readonly ResourceRow<ResourceOf[K]>[]> {
  const { plural } = KINDS[kind];
  if (loadRows === undefined) return resources;
  const { rows, notes } = await withProgress(terminal, `reading ${plural}`, () => loadRows(resources, fleet));
  for (const text of notes) await note(terminal, text);
  return rows;
}

/** A device that a release, deployment or task targets. */
interface DeviceTarget {
  readonly deviceId: string;
  /** Undefined if the device has been deleted. */
  readonly device: Device | undefined;
}

interface TargetFormat<T> {
  /** Extra top-level properties of the JSON output, which appear beside the `items` array. */
  readonly envelope: object;
  /** One item of the JSON or YAML output. */
  readonly item: (target: T) => unknown;
  /**
   * Builds the columns that follow `NAME`. The result should include the `liveness` columns, which show whether a
   * device is online.
   */
  readonly columns: (liveness: Column<T>[], nowMs: number) => Column<T>[];
}

/** Prints the result of a `devices` subcommand. */
export async function printTargets<T extends DeviceTarget>(
  targets: readonly T[],
  { name, phase, output }: DevicesOptions,
  context: CommandContext,
  { envelope, item, columns }: TargetFormat<T>,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const printJson = jsonPrinter(output);
  if (printJson) await terminal.out(printJson({ ...envelope, items: targets.map(item) }));
  else if (output === "yaml") await terminal.out(yamlStream(targets.map(item)));
  else if (output === "name") await terminal.out(nameLines("Device", targets.map(({ deviceId }) => deviceId)));
  else if (targets.length === 0) {
    await note(terminal, `${name} has no matching devices${phase === "targets" ? "" : ` in phase ${phase}`}`);
  } else {
    // Only `-o wide` loads the devices' containers, because that requires reading every deployment status.
    const loadRows = output === "wide" ? KINDS.Device.loadRows : loadLiveness;
    const devices = byName(await tableRows("Device", targets.flatMap(({ device }) => device ?? []), context, loadRows));
    const nowMs = fleet.nowMs();
    const nameColumn: Column<T> = { title: "NAME", cell: ({ deviceId }) => deviceId };
    const liveness = livenessColumns<T>(nowMs, ({ deviceId }) => devices.get(deviceId));
    const wide = (output === "wide" ? KINDS.Device.wideColumns : []).map((column): Column<T> => ({
      ...column,
      cell: ({ deviceId }) => {
        const row = devices.get(deviceId);
        return row && column.cell(row);
      },
    }));
    const all = [nameColumn, ...columns(liveness, nowMs), ...wide];
    await terminal.out(renderDeviceTable(all, targets, ({ device }) => device, output, terminal));
  }
  return EXIT.ok;
}
