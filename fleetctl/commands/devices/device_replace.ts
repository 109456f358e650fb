/**
 * `fleetctl device replace`
 *
 * @module
 */
import type { Command } from "commander";
import { defined } from "../../../contracts/core/defined.ts";
import { type Device, DEVICE_ID_LABEL, PREDECESSOR_ANNOTATION } from "../../../contracts/membership/device_resource.ts";
import { predecessorNote } from "../../../fleet/deployments/predecessor.ts";
import { hostNameHint } from "../../../fleet/devices/listing/search.ts";
import { joined } from "../../../fleet/display/format.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { isPlacedOn } from "../../../fleet/resources/placement.ts";
import type { ResourceStore } from "../../../fleet/ports/resource_store.ts";
import { secretText } from "../../../fleet/secrets/catalog.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { parseResourceName } from "../../arguments.ts";
import { reviewChange } from "../../changes/confirm.ts";
import { conflictError } from "../../changes/plan.ts";
import { addChangeOptions, type ChangeOptions, requireConfirmation } from "../../changes/question.ts";
import { retryOnConflict } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { note } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { copySecretTo, ownSecrets, setAgainText } from "../../secrets/own_secrets.ts";
import { warnOfDataLeftBehind } from "../../volumes/move_advice.ts";
import { awaitDownloads } from "../../volumes/successor_downloads.ts";
import { keepNameCommand } from "./device_handover.ts";
import { applySpecEdit, changeDevices, retirementEdit } from "./device_hold.ts";
import { reportNotFound } from "../listing.ts";
import { folderOption } from "../nats/nats_init.ts";

const HELP = `
Examples:
  fleetctl device replace device-1 device-9
  fleetctl device replace pump-7 edge-7k2m9x4qa1bc --keep-name

The new device gets the old device's groups and labels, and the secrets that were set for the old device alone.
The old device is retired. If the old device was revoked, fleetctl lists its secrets instead of copying them.

Data in volumes does not move by itself. To move it: hold the new device, replace, run 'fleetctl volume export'
and 'fleetctl volume import', end the hold, and only then revoke the old device, which ends access to its data.
If the new device is on hold, the command lets it download its images before it retires the old one.

With --keep-name, a reflashed device that has joined or waits for approval takes the old device's name instead,
and the old key is refused permanently, so export any data first. If the old device has a password, run the
command on the machine that has the control plane's folder (--dir), so that it can delete the password.

Without a terminal, the command needs --yes to change a label of a new device that runs deployments, or to
lock out an old device that is online.
Exit code 10 means that the replacement is not finished; the output says what is left to do.`;

export function addReplace(device: Command, runner: CommandRunner): void {
  const deviceName = (name: string) => parseResourceName(device, "Device", name);
  const replace = device.command("replace");
  addChangeOptions(replace).description("let a new or reflashed device take over from an old one")
    .argument("<old>", "the device to replace", deviceName).argument("<new>", "the device that takes over", deviceName)
    .option("--keep-name", "give the new device the old device's name, and invalidate the old key")
    .addOption(folderOption()).addHelpText("after", HELP)
    .action(
      (from: string, to: string, options: ChangeOptions & { readonly keepName?: boolean; readonly dir: string }) => {
        const isDirGiven = replace.getOptionValueSource("dir") === "cli";
        if (options.keepName) return keepNameCommand({ ...options, from, isDirGiven, to }, runner);
        if (isDirGiven) replace.error("--dir needs --keep-name");
        if (from === to) {
          device.error("a device cannot replace itself; a new machine with the same id needs no command");
        }
        return runner.runConnected(replaceCommand, { ...options, from, to });
      },
    );
}

/** Configures the new device, and then retires the old one. After an interrupt, the same command finishes the job. */
async function replaceCommand(
  options: ChangeOptions & { readonly from: string; readonly to: string },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, fleet: { store }, terminal } = context;
  const { dryRun, from, to } = options;
  const [old, present] = await Promise.all([store.get("Device", from), store.get("Device", to)]);
  if (old === null) return await reportNotFound("Device", from, context);
  const { labels, spec } = buildSuccessor(old, to, present);
  const relabeling = await describeRelabeling(present, labels, context);
  if (relabeling !== undefined) {
    const why = `${to} runs deployments, and this would ${relabeling}`;
    requireConfirmation(`replace ${qualifiedName("Device", from)}`, why, options, terminal);
  }
  if (present?.status?.agentVersion === undefined) {
    await note(terminal, `warning: ${to} has never reported; check its name${hostNameHint(to)}`);
  }
  if (spec.groups.length === 0) {
    await note(terminal, `warning: ${from} has no spec.groups to pass on; give ${to} its groups yourself`);
  }
  for (const pinned of await pinnedTo(from, store)) {
    await note(terminal, `warning: ${pinned} selects ${DEVICE_ID_LABEL}=${from}; change it to ${to} yourself`);
  }
  const { kept, withheld } = await splitOwnSecrets(old, context);
  for (const secret of withheld) await note(terminal, `warning: ${setAgainText(secret, to)}`);
  await warnOfDataLeftBehind({ old, successor: present, to }, fleet, terminal);
  const retire = retirementEdit({ replacedBy: to }, fleet.nowMs());
  const after = (device: Device) =>
    device.metadata.name === from
      ? applySpecEdit(device, retire)
      : { ...device, metadata: { ...device.metadata, labels }, spec };
  const review = { directEffect: joined([`retire ${from}`, relabeling]), alwaysAsks: relabeling !== undefined };
  await reviewChange("Swap", { ...options, ...review, kind: "Device", names: [from, to] }, after, context);
  if (dryRun) {
    for (const secret of kept) {
      await terminal.out(`${secretText(secret)} would be passed on, unless ${to} has its own\n`);
    }
    return EXIT.ok;
  }
  // Copy the device-specific secrets before the new device joins the groups. Otherwise its containers would first start
  // with the secret values that are set for the whole group.
  for (const secret of kept) await copySecretTo(secret, to, context);
  await configureSuccessor(old, to, context);
  await terminal.out(`${qualifiedName("Device", to)} has the groups and labels of ${from}\n`);
  await awaitDownloads(from, to, { ...context, clock: systemClock });
  // The old device may have taken another version during the download.
  await configureSuccessor(old, to, context);
  return await changeDevices([from], retire, context);
}

