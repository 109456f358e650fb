/**
 * `fleetctl release status`, `proceed`, `pause`, `resume`, `retry` and `devices`
 *
 * @module
 */
import type { Command } from "commander";
import type { AgentRelease, AgentReleaseSpec } from "../../contracts/agent_release.ts";
import { FleetError } from "../../contracts/errors.ts";
import { counted } from "../../fleet/display/format.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { devicesInPhase, RELEASE_PHASE_NAMES, releaseDeviceColumns } from "../../fleet/releases/device_list.ts";
import { describeProgress, pendingCount, releaseProgress } from "../../fleet/releases/kind.ts";
import type { ResourceStore } from "../../fleet/resource_store.ts";
import { printable, printableJson } from "../../lib/printable.ts";
import { shell } from "../../lib/shell_command.ts";
import {
  addDevicesCommand,
  checkedName,
  type DevicesOptions,
  outputOption,
  type OutputOptions,
  targetOf,
} from "../arguments.ts";
import { addChangeOptions, type ChangeOptions, reviewChange } from "../changes/confirm.ts";
import { conflictError } from "../changes/plan.ts";
import { retryOnConflict, writeOnce } from "../changes/write.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { renderDescription } from "../render/description.ts";
import { listEnvelope, yamlStream } from "../render/output.ts";
import { note, withProgress } from "../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../runner.ts";
import { addReleaseHistory } from "./history.ts";
import { notFound, printTargets } from "./listing.ts";

const HELP = `
Examples:
  fleetctl release status agent-1-5
  fleetctl release pause agent-1-5
  fleetctl release resume agent-1-5
  fleetctl release retry agent-1-5 --dry-run  show how many devices would try again
  fleetctl release devices agent-1-5 --phase failed`;

const DEVICES_HELP = `
Examples:
  fleetctl release devices agent-1-5                      all devices that it targets
  fleetctl release devices agent-1-5 --phase failed       devices that failed before the switch
  fleetctl release devices agent-1-5 --phase rolled-back  devices that switched, then rolled back
  fleetctl release devices agent-1-5 --phase lost -o name | xargs fleetctl describe`;

/** Each change sets one field, so that fields written by a newer version survive. */
const CHANGES = {
  pause: { verb: "Pause", help: "start no more upgrades; running ones finish", fields: () => ({ paused: true }) },
  resume: { verb: "Resume", help: "continue a paused release", fields: () => ({ paused: false }) },
  retry: {
    verb: "Retry",
    help: "try again on devices where the release failed",
    fields: ({ revision }: AgentReleaseSpec) => ({ revision: revision + 1 }),
  },
};

export type ReleaseChange = keyof typeof CHANGES;

export function addRelease(root: Command, runner: CommandRunner): void {
  const release = root.command("release").description("pause, resume, retry or follow a release")
    .addHelpText("after", HELP);
  for (const change of ["pause", "resume", "retry"] as const) {
    addChangeOptions(release.command(change)).description(CHANGES[change].help)
      .argument("<names...>", "release names")
      .addHelpText("after", HELP)
      .action((names: string[], options: ChangeOptions) =>
        runner.connected(changeReleaseCommand, { ...options, ...targetOf(root, "release", names), change })
      );
  }
  addRolloutCommands(release, runner);
  addDevicesCommand(release, "AgentRelease", RELEASE_PHASE_NAMES)
    .addHelpText("after", DEVICES_HELP)
    .action((name: string, options: DevicesOptions) => runner.connected(releaseDevicesCommand, { ...options, name }));
  addReleaseHistory(release, runner);
}

