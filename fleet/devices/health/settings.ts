/**
 * Detects what is wrong with the fleet's settings on a device: a version that was undone, or a part that is not in
 * effect.
 *
 * @module
 */
import type { UndoneSettings } from "../../../contracts/devices/settings.ts";
import type { Device, DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import { joined } from "../../display/format.ts";
import { isCanary } from "../../rollout/target.ts";

interface SettingsProblem {
  readonly code: "CanarySettingsUndone" | "SettingsUndone" | "SettingsNotApplied";
  readonly detail: string;
}

/** Says why a canary stops its tasks although `apt-mark hold` exempts it from the settings. */
export function heldCanaryText(version: string): string {
  return `this canary has undone settings ${version}, and despite apt-mark hold it stops its tasks ` +
    "while the repository offers that version";
}

/**
 * Lists the problems of the settings. A canary has its own code, because it keeps patches from other devices. A
 * hold on the package ends the problem, except on a canary whose undone version is still offered.
 */
export function settingsProblems(device: Device): SettingsProblem[] {
  const problems: SettingsProblem[] = [];
  const undone = device.status?.undoneSettings;
  if (undone !== undefined && !undone.held) {
    const code = isCanary(device.metadata) ? "CanarySettingsUndone" : "SettingsUndone";
    problems.push({ code, detail: undoneText(undone) });
  } else if (undone?.held && !undone.superseded && isCanary(device.metadata)) {
    problems.push({ code: "CanarySettingsUndone", detail: heldCanaryText(undone.version) });
  }
  const notApplied = notAppliedText(device.status);
  if (notApplied !== undefined) problems.push({ code: "SettingsNotApplied", detail: notApplied });
  return problems;
}

function undoneText({ cause, verdict, version }: UndoneSettings): string {
  return `version ${version} was undone (${verdict}), because ${cause}`;
}

function notAppliedText(status: DeviceStatus | undefined): string | undefined {
  return joined([status?.settingsProblem, status?.supportProblem], "; ");
}
