/**
 * `fleetctl export` and `fleetctl import`
 *
 * @module
 */
import { type Command, Option } from "commander";
import { defined } from "../../../contracts/core/defined.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { API_VERSION, IDENTITY_ANNOTATION, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { identityAnnotations, resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import { isTerminalRun } from "../../../contracts/tasks/task_run.ts";
import { storeName } from "../../../fleet/access/open_store.ts";
import { counted } from "../../../fleet/display/format.ts";
import { KINDS, qualifiedName } from "../../../fleet/kinds/registry.ts";
import { isAccepted, placementOf } from "../../../fleet/deployments/removal.ts";
import {
  EMBEDDED_STORE,
  isSameStore,
  type OnMalformed,
  type ResourceInput,
  type ResourceStore,
} from "../../../fleet/ports/resource_store.ts";
import { sameJson } from "../../../fleet/resources/same_json.ts";
import { storeProblem } from "../../../fleet/status/control_plane_findings.ts";
import { IF_IT_HAD_DEVICES } from "../../../fleet/status/report.ts";
import { watchResources } from "../../../fleet/stores/store_source.ts";
import { isUnreadable, type MaybeReadable } from "../../../fleet/stores/unreadable.ts";
import { printableJsonLine } from "../../../lib/printable.ts";
import { noteUnfinished, runBatch } from "../../changes/batch.ts";
import { readFleet, warnOfGroupSource } from "../../changes/confirm.ts";
import { refuseDroppedFields } from "../../dropped_fields.ts";
import { type FleetState, inWriteOrder, mustFollow } from "../../changes/plan.ts";
import { PLACEHOLDER_METADATA } from "../../changes/preview.ts";
import type { ChangeOptions } from "../../changes/question.ts";
import { deletedNames, previewTakeover, reviewTakeover } from "../../changes/takeover_review.ts";
import { retryOverwrite } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import {
  exportedItem,
  IMPORT_MAX_BYTES,
  MOVED_KINDS,
  type MovedResource,
  readExport,
  renumberStatus,
} from "../../manifest/export_file.ts";
import { FLEETCTL_PROBLEMS_MAX } from "../../manifest/read_manifest.ts";
import { note, withProgress } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { deleteResource } from "./delete.ts";

const HELP = `
Examples:
  fleetctl export > fleet.json
  fleetctl import -f fleet.json --keep                     keep devices that enrolled after the export
  fleetctl import -f fleet.json --namespace harmony-fleet  into Kubernetes
  fleetctl import -f fleet.json --prune                    back into the embedded store

To move a fleet, stop its operators, export, and import. The import hands the fleet over to the new
store's operators. No container restarts, and no device is upgraded again. Tasks are not moved.
An older export can downgrade devices, so import shows its effect on them, and asks for confirmation
on a terminal.`;

interface ExportOptions {
  readonly force?: boolean;
}

export function addExport(root: Command, runner: CommandRunner): void {
  root.command("export").description("print the fleet's resources, to move them to another store")
    .option("--force", "export even if the fleet has moved to another store, or this store has lost resources")
    .addHelpText("after", HELP)
    .action((options: ExportOptions) => runner.runConnected(exportCommand, options));
}

interface ImportOptions extends ChangeOptions {
  readonly keep?: boolean;
  readonly prune?: boolean;
}

export function addImport(root: Command, runner: CommandRunner): void {
  root.command("import").description("load the resources from the output of 'fleetctl export'")
    .requiredOption("-f, --file <file>", "output of 'fleetctl export', or - for standard input; required")
    .addOption(new Option("--keep", "keep the resources that are not in the file").conflicts("prune"))
    .option("--prune", "delete the resources that are not in the file, and unfinished tasks from before a move")
    .option("--dry-run", "show what would be imported and deleted and the effect on devices, but change nothing")
    .option("--yes", "do not ask for confirmation")
    .addHelpText("after", HELP)
    .action(async ({ file, ...options }: ImportOptions & { file: string }) => {
      const bytes = await runner.runInterruptibly(() => runner.world.readInput(file, IMPORT_MAX_BYTES));
      const skipped = new Map<string, string>();
      const onSkipped: OnMalformed = (kind, name, problem) => skipped.set(qualifiedName(kind, name), problem);
      await runner.runConnected(importCommand, { ...options, items: readExport(file, bytes, onSkipped), skipped });
    });
}

