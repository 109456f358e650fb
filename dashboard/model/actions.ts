/**
 * The actions behind the dashboard's buttons. Each action runs a `fleetctl` command line, so a button cannot check,
 * preview or record anything differently from the command.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { activeHolds } from "../../fleet/devices/holds.ts";
import { KINDS } from "../../fleet/kinds/registry.ts";
import { STAGED, targetCounts } from "../../fleet/kinds/staged.ts";
import { pendingRemoval } from "../../fleet/deployments/removal.ts";
import type { Forecast } from "../../fleet/ports/forecast.ts";
import type { ResourceOf, StagedKind, StagedResource } from "../../fleet/ports/resource_store.ts";
import { activeStop } from "../../fleet/schedules/schedule_plan.ts";
import { rebootObstacle } from "../../fleet/tasks/reboot.ts";
import { parseDeviceHold } from "../../lib/device_hold_options.ts";
import { type ShellCommand, shellWords } from "../../lib/shell_command.ts";
import type { Stamp, Subject } from "./stamps.ts";

export interface CommandLine {
  /** The arguments, without the program's name. */
  readonly argv: readonly string[];
  readonly stdin: string;
  /** Set for a dry run, which then gets the devices from the dashboard instead of reading a large fleet again. */
  readonly readDevices?: () => Promise<Device[]>;
  /** The resources as the preview found them. The command writes none that somebody else has changed since. */
  readonly stamps?: readonly Stamp[];
}

export interface CommandResult {
  readonly ok: boolean;
  /** The command's standard output. */
  readonly output: string;
  /** The command's standard error. */
  readonly notes: string;
  /** Standard output and standard error together, in the order in which the command printed them. */
  readonly text: string;
  /** What a dry run predicts. Absent if the command depends only on the resources that it names. */
  readonly forecast?: Forecast | undefined;
}

/** Reads and writes manifests, as `fleetctl` does. */
export interface Manifests {
  /** Returns the resources of a manifest's valid documents. */
  subjectsOf(text: string): Subject[];
  /** Returns a resource's manifest, with nothing redacted. `apply` refuses it if it would undo a later edit. */
  textOf(resource: ResourceOf[ResourceKind]): string;
}

/** Runs a `fleetctl` command line on behalf of the visitor. */
export type RunCommand = (command: CommandLine) => Promise<CommandResult>;

export interface ActionField {
  /** How the command receives the value: the name of an option without its dashes, or `operand`, or `stdin`. */
  readonly name: string;
  readonly label: string;
  readonly hint?: string;
  readonly required?: true;
  /** Set if the user does not type the value, but picks it with a button after the command has asked for a choice. */
  readonly chosen?: true;
  /** Set if the value names a resource of this kind, whose change outdates a preview. */
  readonly names?: ResourceKind;
  /** Whether each comma-separated value becomes an argument of its own. */
  readonly repeats?: true;
  /**
   * The format that each value must have. It is needed only where the command would misread a bad value rather than
   * reject it.
   */
  readonly format?: { readonly pattern: RegExp; readonly expected: string };
}

export interface Action<R = never> {
  readonly command: string;
  readonly label: string;
  /** The words before the resource in the confirmation question, such as "Proceed with". Defaults to the label. */
  readonly verb?: string;
  readonly effect: string;
  /** Options that are always passed to the command. */
  readonly options?: readonly string[];
  readonly fields?: readonly ActionField[];
  /** Set if the command has neither `--dry-run` nor `--yes`. `effect` is then the whole preview. */
  readonly noDryRun?: true;
  /** Checks the form in place of a dry run, and throws `E_DECODE` for a value that the command would refuse. */
  readonly check?: (form: URLSearchParams, nowMs: number) => unknown;
  readonly destructive?: true;
  /** Why the command can take long, for the page that waits for it. */
  readonly slowness?: string;
  /** Whether to offer the action for a resource in its current state. By default the action is always offered. */
  readonly applies?: (resource: R, nowMs: number) => boolean;
}

function deleteAction(kind: ResourceKind, effect: string): Action<unknown> {
  return { command: `delete ${KINDS[kind].singular}`, label: "Delete", effect, destructive: true };
}

export function isDeletion({ command }: Action): boolean {
  return command.startsWith("delete ");
}

/** The generation that an undo goes back to, if the last stable version is not the only choice. */
export const UNDO_GENERATION: ActionField = { name: "to", label: "Generation", chosen: true };

