/**
 * Explains what is wrong with the fleet's settings on a device: a version that was undone, or a part that is not in
 * effect.
 *
 * @module
 */
import type { UndoneSettings } from "../../contracts/devices/settings.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { shell } from "../../lib/shell_command.ts";
import type { Advice } from "../display/blocks.ts";
import { joined } from "../display/format.ts";
import { commandStep } from "../display/suggestions.ts";
import { isCanary } from "../rollout/target.ts";

const NEW_BUILD = "correct the settings, publish a new build, and start a task";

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
 * Lists the problems for `fleetctl status`. A canary has its own code, because it keeps patches from other devices. A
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

/** Lists the problems with their remedies, for `fleetctl describe device`. */
export function settingsAdvice(device: Device): Advice[] {
  return settingsProblems(device).map(({ code, detail }) => {
    if (code === "SettingsNotApplied") {
      const steps = ["correct the file in the settings' files/, or on the device", NEW_BUILD];
      return { code, problem: `A grant or another setting is not in effect: ${detail}`, steps };
    }
    const others = code === "CanarySettingsUndone"
      ? "It is a canary, so its tasks patch no other device"
      : "That blocks no other device's patches";
    const undone = device.status?.undoneSettings;
    const isTriedAgain = undone?.verdict === "undecided" && !undone.held;
    const steps = [
      ...isTriedAgain ? ["if an outage or a power cut explains it, start a task, which tries the version again"] : [],
      NEW_BUILD,
      commandStep("for the trial's log, on the device", shell`journalctl -u fleet-settings-trial`),
    ];
    const problem = `The device runs its earlier settings, and still installs patches: ${detail}. ${others}`;
    return { code: "SettingsUndone", problem, steps };
  });
}

function undoneText({ cause, verdict, version }: UndoneSettings): string {
  return `version ${version} was undone (${verdict}), because ${cause}`;
}

function notAppliedText(status: DeviceStatus | undefined): string | undefined {
  return joined([status?.settingsProblem, status?.supportProblem], "; ");
}
