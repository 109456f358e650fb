/**
 * Texts about what a run would do.
 *
 * @module
 */
import { ORPHAN_SETTLE_MS } from "../../contracts/limits.ts";
import { age, counted } from "../../fleet/display/format.ts";
import { resourceName } from "../render/output.ts";
import type { Paint } from "../render/terminal.ts";
import { earlyFailure, type RunPreview } from "./run_preview.ts";

/** Devices that a preview names; all of them are counted. */
const NAMED_MAX = 10;

/** What becomes of targets that nothing is known of. */
const UNKNOWN = `the updater has said nothing yet; left out unless it does within ${age(ORPHAN_SETTLE_MS)}`;

/**
 * A run that is to be started, with what it would do.
 *
 * @param run Its name, and its preview
 * @param paint Colours
 * @param mark Added to its name. Default nothing
 */
export function renderNewRun(run: RunPreview & { readonly task: string }, paint: Paint, mark = ""): string {
  return `${resourceName("TaskRun", run.task)}${mark}\n${renderRunPreview(run, paint)}`;
}

/**
 * The preview of a run, a line each.
 *
 * @param preview The preview
 * @param paint Colours
 */
export function renderRunPreview(preview: RunPreview, paint: Paint): string {
  return previewLines(preview, paint).map((line) => `  ${line}\n`).join("");
}

function previewLines(preview: RunPreview, paint: Paint): string[] {
  const { canaries, groupsFrom, incapable, incapableCanaries, offline, targets, unauthorized, unknown } = preview;
  const failure = earlyFailure(preview);
  const lines = [
    paint(`targets ${counted(targets, "device")}${namesText(preview)}`, targets === 0 ? "bad" : undefined),
  ];
  if (failure === undefined) lines.push(wavesLine(preview, paint));
  // Also where they are 0: who is asked whether to go on must not guess what was looked at.
  const late = offline === 0 ? "" : ": late when not back and done by the deadline";
  lines.push(
    paint(`offline ${counted(offline, "target")}${late}`, offline === 0 ? undefined : "busy"),
    ...(unknown === 0 ? [] : [paint(`unknown ${counted(unknown, "target")}: ${UNKNOWN}`, "busy")]),
    `left out ${counted(incapable, "device")}: incapable, the updater has no AptFullUpgradeV1`,
    `left out ${counted(unauthorized, "device")}: unauthorized, in no allowed group`,
    `groups are those of ${groupsFrom}; an operator with another groups.source may find other targets`,
  );
  if (failure === "NoTargets") return [...lines, "the run would fail with NoTargets"];
  if (failure === "CanaryIncapable") {
    const cannot = `${counted(incapableCanaries, "device")} with canary=true cannot upgrade`;
    return [...lines, paint(`the run would fail with CanaryIncapable: ${cannot}`, "bad")];
  }
  return [
    ...lines,
    "each upgrades every package, keeps changed configuration files, and reboots where anything changed or is due",
    `deadline ${age(preview.deadlineSeconds * 1_000)} after its creation${canaries > 0 ? ", for both waves" : ""}`,
    "it starts at once and cannot be canceled; deleting it withdraws what no device has accepted yet",
  ];
}

function namesText({ devices }: RunPreview): string {
  if (devices.length === 0) return "";
  const named = devices.slice(0, NAMED_MAX).join(", ");
  return `: ${named}${devices.length > NAMED_MAX ? ", …" : ""}`;
}

function wavesLine({ canaries, targets }: RunPreview, paint: Paint): string {
  if (canaries === 0) {
    const all = targets === 1 ? "it upgrades and reboots" : `all ${targets} upgrade and reboot`;
    return paint(`NO CANARIES: no target has the label canary=true, so that ${all} at once`, "bad");
  }
  if (canaries === targets) return `canaries ${canaries}: all targets are canaries, and go at once`;
  const others = counted(targets - canaries, "other");
  return paint(`canaries ${canaries} first; the ${others} go at once when every canary has succeeded`, "good");
}