/** Returns the actions on a rollout in the order of their buttons, which is from safe to dangerous. */
function rolloutActions(kind: StagedKind): Action<StagedResource>[] {
  const { attemptNoun, contentNoun, noun } = STAGED[kind];
  const whileRemovalWaits = (effect: string) =>
    kind === "FleetDeployment" ? ` If the removal of its containers is pending, ${effect}.` : "";
  return [
    {
      command: `${noun} pause`,
      label: "Pause",
      effect: `No more ${attemptNoun}s start. Running ones finish.`,
      applies: ({ spec }) => !spec.paused,
    },
    {
      command: `${noun} resume`,
      label: "Resume",
      effect: `Waiting devices start to ${attemptNoun} again.`,
      applies: ({ spec }) => spec.paused === true,
    },
    {
      command: `${noun} undo`,
      label: "Undo",
      effect: `It rolls back to an earlier ${contentNoun}, and a pause ends.` +
        whileRemovalWaits("it gets its targets back instead"),
      fields: [UNDO_GENERATION],
      applies: ({ metadata }) => resourceIdentity(metadata).generation > 1,
    },
    {
      command: `${noun} retry`,
      label: "Retry",
      effect: "The waves start over, and each device on which it failed tries again in its wave.",
      applies: (resource) => targetCounts(resource).failed > 0 || resource.status?.rollout?.hold !== undefined,
    },
    {
      command: `${noun} proceed`,
      label: "Proceed",
      verb: "Proceed with",
      effect: `The ${noun} ignores the failures so far, and continues. New failures hold it again.` +
        whileRemovalWaits("devices remove its containers now instead"),
      destructive: true,
      applies: (resource) => resource.status?.rollout?.hold !== undefined || isRemovalPending(resource),
    },
  ];
}

export function isRemovalPending(resource: StagedResource): boolean {
  return resource.kind === "FleetDeployment" && pendingRemoval(resource) !== undefined;
}

const isInService = ({ spec }: Device) => spec.retired === undefined;

export const ACTIONS: { readonly [K in ResourceKind]: readonly Action<ResourceOf[K]>[] } = {
  AgentRelease: [
    ...rolloutActions("AgentRelease"),
    deleteAction("AgentRelease", "Its devices move to the next release by priority, if there is one."),
  ],
  FleetDeployment: [
    ...rolloutActions("FleetDeployment"),
    deleteAction("FleetDeployment", "Devices remove its containers."),
  ],
  TaskRun: [deleteAction("TaskRun", "No more devices start it. Its record stays in the history.")],
  TaskSchedule: [
    {
      command: "schedule run-now",
      label: "Run now",
      verb: "Run",
      effect: "One extra task upgrades or reboots these devices.",
    },
    {
      command: "schedule suspend",
      label: "Suspend",
      effect: "Every tick is skipped until you resume it. An active task continues.",
      noDryRun: true,
      applies: ({ spec }) => !spec.suspend,
    },
    {
      command: "schedule resume",
      label: "Resume",
      effect: "It runs again from its next tick.",
      noDryRun: true,
      applies: (schedule) => schedule.spec.suspend === true || activeStop(schedule) !== undefined,
    },
    deleteAction("TaskSchedule", "It starts no more tasks."),
  ],
  Device: [
    {
      command: "device confirm",
      label: "Confirm",
      effect: "You declare that only one machine uses this id now, so it gets upgrades again.",
      noDryRun: true,
      applies: (device) => isInService(device) && device.status?.sharedIdSince !== undefined,
    },
    {
      command: "label device",
      label: "Label",
      effect: "Labels decide which releases, deployments and tasks target it. Labels that you leave out stay.",
      options: ["--overwrite"],
      fields: [{
        name: "operand",
        label: "Labels",
        hint: "Separated by commas. site=lab sets a label, and site- removes it.",
        required: true,
        repeats: true,
        // Check the format here, because the command would take any other word for the name of a second device.
        format: { pattern: /=|-$/, expected: "LABEL=VALUE or LABEL-" },
      }],
    },
    {
      command: "device hold",
      label: "Hold",
      effect: "It gets no agent upgrades, tasks or container changes. An upgrade that has started finishes.",
      fields: [{ name: "reason", label: "Reason", required: true }, {
        name: "until",
        label: "Until",
        hint: "4h, 3d or 2027-01-31. Default 24h.",
      }],
      noDryRun: true,
      check: (form, nowMs) =>
        parseDeviceHold({ reason: form.get("reason") ?? "", until: form.get("until")?.trim() || undefined }, nowMs),
      applies: isInService,
    },
    {
      command: "device unhold",
      label: "End hold",
      verb: "End the hold on",
      effect:
        "It catches up with its release and its deployments, unless somebody has also set a hold on the device itself.",
      noDryRun: true,
      applies: (device, nowMs) => activeHolds(device, nowMs).some(({ isLocal }) => !isLocal),
    },
    {
      command: "device reboot",
      label: "Reboot",
      effect: "It reboots once, after any upgrade that is under way. Its containers stop until it is back.",
      applies: (device, nowMs) => device.spec.groups.length > 0 && rebootObstacle(device, nowMs) === undefined,
    },
    {
      command: "device meter",
      label: "Meter",
      effect: "It saves traffic by reporting every 15 minutes while nothing changes.",
      noDryRun: true,
      applies: (device) => isInService(device) && !device.spec.metered,
    },
    {
      command: "device unmeter",
      label: "Unmeter",
      effect: "It reports at the usual pace again, and uses more traffic.",
      noDryRun: true,
      applies: ({ spec }) => spec.metered === true,
    },
    {
      command: "device replace",
      label: "Replace",
      effect: "The successor gets its groups, labels and own secrets, and this device is retired.",
      fields: [{ name: "operand", label: "Successor", required: true, names: "Device" }],
      applies: isInService,
    },
    {
      command: "device retire",
      label: "Retire",
      effect: "Nothing targets it any more, and it removes its containers.",
      fields: [{ name: "reason", label: "Reason" }],
      destructive: true,
      applies: isInService,
    },
    {
      command: "device reinstate",
      label: "Reinstate",
      effect: "It rejoins its groups.",
      applies: (device) => !isInService(device) && device.spec.retired?.revokedAt === undefined,
    },
    deleteAction("Device", "Its groups and labels are lost."),
  ],
};