async function exportCommand(
  { force }: ExportOptions,
  { fleet, fleet: { store }, terminal }: CommandContext,
  signal: AbortSignal,
) {
  const lines: string[][] = [];
  const unreadable = new Map<string, string>();
  await withProgress(terminal, "reading the fleet", async () => {
    for (const kind of MOVED_KINDS) lines.push(await exportedLines(store, kind, unreadable, signal));
  });
  const hasDevices = Boolean(lines[MOVED_KINDS.indexOf("Device")]?.length);
  const { found } = await fleet.controlPlane(hasDevices);
  const problem = force ? undefined : storeProblem(found);
  // An incomplete export is refused, because it could overwrite a good backup.
  if (problem) {
    throw new FleetError(`Cannot export: ${problem}; pass --force to export what is there`, { code: "E_STATE" });
  }
  if (!hasDevices) await note(terminal, `warning: the export has no devices. ${IF_IT_HAD_DEVICES}`);
  for (const [name, why] of [...unreadable].slice(0, FLEETCTL_PROBLEMS_MAX)) {
    await note(terminal, `warning: ${name} cannot be imported until it is corrected: ${why}`);
  }
  for (const { metadata } of await unfinishedRuns(store)) {
    await note(terminal, `warning: ${qualifiedName("TaskRun", metadata.name)} has not ended; a move cancels it`);
  }
  await terminal.out(`{"apiVersion":"v1","kind":"List","items":[\n${lines.flat().join(",\n")}\n]}\n`);
  return EXIT.ok;
}

async function unfinishedRuns(store: ResourceStore) {
  return (await store.list("TaskRun")).filter(({ status }) => status === undefined || !isTerminalRun(status.phase));
}

/**
 * Returns one line of JSON for each resource of a kind, sorted by name. Throws if a resource is completely unreadable,
 * because an export without it would look complete.
 *
 * @param unreadable Collects the problems of partly readable resources, which are exported as they are stored
 */
async function exportedLines(
  store: ResourceStore,
  kind: ResourceKind,
  unreadable: Map<string, string>,
  signal: AbortSignal,
): Promise<string[]> {
  const lines = new Map<string, string>();
  const add = (resource: MaybeReadable<ResourceKind>) => {
    const { name } = resource.metadata;
    lines.set(name, printableJsonLine(exportedItem(resource)).trimEnd());
    if (isUnreadable(resource)) unreadable.set(qualifiedName(kind, name), resource.problem);
  };
  for await (const event of watchResources(store, kind, signal)) {
    if (event.kind === "current") return [...lines].sort(([a], [b]) => a < b ? -1 : 1).map(([, line]) => line);
    if (event.kind === "delete") lines.delete(event.name);
    else if (event.kind === "put") add(event.resource);
    else if (event.remains !== undefined) add(event.remains);
    else throw new FleetError(event.problem, { code: "E_STORE_MALFORMED" });
  }
  throw new FleetError(`Cannot export the ${KINDS[kind].plural}: the connection was closed`, { code: "E_BUS_CLOSED" });
}

interface ImportRequest extends ImportOptions {
  readonly items: readonly MovedResource[];
  /** The error for each resource in the file that cannot be imported. `--prune` does not delete its stored copy. */
  readonly skipped: ReadonlyMap<string, string>;
}

