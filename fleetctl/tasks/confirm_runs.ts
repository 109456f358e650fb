/**
 * Shows what new runs would do, and asks before devices reboot: the same whether a run comes from `task run` or from a file.
 *
 * @module
 */
import { FleetError } from "../../contracts/errors.ts";
import type { OutputFormat } from "../invocation.ts";
import { counted } from "../../fleet/display/format.ts";
import type { Terminal } from "../render/terminal.ts";
import { renderNewRun } from "./render_run_preview.ts";
import { earlyFailure, type RunPreview } from "./run_preview.ts";

/** What a new run would do. */
export interface TaskImpact extends RunPreview {
  readonly task: string;
}

/**
 * Shows new runs, and asks a person whether to start them. A run on one device is what that person has just said; on more
 * of them, or on none, it is worth a question.
 *
 * @param runs The runs; nothing is shown or asked without any
 * @param options The output's format: only a table shows them; `yes` asks nothing
 * @param terminal Where to show and ask
 * @throws {FleetError} `E_USAGE` when a person should be asked and there is none, `E_NOT_CONFIRMED` when that person says no
 */
export async function confirmRuns(
  runs: readonly TaskImpact[],
  { output, yes }: { readonly output: OutputFormat; readonly yes: boolean },
  terminal: Terminal,
): Promise<void> {
  if (output === "table") { for (const run of runs) await terminal.out(renderNewRun(run, terminal.paint)); }
  const starting = runs.filter((run) => earlyFailure(run) === undefined);
  // Two runs may have a device in common.
  const devices = new Set(starting.flatMap((run) => run.devices)).size;
  if (yes || (devices <= 1 && starting.length === runs.length)) return;
  const answer = await terminal.confirm(
    devices === 0 ? whatFails(runs) : `Upgrade and reboot ${counted(devices, "device")}?`,
  );
  if (answer === true) return;
  if (answer === false) throw new FleetError("Nothing was started", { code: "E_NOT_CONFIRMED" });
  const where = devices === 0 ? "" : ` on ${counted(devices, "device")}`;
  throw new FleetError(`Cannot ask whether to start a run${where}: say --yes`, { code: "E_USAGE" });
}

/** Groups may come from elsewhere than what a preview counts with, so that it may still have targets. */
function whatFails(runs: readonly TaskImpact[]): string {
  return runs.every(({ targets }) => targets === 0)
    ? "Start a run that has no targets by the groups of Device.spec.groups?"
    : "Start a run that would fail with CanaryIncapable?";
}