export async function changeReleaseCommand(
  options: ChangeOptions & { readonly change: ReleaseChange; readonly names: readonly string[] },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const { change, names, dryRun } = options;
  const { verb, fields } = CHANGES[change];
  const kind = "AgentRelease";
  const after = (release: AgentRelease) => ({ ...release, spec: { ...release.spec, ...fields(release.spec) } });
  await reviewChange(verb, { ...options, kind }, after, context);
  let exitCode: ExitCode = EXIT.ok;
  for (const name of new Set(names)) {
    if (dryRun) {
      if (await store.get(kind, name) === null) exitCode = await notFound(kind, name, context);
      continue;
    }
    const result = await changeRelease(store, name, change);
    if (result.kind === "missing") exitCode = await notFound(kind, name, context);
    else {
      await terminal.out(`${qualifiedName(kind, name)} ${resultText(change, result)}\n`);
      for (const text of consequences(change, result)) await note(terminal, text);
    }
  }
  return exitCode;
}

type Outcome =
  | { readonly kind: "unchanged"; readonly release: AgentRelease }
  | { readonly kind: "changed"; readonly before: AgentRelease; readonly release: AgentRelease };

type ChangeResult = Outcome | { readonly kind: "missing" };

export function changeRelease(store: ResourceStore, name: string, change: ReleaseChange): Promise<ChangeResult> {
  let first: AgentRelease | undefined;
  let maybeWritten = false;
  return retryOnConflict(change, store, "AgentRelease", name, async (release): Promise<ChangeResult | "retry"> => {
    if (release === null) return { kind: "missing" };
    first ??= release;
    const { spec, metadata: { resourceVersion } } = release;
    // A concurrent retry counts as ours: raising the revision twice would repeat a failure twice.
    const isDone = change === "retry" ? spec.revision > first.spec.revision : spec.paused === (change === "pause");
    if (isDone) return maybeWritten ? { kind: "changed", before: first, release } : { kind: "unchanged", release };
    const fields = CHANGES[change].fields(spec);
    const written = await writeOnce(() => store.changeSpec("AgentRelease", name, fields, resourceVersion));
    if (written === "unknown") maybeWritten = true;
    else if (written.ok) return { kind: "changed", before: release, release: written.resource };
    else if (written.why === "not-found") return { kind: "missing" };
    return "retry";
  });
}

function resultText(change: ReleaseChange, result: Outcome): string {
  if (change === "pause") return result.kind === "changed" ? "paused" : "unchanged (already paused)";
  if (change === "resume") return result.kind === "changed" ? "resumed" : "unchanged (not paused)";
  const { revision } = result.release.spec;
  return result.kind === "changed"
    ? `retried (revision ${result.before.spec.revision} -> ${revision})`
    : `unchanged (someone else just raised its revision to ${revision})`;
}

function consequences(change: ReleaseChange, { kind, release }: Outcome): string[] {
  if (change === "resume" && release.status?.rollout?.hold !== undefined) {
    return [
      `the release is held, which resume does not change; see: ${shell`fleetctl release status ${release.metadata.name}`}`,
    ];
  }
  if (kind === "unchanged" || change === "resume") return [];
  const { metadata: { name }, spec, status: { upgrading = 0, failed = 0, rolledBack = 0 } = {} } = release;
  if (change === "pause") {
    return upgrading === 0 ? [] : [`${counted(upgrading, "running upgrade")} will finish; no new ones will start`];
  }
  const retrying = failed + rolledBack;
  const effects = [
    ...(retrying > 0 ? [`${counted(retrying, "device")} will try again`] : []),
    ...(release.status?.rollout?.hold ? ["the hold ends, and the canaries are chosen again"] : []),
  ];
  return [
    ...(effects.length > 0 ? effects : ["it has not failed on any device, so there is nothing to retry"]),
    ...(spec.paused
      ? [`the release is paused, so nothing starts until you run: ${shell`fleetctl release resume ${name}`}`]
      : []),
  ];
}