async function configureSuccessor(old: Device, to: string, context: CommandContext): Promise<void> {
  const { store } = context.fleet;
  await retryOnConflict("configure", store, "Device", to, async (stored, tryWrite) => {
    const successor = buildSuccessor(old, to, stored);
    const ran = await whatItRan(old, context);
    const input = {
      ...successor,
      ...ran && { annotations: { ...successor.annotations, [PREDECESSOR_ANNOTATION]: ran } },
    };
    const written = await tryWrite(() =>
      stored === null ? store.create("Device", input) : store.replace("Device", input, stored.metadata.resourceVersion)
    );
    return written !== "unknown" && written.ok ? true : "retry";
  });
}

/** Reads which versions the old device runs, for its successor's annotation. */
async function whatItRan(old: Device, { fleet }: CommandContext): Promise<string | undefined> {
  // A retired device has lost its entries, and only the note from its retirement knows them.
  const noted = old.spec.retired && old.metadata.annotations?.[PREDECESSOR_ANNOTATION];
  return noted || predecessorNote((await fleet.deployments({ deviceId: old.metadata.name })).found, old);
}

/**
 * Describes how the replacement device's labels would change, if it already runs deployments. Relabeling a device in
 * use, say from one site to another, suggests that the user named the wrong device.
 *
 * @returns text that completes "This would …". Undefined if no label changes, or if the device runs nothing
 */
async function describeRelabeling(
  device: Device | null,
  labels: Readonly<Record<string, string>>,
  context: CommandContext,
): Promise<string | undefined> {
  if (device === null) return undefined;
  const changes = Object.entries(device.metadata.labels ?? {})
    .filter(([key, value]) => key !== DEVICE_ID_LABEL && labels[key] !== value)
    .map(([key, value]) => `from ${key}=${value} to ${key}=${labels[key]}`);
  if (changes.length === 0 || !await runsDeployments(device, context)) return undefined;
  return `relabel ${device.metadata.name} ${changes.join(" and ")}`;
}

/**
 * Whether a device runs any deployment. The groups in its spec are not enough to tell, because groups can also come
 * from a group source outside the fleet. So this also checks what the device reports.
 */
async function runsDeployments(device: Device, { fleet }: CommandContext): Promise<boolean> {
  if (device.status?.agentVersion === undefined) return false;
  const { name } = device.metadata;
  const reported = (await fleet.deploymentStatuses([name])).found.get(name) ?? [];
  if (reported.length > 0) return true;
  return (await fleet.store.list("FleetDeployment")).some((deployment) => isPlacedOn(deployment, device));
}

/**
 * Splits a device's own secrets into those to pass on and those to withhold. All are withheld if the device is revoked,
 * because whoever has the device knows them.
 */
async function splitOwnSecrets({ metadata: { name }, spec }: Device, context: CommandContext) {
  const own = await ownSecrets(name, context);
  if (own.length === 0) return { kept: [], withheld: [] };
  const revokedAt = spec.retired?.revokedAt ?? (await context.fleet.revokedAt(name)).found;
  return revokedAt === undefined ? { kept: own, withheld: [] } : { kept: [], withheld: own };
}

/**
 * Builds the new device's resource, copying the old device's groups, labels, annotations and `metered` flag.
 *
 * @throws {FleetError} `E_CONFLICT` if the user seems to have named the wrong devices, such as by swapping old and new
 */
function buildSuccessor({ metadata, spec: { groups, metered, retired } }: Device, name: string, stored: Device | null) {
  const refusal = (why: string) => conflictError("replace", "Device", metadata.name, why);
  if ((retired?.replacedBy ?? name) !== name) throw refusal(`it was already replaced by ${retired?.replacedBy}`);
  if (stored?.spec.retired !== undefined) throw refusal(`${name} is retired; reinstate it first`);
  const own = stored?.spec.groups.find((group) => !groups.includes(group));
  if (own !== undefined) throw refusal(`${name} is in use in group ${own}; remove it from that group first`);
  const labels = { ...stored?.metadata.labels, ...metadata.labels, [DEVICE_ID_LABEL]: name };
  return {
    name,
    labels,
    ...defined({ annotations: metadata.annotations }),
    spec: { ...defined({ metered }), ...stored?.spec, groups },
  };
}

/** Lists the resources that select this device by its ID. They will not apply to a replacement with a different ID. */
async function pinnedTo(id: string, store: ResourceStore): Promise<string[]> {
  const lists = await Promise.all([
    store.list("AgentRelease"),
    store.list("FleetDeployment"),
    store.list("TaskSchedule"),
  ]);
  return lists.flat()
    .filter(({ spec }) =>
      ("template" in spec ? spec.template : spec).targetSelector.matchLabels?.[DEVICE_ID_LABEL] === id
    )
    .map(({ kind, metadata }) => qualifiedName(kind, metadata.name));
}