async function importCommand(
  { dryRun, items, keep, prune, skipped, yes }: ImportRequest,
  context: CommandContext,
  signal: AbortSignal,
): Promise<ExitCode> {
  const { fleet, fleet: { store }, terminal } = context;
  await refuseDroppedFields("import", items, context);
  const isMove = !isSameStore(fleet.activeStore ?? EMBEDDED_STORE, store.id);
  // When the fleet moves back to a store that it has used before, unfinished tasks there must be deleted. They would
  // otherwise resume, and reboot devices.
  const runs = isMove ? await unfinishedRuns(store) : [];
  for (const [name, why] of skipped) await note(terminal, `warning: skipping unreadable ${name}: ${why}`);
  const wanted = new Set([...items.map(({ kind, name }) => qualifiedName(kind, name)), ...skipped.keys()]);
  const { stored, unreadable } = await readStored(context);
  const extra = [...[...stored, ...runs].map(({ kind, metadata: { name } }) => ({ kind, name })), ...unreadable]
    .map(({ kind, name }) => ({ kind, name, label: qualifiedName(kind, name) }))
    .filter(({ kind, label }) => !wanted.has(label) && (!keep || kind === "TaskRun"));
  // The user must decide about stored resources that the file lacks. They may have been created after the export, or be
  // stale copies from the last time that the fleet used this store.
  if (extra.length > 0 && !prune) {
    const names = extra.slice(0, FLEETCTL_PROBLEMS_MAX).map(({ label }) => label).join(", ");
    const problem = `the store has ${counted(extra.length, "resource")} that the file lacks (${names})`;
    const orKeep = runs.length === 0 ? ", or --keep to keep them" : "";
    throw new FleetError(`Cannot import: ${problem}; pass --prune to delete them${orKeep}`, { code: "E_CONFLICT" });
  }
  await warnOfGroupSource({ fleet, terminal });
  await reviewTakeover("Import", defined({ dryRun, yes }), terminal, async () => {
    const pruned = extra.filter(({ kind }) => kind === "FleetDeployment").map(({ name }) => name);
    const deleted = new Set([...await deletedNames(store, "FleetDeployment", signal), ...pruned]);
    const kept = keep ? stored.filter(({ kind, metadata }) => !wanted.has(qualifiedName(kind, metadata.name))) : [];
    const after = [...predictImport(items, stored, fleet.nowMs()), ...kept];
    // If the fleet uses another store, devices do not follow the resources in this one. The preview must then not treat
    // them as the current state.
    return await previewTakeover(fleet, { before: fleet.isStoreUnused ? [] : stored, after, deleted });
  });
  const isConfirmed = yes || terminal.canAsk;
  await writeImport({ dryRun, extra, isMove, items: isConfirmed ? items.map(withTargetsInForce) : items }, context);
  return EXIT.ok;
}

/**
 * Marks an imported deployment's groups and labels as already applied.
 *
 * When a deployment stops targeting devices, a safety delay can keep its containers running on them. This mark skips
 * the delay, so those devices remove the containers. A delay that had begun before the export still applies.
 */
function withTargetsInForce(item: MovedResource): MovedResource {
  if (item.kind !== "FleetDeployment") return item;
  const { spec, status, ...given } = item as MovedResource<"FleetDeployment">;
  if (status?.placement === undefined || status.retained !== undefined || !isAccepted(spec)) return item;
  const placement = placementOf({ metadata: { ...PLACEHOLDER_METADATA, ...given }, spec });
  return { ...item, status: { ...status, placement } };
}

interface ImportPlan {
  readonly dryRun: boolean | undefined;
  /** The resources to delete. */
  readonly extra: readonly { readonly kind: ResourceKind; readonly name: string }[];
  readonly isMove: boolean;
  readonly items: readonly MovedResource[];
}

async function writeImport({ dryRun, extra, isMove, items }: ImportPlan, context: CommandContext): Promise<void> {
  const { fleet, fleet: { store }, terminal } = context;
  const would = dryRun ? "would be " : "";
  let [deleted, imported] = [0, 0];
  // Defer Ctrl-C for the whole import, and not just during each batch of writes. Otherwise a Ctrl-C between two batches
  // would end the command without a summary of what was written.
  using _ = dryRun ? undefined : context.deferInterrupt?.();
  try {
    await runBatch({
      what: "deleting",
      items: extra,
      onlyReads: dryRun,
      waits: ({ kind }, previous) => kind !== "Device" || previous.kind !== "Device",
      run: async ({ kind, name }) => dryRun || await deleteResource(store, kind, name),
      done: ({ kind, name }) => {
        deleted++;
        return terminal.out(`${qualifiedName(kind, name)} ${would}deleted\n`);
      },
    }, context);
    for (const kind of MOVED_KINDS) {
      const some = items.filter((item) => item.kind === kind);
      if (!dryRun) await importKind(kind, some, () => void imported++, context);
      await terminal.out(`${counted(some.length, KINDS[kind].singular)} ${would}imported\n`);
    }
    context.signal?.throwIfAborted();
    // Switch the fleet to the new store last, so that the operator never acts on a partial import.
    if (isMove && !dryRun) await fleet.activateStore();
  } catch (error) {
    if (!dryRun && deleted + imported > 0) {
      const pruned = extra.length === 0 ? "" : ` and ${deleted} of ${extra.length} deleted`;
      const progress = `${imported} of ${items.length} resources were imported${pruned}`;
      await noteUnfinished(progress, context, isMove ? "finish the move" : undefined);
    }
    throw error;
  }
  if (isMove) await terminal.out(`fleet ${would}moved to ${storeName(store.id)}; operators on other stores stand by\n`);
  // The import has finished, but exit as interrupted if the user pressed Ctrl-C during the switch to this store.
  context.signal?.throwIfAborted();
}

