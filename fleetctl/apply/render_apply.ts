/**
 * Texts of `fleetctl apply`.
 *
 * @module
 */
import { bounded } from "../../contracts/formats.ts";
import { FIELD_CHANGE_MAX_CHARS, FLEETCTL_PROBLEMS_MAX } from "../../contracts/limits.ts";
import { printable } from "../../lib/printable.ts";
import type { PlacedProblem } from "../manifest/read_manifest.ts";
import { counted } from "../../fleet/display/format.ts";
import type { Paint, Tone } from "../render/terminal.ts";
import { resourceName } from "../render/output.ts";
import type { TaskImpact } from "../tasks/confirm_runs.ts";
import { renderRunPreview } from "../tasks/render_run_preview.ts";
import type { ApplyResult } from "./apply_inputs.ts";
import type { DeploymentImpact } from "./deployment_impact.ts";
import { type FieldChange, fieldChangeText } from "./field_changes.ts";
import type { DeviceImpact, FleetImpact, ReleaseImpact } from "./fleet_impact.ts";

/**
 * The line of a document that was applied: `agentrelease/agent-1-5 created`.
 *
 * @param result What was done
 */
export function resultLine({ kind, name, action }: ApplyResult): string {
  return `${resourceName(kind, name)} ${action}\n`;
}

/**
 * What applying documents would do: each change field by field, then on how many devices.
 *
 * @param results Each document
 * @param impact The fleet
 * @param paint Colours
 * @param tasks What new runs would do. Default none
 */
export function renderPreview(
  results: readonly ApplyResult[],
  impact: FleetImpact,
  paint: Paint,
  tasks: readonly TaskImpact[] = [],
): string {
  const releases = new Map(impact.releases.map((release) => [release.release, release]));
  const deployments = new Map(impact.deployments.map((deployment) => [deployment.deployment, deployment]));
  const devices = new Map(impact.devices.map((device) => [device.device, device]));
  const runs = new Map(tasks.map((task) => [task.task, task]));
  const parts = results.map((result) => {
    const head = resultLine(result).replace("\n", " (dry run)\n");
    const changes = result.changes.map((change) => `  ${changeLine(change, paint)}\n`).join("");
    const release = result.kind === "AgentRelease" ? releases.get(result.name) : undefined;
    const deployment = result.kind === "FleetDeployment" ? deployments.get(result.name) : undefined;
    const task = result.kind === "TaskRun" ? runs.get(result.name) : undefined;
    const device = result.kind === "Device" ? devices.get(result.name) : undefined;
    return head + changes + (release === undefined ? "" : releaseLines(release)) +
      (deployment === undefined ? "" : deploymentLines(deployment)) +
      (device === undefined ? "" : deviceLine(device)) +
      (task === undefined ? "" : renderRunPreview(task, paint));
  });
  return `${parts.join("")}${totalLine(impact, tasks)}`;
}

function changeLine(change: FieldChange, paint: Paint): string {
  const tone: Tone = change.from === undefined ? "good" : change.to === undefined ? "bad" : "busy";
  const text = printable(fieldChangeText(change));
  return paint(bounded(text, FIELD_CHANGE_MAX_CHARS), tone);
}

function releaseLines({ targets, wouldUpgrade, others, gained, lost, tied }: ReleaseImpact): string {
  const lines = [`  targets ${counted(targets, "device")}: ${wouldUpgrade} would upgrade${othersText(others)}`];
  if (gained > 0) lines.push(`  decides for ${counted(gained, "device")} for which it does not decide now`);
  if (lost > 0) lines.push(`  lets ${counted(lost, "device")} go for which it decides now`);
  if (tied > 0) {
    lines.push(`  is tied on ${counted(tied, "device")} with a release of the same priority: none is installed there`);
  }
  return lines.map((line) => `${line}\n`).join("");
}

function othersText(others: ReleaseImpact["others"]): string {
  const parts = Object.entries(others).sort(([left], [right]) => left < right ? -1 : 1)
    .map(([reason, number]) => `${number} ${reason}`);
  return parts.length === 0 ? "" : `; would not: ${parts.join(", ")}`;
}

function deploymentLines(impact: DeploymentImpact): string {
  const { agentTooOld, changed, gained, lost, podmanDisabled, targets } = impact;
  const lines = [`  targets ${counted(targets, "device")}: ${gained} would get it, ${changed} would change containers`];
  if (lost > 0) lines.push(`  lets ${counted(lost, "device")} go, which would remove its containers`);
  if (podmanDisabled > 0) {
    const which = `${podmanDisabled} of them`;
    lines.push(`  ${which} cannot run it: podman.enabled is not true in the agent's configuration`);
  }
  if (agentTooOld > 0) {
    lines.push(`  ${agentTooOld} of them cannot run it: their agent is too old for limits, healthCheck and secrets`);
  }
  return lines.map((line) => `${line}\n`).join("");
}

function deviceLine({ before, after, deployments: { changed, gained, lost } }: DeviceImpact): string {
  const release = before === after ? `  release: ${after}\n` : `  release: ${before} -> ${after}\n`;
  const parts = [
    ...gained.map((name) => `+${name}`),
    ...changed.map((name) => `~${name}`),
    ...lost.map((name) => `-${name}`),
  ];
  return parts.length === 0
    ? release
    : `${release}  deployments: ${bounded(parts.join(" "), FIELD_CHANGE_MAX_CHARS)}\n`;
}

/** Names where the groups are from: an operator may be told to take them from elsewhere, and no store says so. */
function totalLine(impact: FleetImpact, tasks: readonly TaskImpact[]): string {
  const upgraded = new Set(tasks.flatMap(({ devices }) => devices)).size;
  const systems = upgraded === 0 ? "" : `, and upgrade the system of ${counted(upgraded, "device")}`;
  return `nothing was changed; by the groups of ${impact.groupsFrom}, applying this would start ${
    impactText(impact)
  }${systems}\n`;
}

/**
 * What a change does to running devices, behind "would start": `an upgrade on 3 devices, and change containers on 1 device`.
 *
 * @param impact The change
 */
export function impactText({ newAttempts, workloadsChanged }: FleetImpact): string {
  const what = newAttempts === 0 ? "no upgrade" : `an upgrade on ${counted(newAttempts, "device")}`;
  return workloadsChanged === 0 ? what : `${what}, and change containers on ${counted(workloadsChanged, "device")}`;
}

/**
 * What is wrong with files, a line each, with the place where it stands; of thousands of mistakes the first ones.
 *
 * @param problems The problems
 */
export function renderProblems(problems: readonly PlacedProblem[]): string {
  const more = problems.length - FLEETCTL_PROBLEMS_MAX;
  return problems.slice(0, FLEETCTL_PROBLEMS_MAX).map(({ file, line, document, subject, message, hint }) => {
    const place = [file, line].filter((part) => part !== undefined).join(":");
    const which = document === undefined ? "" : `document ${document}${subject === undefined ? "" : ` (${subject})`}: `;
    return printable(`${place}: ${which}${message}${hint === undefined ? "" : `; ${hint}`}`) + "\n";
  }).join("") + (more > 0 ? `and ${more} more\n` : "");
}
