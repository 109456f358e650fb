/**
 * `fleetctl delete`
 *
 * @module
 */
import { type Command, Option } from "commander";
import { type Device, DEVICE_ID_LABEL } from "../../../contracts/membership/device_resource.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import { isTerminalRun } from "../../../contracts/tasks/task_run.ts";
import { KINDS, qualifiedName } from "../../../fleet/kinds/registry.ts";
import type { ResourceOf, ResourceStore } from "../../../fleet/ports/resource_store.ts";
import { openRunName } from "../../../fleet/schedules/schedule_plan.ts";
import { shell } from "../../../lib/shell_command.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { note } from "../../render/terminal.ts";
import { findKind, kindArgument, type NamedResources, namedTargetOf } from "../../arguments.ts";
import { runBatch } from "../../changes/batch.ts";
import { reviewChange } from "../../changes/confirm.ts";
import { conflictError } from "../../changes/plan.ts";
import { addChangeOptions, type ChangeOptions } from "../../changes/question.ts";
import { writeAttempts } from "../../changes/write.ts";
import { reportNotFound } from "../listing.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";

const HELP = `
Examples:
  fleetctl delete release agent --dry-run      show how many devices would change
  fleetctl delete release agent                its devices move to the next release by priority, if any
  fleetctl delete deployment web               devices remove its containers; their volumes stay
  fleetctl delete task upgrade-lab             devices that have not accepted the task no longer get it
  fleetctl delete device device-1              the device removes its containers, and reappears without groups

On a terminal, fleetctl asks before it starts upgrades or removes containers.`;

interface DeleteOptions extends ChangeOptions {
  readonly ignoreNotFound?: boolean;
}

export function addDelete(root: Command, runner: CommandRunner): void {
  const command = addChangeOptions(root.command("delete")).description("delete resources")
    .usage("[options] KIND NAMES...")
    .addArgument(kindArgument()).argument("[names...]", "resource names")
    .option("--ignore-not-found", "succeed even if a resource does not exist")
    .addHelpText("after", HELP)
    .action((kind: string, names: string[], options: DeleteOptions) =>
      runner.runConnected(deleteCommand, { ...options, ...namedTargetOf(root, kind, names) })
    );
  refuseKubectlOptions(root, command);
}

/**
 * Refuses kubectl's `-f`, `-l` and `--all`, and says what to type instead. Each option is refused as soon as it is
 * parsed. Otherwise the parser would first complain that the KIND argument is missing.
 */
function refuseKubectlOptions(root: Command, command: Command): void {
  const refuse = (flags: string, instead: (value: string | null) => string) => {
    const option = new Option(flags).hideHelp();
    command.addOption(option).on(`option:${option.name()}`, (value) => {
      command.error(`delete takes names, not ${option.short ?? option.long}; ${instead(value)}`);
    });
  };
  const plural = () => {
    const kind = root.args.map(findKind).find((kind) => kind !== undefined);
    return kind === undefined ? "KIND" : KINDS[kind].plural;
  };
  // Suggest `--dry-run`, because under xargs `delete` cannot ask for confirmation, and would delete at once.
  const pipeHint = (get: string) => `preview with: ${get} -o name | xargs fleetctl delete --dry-run`;
  const byNameHint = () =>
    "use 'fleetctl delete KIND NAME...'; 'fleetctl apply -f FILE --dry-run' lists a file's resources";
  refuse("-f, --filename [file]", byNameHint);
  refuse("--file [file]", byNameHint);
  refuse("-l, --selector [label=value]", (labels) => pipeHint(shell`fleetctl get ${plural()} -l ${labels}`));
  refuse("--all", () => pipeHint(shell`fleetctl get ${plural()}`));
}

/** Deletes the named resources. This is not atomic: resources deleted before an error stay deleted. */
export async function deleteCommand(
  options: NamedResources & DeleteOptions,
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const { kind, names, dryRun, ignoreNotFound } = options;
  if (kind === "TaskRun") await warnOfScheduleStops(names, context);
  await reviewChange("Delete", options, predictAfterDeletion, context);
  let exitCode: ExitCode = EXIT.ok;
  let foundAny = false;
  await runBatch({
    what: dryRun ? "reading the fleet" : "deleting",
    items: [...new Set(names)],
    onlyReads: dryRun,
    waits: () => kind !== "Device",
    run: (name) => dryRun ? exists(store, kind, name) : deleteResource(store, kind, name),
    done: async (name, existed) => {
      foundAny ||= existed;
      if (existed && !dryRun) await terminal.out(`${qualifiedName(kind, name)} deleted\n`);
      if (!existed && !ignoreNotFound) exitCode = await reportNotFound(kind, name, context);
    },
  }, context);
  const { deleteHint } = KINDS[kind];
  if (foundAny && deleteHint !== undefined) await note(terminal, deleteHint);
  return exitCode;
}

/**
 * Warns if deleting one of these tasks would stop its schedule. That happens if a canary has begun to change packages
 * and has not passed yet.
 */
async function warnOfScheduleStops(names: readonly string[], { fleet: { store }, terminal }: CommandContext) {
  // A failed read must not prevent the deletion, which is also how a user removes an unreadable task.
  for (const schedule of await store.list("TaskSchedule").catch(() => [])) {
    const name = openRunName(schedule);
    if (name === undefined || !names.includes(name)) continue;
    const status = (await store.get("TaskRun", name).catch(() => null))?.status;
    if (status?.unprovenCanary === undefined || isTerminalRun(status.phase)) continue;
    const resume = shell`fleetctl schedule resume ${schedule.metadata.name}`;
    const why = `the canary ${status.unprovenCanary} has begun to change packages and has not passed yet`;
    await note(terminal, `warning: deleting task ${name} stops its schedule until you run '${resume}': ${why}`);
  }
}

/**
 * Predicts what is left of a resource after its deletion. A device is registered again, without its groups and labels,
 * because its agent still reports. Returns null for the other kinds.
 */
function predictAfterDeletion(resource: ResourceOf[ResourceKind]): Device | null {
  if (resource.kind !== "Device") return null;
  const labels = { [DEVICE_ID_LABEL]: resource.metadata.name };
  return { ...resource, metadata: { ...resource.metadata, labels }, spec: { groups: [] } };
}

async function exists(store: ResourceStore, kind: ResourceKind, name: string): Promise<boolean> {
  try {
    return await store.get(kind, name) !== null;
  } catch (error) {
    if (isFleetError(error, "E_STORE_MALFORMED")) return true;
    throw error;
  }
}

/** Deletes a resource, and retries after a lost reply. Returns whether the resource existed. */
export async function deleteResource(store: ResourceStore, kind: ResourceKind, name: string): Promise<boolean> {
  // Delete whichever `resourceVersion` is stored. Otherwise a status write by `fleet-operator` could cause a conflict.
  const remove = () => store.delete(kind, name);
  const tryWrite = writeAttempts();
  for (let attempt = 0;; attempt++) {
    const result = await tryWrite(remove);
    if (result === "unknown") continue;
    if (!result.ok && result.why === "conflict") throw conflictError("delete", kind, name, "it changed concurrently");
    // If a retry finds no resource, assume that an earlier attempt deleted it and only the reply was lost.
    return result.ok || attempt > 0;
  }
}
