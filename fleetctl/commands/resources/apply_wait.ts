/**
 * `fleetctl apply --wait`: waits for the applied resources, and then shows what runs or why it does not.
 *
 * @module
 */
import { FleetError } from "../../../contracts/core/errors.ts";
import type { FleetDeployment } from "../../../contracts/deployments/fleet_deployment.ts";
import { RESOURCE_KINDS, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import { deploymentState } from "../../../fleet/deployments/kind.ts";
import { counted } from "../../../fleet/display/format.ts";
import { imagesOf } from "../../../fleet/display/images.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { progressOf } from "../../../fleet/kinds/staged.ts";
import type { ResourceOf } from "../../../fleet/ports/resource_store.ts";
import type { ConditionType } from "../../../fleet/resources/conditions.ts";
import { printable } from "../../../lib/printable.ts";
import type { OutputOptions } from "../../arguments.ts";
import { ofKind } from "../../changes/plan.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import type { ManifestInput } from "../../manifest/decode_manifest.ts";
import { renderDescription } from "../../render/description.ts";
import { note, plainPaint, say, type Terminal } from "../../render/terminal.ts";
import type { CommandContext } from "../../runner.ts";
import { specChange } from "../../waiting/awaited_change.ts";
import { findResources } from "../listing.ts";
import { printContainers } from "./containers.ts";
import { waitForAll, type WaitOptions } from "./wait.ts";

/** The most devices whose containers are listed. A deployment with more targets gets a summary of one line. */
const LISTED_DEVICES_MAX = 10;

/** The condition that shows that a resource has taken effect. Devices and schedules have nothing to wait for. */
const AWAITED_CONDITION: Readonly<Record<ResourceKind, ConditionType | undefined>> = {
  AgentRelease: "Ready",
  Device: undefined,
  FleetDeployment: "Ready",
  TaskRun: "Complete",
  TaskSchedule: undefined,
};

interface AppliedResources extends OutputOptions {
  readonly inputs: readonly ManifestInput[];
  readonly timeoutS: number | undefined;
}

/**
 * Waits until the applied deployments and releases are ready, and the applied tasks are complete. Returns the exit code
 * of `fleetctl wait`.
 *
 * Unchanged resources are awaited too. Otherwise a CI job that has failed would pass when it is run again.
 */
export async function waitForApplied(
  { inputs, output, timeoutS }: AppliedResources,
  applyContext: CommandContext,
  signal: AbortSignal,
): Promise<ExitCode> {
  // With `-o json`, standard output must remain the one document that `apply` has printed.
  const terminal = output === "json" ? onStandardError(applyContext.terminal) : applyContext.terminal;
  const context = { ...applyContext, terminal };
  const waits = waitsFor(inputs, timeoutS);
  if (waits.length === 0) {
    await note(terminal, "no deployment, release or task was applied, so there is nothing to wait for");
    return EXIT.ok;
  }
  const explain: WaitOptions["explain"] = (resource) => tryToShow(() => printTrouble(resource, context), terminal);
  const explained = waits.map((wait) => wait.kind === "FleetDeployment" ? { ...wait, explain } : wait);
  const exitCode = await waitForAll(explained, context, signal);
  if (exitCode === EXIT.ok) await tryToShow(() => printRunning(namesOf("FleetDeployment", inputs), context), terminal);
  return exitCode;
}

/** Prepares one wait for each applied kind that has an awaited condition. */
function waitsFor(inputs: readonly ManifestInput[], timeoutS: number | undefined): WaitOptions[] {
  const waits: WaitOptions[] = [];
  for (const kind of RESOURCE_KINDS) {
    const type = AWAITED_CONDITION[kind];
    const names = namesOf(kind, inputs);
    if (type === undefined || names.length === 0) continue;
    // The manifest says which change to wait for, because somebody may have undone the stored one already.
    const specs = new Map(inputs.filter((input) => input.kind === kind).map(({ name, spec }) => [name, spec]));
    const changeOf: WaitOptions["changeOf"] = (stored) =>
      specChange(stored, specs.get(stored.metadata.name) ?? stored.spec);
    waits.push({ kind, names, selector: {}, for: [{ kind: "condition", type, status: "True" }], timeoutS, changeOf });
  }
  return waits;
}

function namesOf(kind: ResourceKind, inputs: readonly ManifestInput[]): string[] {
  return inputs.filter((input) => input.kind === kind).map(({ name }) => name);
}

/** Returns a terminal that writes its results to standard error, without colours, and asks no questions. */
function onStandardError(terminal: Terminal): Terminal {
  return {
    out: (text) => terminal.err(text),
    err: (text) => terminal.err(text),
    confirm: () => Promise.resolve(null),
    width: null,
    paint: plainPaint,
    errIsTerminal: terminal.errIsTerminal,
    canAsk: false,
  };
}

/**
 * Prints details, and only warns if they cannot be read. The exit code must tell how the rollout went, even for a
 * pipeline that may not read devices.
 */
async function tryToShow(print: () => Promise<void>, terminal: Terminal): Promise<void> {
  try {
    await print();
  } catch (error) {
    if (!(error instanceof FleetError) || error.code === "E_OUTPUT_CLOSED") throw error;
    await warnOfMissingDetails(error.message, terminal);
  }
}

function warnOfMissingDetails(problem: string, terminal: Terminal): Promise<void> {
  return note(terminal, `warning: the details are not shown: ${problem}`);
}

/** Prints the containers of deployments with few targets, and a summary of each other deployment. */
async function printRunning(names: readonly string[], context: CommandContext): Promise<void> {
  const { fleet, terminal } = context;
  const listed: string[] = [];
  const deviceIds: string[] = [];
  for (const name of names) {
    const deployment = await fleet.store.get("FleetDeployment", name);
    if (deployment?.status === undefined) continue;
    if (deployment.status.targets > LISTED_DEVICES_MAX) {
      await say(terminal, `${printable(summaryOf(deployment))}\n`);
      continue;
    }
    const { found, problem } = await fleet.deployments({ deploymentId: resourceIdentity(deployment.metadata).uid });
    if (problem !== undefined) return await warnOfMissingDetails(problem, terminal);
    const targets = found.filter(({ desired }) => desired.kind !== "absent");
    deviceIds.push(...targets.map(({ deviceId }) => deviceId));
    listed.push(name);
  }
  if (deviceIds.length === 0) return;
  const devices = await findResources({ kind: "Device", names: deviceIds.sort() }, context);
  await printContainers(ofKind(devices.found, "Device"), { output: "table" }, context, listed);
}

/** Sums up a ready deployment, such as `fleetdeployment/web is ready on 40 of 42 devices, with shop/app:1.4`. */
function summaryOf({ kind, metadata, spec, status }: FleetDeployment): string {
  const { ready = 0, targets = 0 } = status ?? {};
  const images = imagesOf(spec.podmanV0).join(", ");
  return `${qualifiedName(kind, metadata.name)} is ready on ${ready} of ${counted(targets, "device")}, with ${images}`;
}

/** Prints what `fleetctl deployment status` shows of a deployment that is not ready, and then a device's error. */
async function printTrouble(resource: ResourceOf[ResourceKind], { fleet, terminal }: CommandContext): Promise<void> {
  if (resource.kind !== "FleetDeployment") return;
  const { description } = await progressOf(resource, fleet);
  await terminal.out(renderDescription(description, terminal));
  const cause = causeOf(resource);
  if (cause !== undefined) await say(terminal, `\n${printable(cause)}\n`);
}

/** Names a device on which a deployment's present spec has failed, with that device's error. */
function causeOf(deployment: FleetDeployment): string | undefined {
  const { kind, metadata, status } = deployment;
  // The error in the status of a `New` deployment belongs to the previous spec.
  if (deploymentState(deployment) === "New" || !status?.failed || status.lastError === undefined) return undefined;
  return `${qualifiedName(kind, metadata.name)} failed on ${status.lastError}`;
}