/**
 * Reads the stored resources of the kinds that an import writes. Also returns the names of unreadable resources,
 * because devices keep running an unreadable deployment until it is deleted.
 */
async function readStored(context: CommandContext) {
  const lists = [];
  const unreadable: { kind: ResourceKind; name: string }[] = [];
  for (const kind of MOVED_KINDS) {
    lists.push(await readFleet([kind], context, ({ name }) => unreadable.push({ kind, name })));
  }
  return { stored: lists.flat(), unreadable };
}

/**
 * Predicts how the file's resources would look in the store. Each keeps the annotation with its original UID and
 * generation.
 */
function predictImport(items: readonly MovedResource[], stored: FleetState, nowMs: number): FleetState {
  const existing = new Map(stored.map((one) => [qualifiedName(one.kind, one.metadata.name), one]));
  const created = { ...PLACEHOLDER_METADATA, creationTimestamp: new Date(nowMs).toISOString() };
  return items.map(({ kind, spec, status, ...given }) => {
    const old = existing.get(qualifiedName(kind, given.name));
    const metadata = { ...(old?.metadata ?? created), ...given, generation: 1 };
    // The cast is needed because the compiler cannot tell that `spec` matches `kind`.
    return { apiVersion: API_VERSION, kind, metadata, spec, status: status ?? old?.status } as FleetState[number];
  });
}

function importKind(kind: ResourceKind, items: readonly MovedResource[], done: () => void, context: CommandContext) {
  return runBatch({
    what: `importing ${KINDS[kind].plural}`,
    items: inWriteOrder(items),
    waits: mustFollow,
    run: (item) => importOne(context.fleet.store, item),
    done,
  }, context);
}

async function importOne<K extends ResourceKind>(store: ResourceStore, item: MovedResource<K>): Promise<void> {
  const { kind, name } = item;
  await retryOverwrite("import", store, kind, name, async (stored, tryWrite) => {
    const result = await tryWrite(async () => {
      const written = stored === null
        ? await store.create(kind, item)
        : await store.replace(kind, prepareReplacement(stored, item), stored.metadata.resourceVersion);
      if (!written.ok || item.status === undefined) return written;
      const { generation, resourceVersion } = written.resource.metadata;
      const status = renumberStatus(item.status, 1, generation);
      return sameJson(status, written.resource.status)
        ? written
        : store.replaceStatus(kind, name, status, resourceVersion);
    });
    return result !== "unknown" && result.ok ? "done" : "retry";
  });
}

/**
 * Prepares an imported item to overwrite a stored resource.
 *
 * An annotation preserves the UID and generation that the item had when it was exported. The annotation stores the
 * generation as an offset from `metadata.generation`. The stored resource has its own `metadata.generation`, so this
 * function recomputes the offset from the value that the field will have after the write.
 */
function prepareReplacement<K extends ResourceKind>(
  stored: MaybeReadable<K>,
  item: MovedResource<K>,
): ResourceInput<K> {
  if (item.annotations?.[IDENTITY_ANNOTATION] === undefined) return item;
  const identity = resourceIdentity({ ...stored.metadata, annotations: item.annotations, generation: 1 });
  const generation = stored.metadata.generation + (sameJson(stored.spec, item.spec) ? 0 : 1);
  return { ...item, annotations: { ...item.annotations, ...identityAnnotations(item.name, identity, generation) } };
}
