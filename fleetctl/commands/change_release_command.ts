/**
 * `fleetctl release pause|resume|retry`.
 *
 * @module
 */
import { mayChange } from "../apply/confirm_change.ts";
import type { FleetState } from "../apply/fleet_impact.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import type { Invocation, ReleaseChange } from "../invocation.ts";
import { type ChangedRelease, changedRelease, changeRelease } from "../releases/change_release.ts";
import { resourceName } from "../render/output.ts";
import { type CommandContext, note } from "./command_context.ts";
import { missingText } from "./find_resources.ts";

type ChangeInvocation = Extract<Invocation, { command: "change-release" }>;

const WORDS: Readonly<Record<ReleaseChange, string>> = { pause: "Pause", resume: "Resume", retry: "Retry" };

/**
 * Changes releases one after the other.
 *
 * @param invocation Which, and how
 * @param context Fleet and terminal
 * @throws {FleetError} `E_NOT_CONFIRMED` when a person who is asked says no
 */
export async function changeReleaseCommand(invocation: ChangeInvocation, context: CommandContext): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  let exitCode: ExitCode = EXIT.ok;
  const { change } = invocation;
  const names = new Set(invocation.names);
  const what = `${WORDS[change]} ${[...names].map((name) => resourceName("AgentRelease", name)).join(", ")}`;
  const after = (fleet: FleetState): FleetState => ({
    ...fleet,
    releases: fleet.releases.map((release) =>
      names.has(release.metadata.name) ? changedRelease(release, change) : release
    ),
  });
  if (!await mayChange(what, after, invocation, context)) return EXIT.ok;
  for (const name of names) {
    const changed = await changeRelease(store, name, change);
    if (changed.kind === "missing") {
      await note(terminal, await missingText(context, "AgentRelease", name));
      exitCode = EXIT.notFound;
      continue;
    }
    await terminal.out(`${resourceName("AgentRelease", name)} ${changeText(change, changed)}\n`);
    for (const line of changeNotes(change, changed)) await note(terminal, line);
  }
  return exitCode;
}

type Done = Exclude<ChangedRelease, { kind: "missing" }>;

function changeText(change: ReleaseChange, changed: Done): string {
  const { revision } = changed.release.spec;
  if (changed.kind === "unchanged") {
    return change === "retry"
      ? `unchanged (somebody else raised its revision to ${revision} just now)`
      : `unchanged (it is ${change === "pause" ? "paused" : "not paused"} already)`;
  }
  if (change === "retry") return `retried (revision ${changed.before.spec.revision} -> ${revision})`;
  return change === "pause" ? "paused" : "resumed";
}

function changeNotes(change: ReleaseChange, { kind, release }: Done): string[] {
  if (kind === "unchanged") return [];
  const { metadata: { name }, spec, status } = release;
  if (change === "pause") {
    return status !== undefined && status.upgrading > 0
      ? [`${status.upgrading} running attempts go on to their end; no new one is written`]
      : [];
  }
  if (change === "resume") return [];
  const again = (status?.failed ?? 0) + (status?.rolledBack ?? 0);
  const notes = again === 0
    ? ["it has failed on no device, so that none tries it again"]
    : [`it failed on ${again} ${again === 1 ? "device" : "devices"}, which will try it again`];
  if (spec.paused) notes.push(`it is paused, so that none does yet: fleetctl release resume ${name}`);
  return notes;
}