async function releaseDevicesCommand(options: DevicesOptions, context: CommandContext): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const { name, phase, selector } = options;
  if (await store.get("AgentRelease", name) === null) return await notFound("AgentRelease", name, context);
  const all = await withProgress(terminal, "reading devices", () => store.list("Device"));
  const targets = devicesInPhase(all, name, phase, selector)
    .map((device) => ({ deviceId: device.metadata.name, device }));
  return await printTargets(targets, options, context, {
    envelope: listEnvelope("Device"),
    item: ({ device }) => device,
    columns: releaseDeviceColumns(name),
  });
}

const KIND = "AgentRelease";

const STATUS_HELP = `
Exits with 0 if every target runs the version, ${EXIT.blocked} if the release needs attention, and ${EXIT.unfinished} while
it is rolling out. To wait for the result, use 'fleetctl wait'.

Examples:
  fleetctl release status agent-1-5`;

const PROCEED_HELP = `
It accepts the current hold only: the other canaries must still pass, and new failures apply the
brake again. It retries no failed device, and ends no pause.

Examples:
  fleetctl release proceed agent-1-5 --dry-run  show what you would accept
  fleetctl release proceed agent-1-5`;

function addRolloutCommands(release: Command, runner: CommandRunner): void {
  const named = (command: string) =>
    release.command(command).argument("<name>", "release name", (name) => checkedName(release, KIND, name));
  named("status").description("show a release's progress; the exit code says whether it is done")
    .addOption(outputOption(["table", "json", "yaml"]))
    .addHelpText("after", STATUS_HELP)
    .action((name: string, options: OutputOptions) => runner.connected(statusCommand, { ...options, name }));
  addChangeOptions(named("proceed")).description("continue a release that a canary or the brake holds")
    .addHelpText("after", PROCEED_HELP)
    .action((name: string, options: ChangeOptions) => runner.connected(proceedCommand, { ...options, name }));
}

async function statusCommand(
  { name, output }: OutputOptions & { readonly name: string },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const release = await fleet.store.get(KIND, name);
  if (release === null) return await notFound(KIND, name, context);
  const description = describeProgress(release);
  const document = { ...description.data, advice: description.advice };
  if (output === "table") await terminal.out(renderDescription(description, terminal.paint));
  else await terminal.out(output === "json" ? printableJson(document) : yamlStream([document]));
  return { done: EXIT.ok, blocked: EXIT.blocked, unfinished: EXIT.unfinished }[releaseProgress(release)];
}

async function proceedCommand(
  { dryRun, name, yes }: ChangeOptions & { readonly name: string },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const report = (text: string) => terminal.out(`${qualifiedName(KIND, name)} ${text}\n`).then(() => EXIT.ok);
  const seen = await store.get(KIND, name);
  if (seen === null) return await notFound(KIND, name, context);
  const paused = seen.spec.paused ? `; it is paused until you run: ${shell`fleetctl release resume ${name}`}` : "";
  const hold = seen.status?.rollout?.hold;
  if (seen.status === undefined || hold === undefined) return await report(`unchanged (not held)${paused}`);
  const effect = `to ${counted(pendingCount(seen.status), "waiting device")}, although ${printable(hold.message)}`;
  if (dryRun) return await report(`(dry run) would proceed ${effect}`);
  if (!yes && terminal.canAsk && await terminal.confirm(`Proceed ${effect}?`) === false) {
    throw new FleetError("Nothing was changed", { code: "E_NOT_CONFIRMED" });
  }
  return await retryOnConflict("proceed with", store, KIND, name, async (release): Promise<ExitCode | "retry"> => {
    if (release === null) return await notFound(KIND, name, context);
    if (release.spec.acknowledgedHold !== hold.id) {
      if (release.status?.rollout?.hold?.id !== hold.id) {
        throw conflictError("proceed with", KIND, name, "its hold has changed");
      }
      const { resourceVersion } = release.metadata;
      const written = await writeOnce(() =>
        store.changeSpec(KIND, name, { acknowledgedHold: hold.id }, resourceVersion)
      );
      if (written === "unknown" || !written.ok) return "retry";
    }
    return await report(`proceeds ${effect}${paused}`);
  });
}