/** Restarts a container. A device's page has this button beside each container, with the container's name filled in. */
export const RESTART: Action = {
  command: "restart",
  label: "Restart",
  verb: "Restart a container on",
  effect: "The container stops, even if it is frozen, and starts again with its files. That does not count as a crash.",
  fields: [{ name: "operand", label: "Container", hint: "Such as web/nginx.", required: true }],
  slowness: "The device has not answered yet. If it is frozen or on a slow link, that can take over two minutes.",
  noDryRun: true,
};

export const START_RUN: Action = {
  command: "task run",
  label: "Start a task",
  effect: "It upgrades all packages on these devices, canaries first, and may reboot them. You cannot undo it.",
  fields: [
    { name: "operand", label: "Name", required: true, names: "TaskRun" },
    { name: "group", label: "Groups", hint: "Separated by commas.", required: true, repeats: true },
    { name: "selector", label: "Labels", hint: "Such as site=lab. Default every device in the groups.", repeats: true },
    { name: "deadline", label: "Deadline", hint: "From 60s to 7d. Default 6h." },
  ],
};

export const APPLY: Action = {
  command: "apply",
  label: "Apply a manifest",
  effect: "It creates or changes the resources in the manifest.",
  fields: [{ name: "stdin", label: "Manifest", hint: "YAML or JSON.", required: true }],
};

export function actionPath({ command }: Action, name?: string): string {
  return `/actions/${command.replace(" ", "-")}${name === undefined ? "" : `/${encodeURIComponent(name)}`}`;
}

export function actionsFor<K extends ResourceKind>(kind: K, resource: ResourceOf[K], nowMs: number): Action[] {
  return ACTIONS[kind].filter(({ applies }) => applies?.(resource, nowMs) ?? true);
}

function valuesOf({ name, repeats }: ActionField, form: URLSearchParams): string[] {
  const typed = form.get(name) ?? "";
  return (repeats ? typed.split(",") : [typed]).map((value) => value.trim()).filter(Boolean);
}

/** Returns an action's target, and the other resources that its form names. */
export function namedSubjects({ fields = [] }: Action, target: Subject | undefined, form: URLSearchParams): Subject[] {
  const named = fields.flatMap(({ names: kind, ...field }) =>
    kind ? valuesOf(field, form).map((name) => ({ kind, name })) : []
  );
  return target ? [target, ...named] : named;
}

/**
 * Returns the first problem with a form: a blank required field, a value in the wrong format, or what the action's
 * `check` finds. The command checks everything else.
 */
export function formProblem({ check, fields = [] }: Action, form: URLSearchParams, nowMs: number): string | undefined {
  for (const field of fields) {
    const { format, label, required } = field;
    const values = valuesOf(field, form);
    if (required && values.length === 0) return `${label}: must not be blank`;
    const bad = format && values.find((value) => !format.pattern.test(value));
    if (bad) return `${label}: ${JSON.stringify(bad)} must be ${format.expected}`;
  }
  try {
    check?.(form, nowMs);
    return undefined;
  } catch (error) {
    if (isFleetError(error, "E_DECODE")) return error.message;
    throw error;
  }
}

/**
 * Builds an action's command line from its form. A typed value never becomes an option, even if it starts with a dash.
 */
export function commandLine(
  action: Pick<Action, "command" | "fields" | "options">,
  name: string | undefined,
  form: URLSearchParams,
  flags: readonly string[] = [],
): CommandLine {
  const options = [...action.options ?? [], ...flags];
  const operands = name === undefined ? [] : [name];
  for (const field of action.fields ?? []) {
    const values = valuesOf(field, form);
    if (field.name === "stdin") options.push("-f", "-");
    else if (field.name === "operand") operands.push(...values);
    else options.push(...values.map((value) => `--${field.name}=${value}`));
  }
  const rest = operands.some((operand) => operand.startsWith("-"))
    ? [...options, "--", ...operands]
    : [...operands, ...options];
  return { argv: [...action.command.split(" "), ...rest], stdin: form.get("stdin") ?? "" };
}

export function shellText(argv: readonly string[]): ShellCommand {
  return shellWords(["fleetctl", ...argv]);
}
