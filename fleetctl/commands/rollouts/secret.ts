/**
 * `fleetctl secret set`, `undo`, `delete` and `list`
 *
 * @module
 */
import { type Command, Option } from "commander";
import { defined } from "../../../contracts/core/defined.ts";
import type { FleetDeploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { deviceId, groupName } from "../../../contracts/core/formats.ts";
import { registryHost, registryOf, registryUser, secretName } from "../../../contracts/containers/secrets.ts";
import type { SecretRef, SecretValue, StoredSecret } from "../../../contracts/history/stored_secret.ts";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import { AWAITED_NAMES_MAX } from "../../../contracts/rollouts/rollout_record.ts";
import { isOnHold } from "../../../fleet/devices/holds.ts";
import { hostNameHint } from "../../../fleet/devices/listing/search.ts";
import { type Column, numberColumn, optional } from "../../../fleet/display/blocks.ts";
import { ageOf } from "../../../fleet/display/format.ts";
import { waitingText } from "../../../fleet/display/waiting_text.ts";
import { offlineTargetsText } from "../../../fleet/kinds/staged.ts";
import { secretText, withoutValues } from "../../../fleet/secrets/catalog.ts";
import { discardsLastingValue, markDeleted, rollBackSecret } from "../../../fleet/secrets/secret_store.ts";
import { printableJson } from "../../../lib/printable.ts";
import { decodeArgument, outputOption, type OutputOptions } from "../../arguments.ts";
import { addChangeOptions, type ChangeOptions, confirmChange, requireConfirmation } from "../../changes/question.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { indentLines } from "../../render/description.ts";
import { renderTable } from "../../render/table.ts";
import { note, say, sayAside, withProgress } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { recordSecret, stampOf, withNewValue } from "../../secrets/own_secrets.ts";
import { readValue, type ValueOptions } from "../../secrets/read_value.ts";
import { delaysOf, type Preview, previewOf, readUsage, usersOf } from "../../secrets/usage.ts";
import { secretChange } from "../../waiting/awaited_change.ts";
import { whyHoldMayEnd } from "../../waiting/stale_status.ts";
import { takeTimeout, waitCommand } from "../resources/wait.ts";
import { tableLayout } from "../listing.ts";

const HELP = `
Examples:
  fleetctl secret set db-password --group edge     ask for the value, and roll it out
  fleetctl secret list                             see how many devices still use an earlier value
  fleetctl secret undo db-password --group edge    roll back to the last stable value`;

const SET_HELP = `
The value comes from --from-file, from standard input, or from a prompt on a terminal.
A value set with --device wins over a group's value. If several of a device's groups have a value,
the device gets the value of the group whose name comes first in ASCII order.
A new value rolls out like any other change of a deployment. A new registry login restarts no container.
With --wait, --timeout and the exit codes are those of 'fleetctl wait'.

Examples:
  fleetctl secret set db-password --group edge --wait --timeout 1h
  fleetctl secret set tls-key --device device-1 --from-file device-1.key
  fleetctl secret set --registry registry.example --username robot --group edge`;

const UNDO_HELP = `
If the secret has no earlier value, the command removes the secret. A device then uses another value that
applies to it, such as its group's, or a Podman secret that was created on the device. If there is neither,
its containers fail until you set the secret again.
The command discards all values after the one that it restores. If an earlier one of them was the latest
for over a day, the command needs a confirmation or --yes.

Examples:
  fleetctl secret undo db-password --group edge`;

const DELETE_HELP = `
A device keeps a deleted secret as long as one of its deployments names the secret, unless another value
applies to the device. A deleted registry login is removed from devices at once. fleetctl asks for
confirmation before it deletes a secret or a login that is in use.

Examples:
  fleetctl secret delete db-password --device device-1
  fleetctl secret delete --registry registry.example --group edge`;

const LIST_HELP = `
DEVICES counts the devices whose deployments use the secret. EARLIER counts how many of these devices
have not yet reported that they use the current value. No command shows a value.

Examples:
  fleetctl secret list
  fleetctl secret list -o json  also name the devices that have an earlier value`;

type Flags = Omit<Change, "ref"> & ValueOptions & Pick<SecretRef, "group" | "device"> & { readonly registry?: string };
type Change = ChangeOptions & {
  readonly ref: SecretRef;
  readonly wait?: boolean;
  readonly timeoutS?: number | undefined;
};

export function addSecret(root: Command, runner: CommandRunner): void {
  const secret = root.command("secret").description("set, list or delete secrets and registry logins")
    .addHelpText("after", HELP);
  const addChangeCommand = (name: string, description: string, help: string) =>
    addChangeOptions(
      // An extra argument is probably the secret's value. Allow it here, or the parser would print it in an error.
      secret.command(name).description(description).argument("[name]", "the secret's name").allowExcessArguments()
        .option("--registry <host>", "the login to this registry, instead of a named secret")
        .addOption(new Option("--group <group>", "for the devices in this group").conflicts("device"))
        .option("--device <id>", "for this device; either this or --group is required"),
    ).addHelpText("after", help);
  const waitOption = () =>
    new Option("--wait", "wait until the deployments that use the secret are ready with this value")
      .conflicts("registry");
  const changeOf = (command: Command, flags: Flags): Change => (
    { ...flags, ref: refOf(command, flags), timeoutS: flags.wait ? takeTimeout(root) : undefined }
  );
  addChangeCommand("set", "set a secret or a registry login for a group or a device", SET_HELP).addOption(waitOption())
    .option("--username <name>", "the user name of a registry login; the value is that user's password")
    .option("--from-file <file>", "read the value from this file")
    .option(
      "--exact",
      "keep the value byte for byte, including a byte order mark or the line break after a single line",
    )
    .action(async (_name, flags: Flags, command: Command) => {
      const change = changeOf(command, flags);
      if ((change.ref.type === "login") !== (flags.username !== undefined)) {
        command.error("a registry login needs both --registry and --username");
      }
      const value = await runner.runInterruptibly(() => readValue(flags, runner.world));
      await runner.runConnected(setCommand, { ...change, value });
    });
  secret.command("list").description(
    "list secrets and registry logins, and count the devices that still use an earlier value",
  )
    .addOption(outputOption(["table", "json", "wide"])).addHelpText("after", LIST_HELP)
    .action((options: OutputOptions) => runner.runConnected(listCommand, options));
  addChangeCommand("undo", "roll back to the last stable value", UNDO_HELP).addOption(waitOption())
    .action((_name, flags: Flags, command: Command) => runner.runConnected(undoCommand, changeOf(command, flags)));
  addChangeCommand("delete", "delete a secret or a registry login", DELETE_HELP)
    .action((_name, flags: Flags, command: Command) => runner.runConnected(deleteCommand, changeOf(command, flags)));
}

function refOf(command: Command, { device, group, registry, username }: Flags): SecretRef {
  const [name, ...excess] = command.args;
  if (excess.length > 0) command.error("too many arguments; a value comes from a file, standard input or a prompt");
  if ((name === undefined) === (registry === undefined)) command.error("give either a secret's name or --registry");
  if ((group ?? device) === undefined) command.error("give either --group or --device");
  return decodeArgument(command, () => {
    if (username !== undefined) registryUser(username, "--username");
    return defined({
      type: registry === undefined ? "secret" : "login",
      name: registry === undefined ? secretName(name, "name") : registryHost(registry, "--registry"),
      group: group === undefined ? undefined : groupName(group, "--group"),
      device: device === undefined ? undefined : deviceId(device, "--device"),
    });
  });
}

async function setCommand(
  options: Change & { readonly value: SecretValue },
  context: CommandContext,
  signal: AbortSignal,
) {
  const [{ ref, value }, { fleet, terminal }] = [options, context];
  const { replace, secret } = await fleet.secrets.open(ref);
  const next = await withNewValue(secret, value, context);
  if (next === secret) {
    await terminal.out(`${secretText(ref)} unchanged\n`);
    if (!options.wait || options.dryRun) return EXIT.ok;
    // Honor `--wait` although the value is unchanged. Otherwise a CI job that failed because of this value would pass
    // when it is run again.
    const { using } = (await readPreview(secret, context)).deployments;
    return await waitUntilReady(using, new Map(), secret, options, context, signal);
  }
  const unknown = await unknownOwnerWarning(ref, context) ?? await unknownRegistryWarning(ref, context);
  if (unknown !== undefined) await note(terminal, `warning: ${unknown}`);
  const replaced = replacedLoginWarning(secret, value);
  if (replaced !== undefined) await note(terminal, `warning: ${replaced}`);
  return await review("set", next, replace, options, context, signal);
}

/** Returns a warning if a login replaces that of another user, whose images would fail only at their next pull. */
function replacedLoginWarning({ name, versions: [latest] }: StoredSecret, { username }: SecretValue) {
  const former = latest?.value.username;
  if (former === undefined || former === username) return undefined;
  return `this replaces the login of ${former}; a device has one login for each registry, so ${username} must be ` +
    `able to pull all your images from ${name}`;
}

/**
 * Returns a warning if a secret's device or group is unknown, which is often a typo. It is not an error, because a
 * value may be set before its devices exist.
 */
async function unknownOwnerWarning({ device, group = "" }: SecretRef, { fleet: { store } }: CommandContext) {
  if (device !== undefined) {
    return await store.get("Device", device) ? undefined : `there is no device ${device} yet${hostNameHint(device)}`;
  }
  // Deployments are checked first, because there are fewer of them than devices.
  const isNamed = (await store.list("FleetDeployment")).some(({ spec }) => spec.allowedGroups.includes(group)) ||
    (await store.list("Device")).some(({ spec }) => spec.groups?.includes(group));
  return isNamed ? undefined : `no device or deployment names the group ${group} yet`;
}

/**
 * Returns a warning if no deployment has an image from the login's registry. The names must match exactly: a login for
 * `index.docker.io` is never delivered for an image from `docker.io`.
 */
async function unknownRegistryWarning({ name, type }: SecretRef, { fleet: { store } }: CommandContext) {
  if (type !== "login") return undefined;
  const containers = (await store.list("FleetDeployment")).flatMap(({ spec }) => spec.podmanV0.containers);
  return containers.some(({ image }) => registryOf(image) === name) ? undefined : `no image begins with ${name}/ yet`;
}

async function undoCommand(options: Change, context: CommandContext, signal: AbortSignal): Promise<ExitCode> {
  const { secrets } = context.fleet;
  const { replace, secret } = await secrets.open(options.ref);
  if (secret.versions.length === 0) return await reportNotSet(options.ref, context);
  const next = rollBackSecret(secret, await secrets.goodVersions(), stampOf(context));
  if (next.versions.length === 0) {
    const text = `the ${secretText(options.ref)} has no earlier value, so this undo removes it, also from the devices`;
    await note(context.terminal, `warning: ${text}`);
  }
  const isRisky = discardsLastingValue(secret, next);
  if (isRisky) {
    const effect = "also discards an earlier value that was the latest for over a day";
    const advice = "to return to that value, run 'fleetctl secret set' with it";
    requireConfirmation(`undo ${secretText(options.ref)}`, `it ${effect}; ${advice}`, options, context.terminal);
    await note(context.terminal, `warning: this undo ${effect}; ${advice}`);
  }
  return await review("undo", next, replace, { ...options, alwaysAsks: isRisky }, context, signal);
}

async function deleteCommand(options: Change, context: CommandContext, signal: AbortSignal): Promise<ExitCode> {
  const { replace, secret } = await context.fleet.secrets.open(options.ref);
  if (secret.versions.length === 0) return await reportNotSet(options.ref, context);
  return await review("delete", markDeleted(secret, stampOf(context)), replace, options, context, signal);
}

async function reportNotSet(ref: SecretRef, { terminal }: CommandContext): Promise<ExitCode> {
  await note(terminal, `there is no ${secretText(ref)}; 'fleetctl secret list' shows what is set`);
  return EXIT.notFound;
}

const DONE = { set: "Set", undo: "Undone", delete: "Deleted" };

/**
 * Shows the effect of changing a secret, and then stores the change. A script gets no confirmation prompt, but needs
 * `--yes` to delete a secret that is in use. With `alwaysAsks`, a terminal gets the prompt even if no device changes.
 */
async function review(
  verb: keyof typeof DONE,
  next: StoredSecret,
  write: (next: StoredSecret) => Promise<void>,
  options: Change & { readonly alwaysAsks?: boolean },
  context: CommandContext,
  signal: AbortSignal,
): Promise<ExitCode> {
  const [{ alwaysAsks, dryRun, ref, wait, yes }, { fleet, terminal }] = [options, context];
  const action = `${verb} ${secretText(ref)}`;
  const isShown = dryRun || (!yes && (terminal.canAsk || verb === "delete"));
  const preview = isShown || wait ? await readPreview(next, context) : undefined;
  if (isShown && preview !== undefined) {
    const { lines, touchesDevices } = preview;
    if (dryRun) {
      await say(
        terminal,
        `${action} (dry run)\n${indentLines(lines.length > 0 ? lines : ["no device would change"])}`,
      );
      return EXIT.ok;
    }
    if (touchesDevices || alwaysAsks) {
      await sayAside(terminal, indentLines(lines));
      requireConfirmation(action, "it is in use", options, terminal);
      await confirmChange(`${action}?`, [], terminal);
    }
  }
  const awaited = wait ? preview?.deployments : undefined;
  const marks = new Map<string, Mark>();
  for (const [name, uses] of awaited?.restarting ?? []) {
    const deployment = await fleet.store.get("FleetDeployment", name);
    const away = awayText(uses.map(({ device }) => device), fleet.nowMs());
    // The deployment counts as done without these devices already, so their new value may never change its status.
    if (away !== undefined && deployment !== null && offlineTargetsText(deployment) !== undefined) continue;
    const why = away === undefined ? "the operator has not processed this change yet" : `it waits for ${away}`;
    marks.set(name, { fingerprint: statusFingerprint(deployment?.status, ref), why });
  }
  await write(next);
  await recordSecret(ref, DONE[verb], context);
  await terminal.out(`${secretText(ref)} ${DONE[verb].toLowerCase()}\n`);
  return awaited === undefined ? EXIT.ok : await waitUntilReady(awaited.using, marks, next, options, context, signal);
}

/** A deployment's status from before a secret changed. */
interface Mark {
  readonly fingerprint: string;
  /** Why the status may still have this fingerprint. */
  readonly why: string;
}

/**
 * Describes the devices if all of them are on hold or offline. The operator starts no rollout for such devices, so a
 * deployment's status does not name them.
 */
function awayText(devices: readonly Device[], nowMs: number): string | undefined {
  const reasonOf = (device: Device) =>
    isOnHold(device, nowMs) ? "OnHold" : device.status?.liveness === "Online" ? "present" : "Offline";
  const byReason = Map.groupBy(new Set(devices), reasonOf);
  if (byReason.has("present")) return undefined;
  return waitingText(Array.from(byReason, ([reason, same]) => {
    const names = same.slice(0, AWAITED_NAMES_MAX).map(({ metadata }) => metadata.name);
    return { reason, devices: same.length, names };
  }));
}

function readPreview(next: StoredSecret, { fleet, terminal }: CommandContext): Promise<Preview> {
  return withProgress(terminal, "reading the fleet", async () => {
    const delays = delaysOf(await fleet.store.list("FleetDeployment"), next.versions[0]?.isRestored === true);
    const usage = await readUsage(fleet, [next], next.device);
    return previewOf(withoutValues(next), await fleet.secrets.list(), usage, delays);
  });
}

/**
 * Returns a fingerprint of a deployment's status that changes once the operator has seen a secret's new value.
 *
 * Changing a group's secret restarts the rollout, so the fingerprint contains the rollout's start time. Changing one
 * device's secret might not restart it, so the counts of ready and waiting devices are added in that case.
 */
function statusFingerprint(status: FleetDeploymentStatus | undefined, { device }: SecretRef): string {
  return [status?.rollout?.startedAt, ...device === undefined ? [] : [status?.ready, status?.waiting]].join();
}

/**
 * Waits until the named deployments are ready with a secret's new value.
 *
 * @param marks A fingerprint of each deployment's status from before the secret changed. A different fingerprint shows
 * that the operator has seen the new value. This function then deletes the deployment from the map
 */
async function waitUntilReady(
  names: ReadonlySet<string>,
  marks: Map<string, Mark>,
  secret: StoredSecret,
  { ref, timeoutS }: Change,
  context: CommandContext,
  signal: AbortSignal,
): Promise<ExitCode> {
  if (names.size === 0) {
    await note(context.terminal, "no device uses this value yet, so there is nothing to wait for");
    return EXIT.ok;
  }
  return await waitCommand(
    {
      kind: "FleetDeployment",
      names: [...names],
      selector: {},
      for: [{ kind: "condition", type: "Ready", status: "True" }],
      timeoutS,
      changeOf: () => secretChange(withoutValues(secret), context.fleet),
      whyOutdated: (resource) => {
        if (resource.kind !== "FleetDeployment") return undefined;
        const { metadata: { name }, status } = resource;
        if (statusFingerprint(status, ref) !== marks.get(name)?.fingerprint) marks.delete(name);
        return marks.get(name)?.why ?? whyHoldMayEnd(resource);
      },
    },
    context,
    signal,
  );
}

async function listCommand({ output }: OutputOptions, { fleet, terminal }: CommandContext): Promise<ExitCode> {
  const secrets = (await fleet.secrets.list()).filter(({ versions }) => versions.length > 0);
  const usage = secrets.length === 0
    ? { assigned: [], reported: [] }
    : await withProgress(terminal, "reading the fleet", () => readUsage(fleet, secrets));
  const users = usersOf(secrets, usage);
  const items = secrets.map((secret) => {
    const { versions: [latest], ...ref } = secret;
    const { devices, earlier = [] } = users.get(secret) ?? {};
    return { ...ref, setAt: latest?.setAt, author: latest?.author, devices: devices?.size ?? 0, earlier: [...earlier] };
  }).sort((a, b) => secretText(a) < secretText(b) ? -1 : 1);
  const columns: Column<(typeof items)[number]>[] = [
    { title: "NAME", cell: ({ name }) => name },
    { title: "TYPE", cell: ({ type }) => type },
    { title: "FOR", cell: ({ device, group }) => device === undefined ? `group ${group}` : `device ${device}` },
    numberColumn("DEVICES", ({ devices }) => devices),
    optional(3, numberColumn("EARLIER", ({ earlier }) => earlier.length)),
    { title: "AGE", optional: 1, cell: ({ setAt }) => ageOf(setAt, fleet.nowMs()) },
    { title: "SET BY", optional: 2, cuttable: true, cell: ({ author }) => author?.name ?? author?.login },
  ];
  if (output === "json") await terminal.out(printableJson({ items }));
  else if (items.length > 0) await terminal.out(renderTable(columns, items, tableLayout(output, terminal)));
  else await note(terminal, "no secret is set");
  return EXIT.ok;
}
