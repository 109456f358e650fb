/**
 * The shell script that guards a system upgrade. The updater carries it, so the two always match, however the updater
 * has reached the device.
 *
 * @module
 */
import settingsActions from "../../../deploy/apt/guard/actions.sh" with { type: "text" };
import bootFiles from "../../../deploy/apt/guard/boot_files.sh" with { type: "text" };
import checks from "../../../deploy/apt/guard/checks.sh" with { type: "text" };
import fileSets from "../../../deploy/apt/guard/file_sets.sh" with { type: "text" };
import holding from "../../../deploy/apt/guard/holding.sh" with { type: "text" };
import nextTask from "../../../deploy/apt/guard/next_task.sh" with { type: "text" };
import originals from "../../../deploy/apt/guard/originals.sh" with { type: "text" };
import record from "../../../deploy/apt/guard/record.sh" with { type: "text" };
import runtime from "../../../deploy/apt/guard/runtime.sh" with { type: "text" };
import settling from "../../../deploy/apt/guard/settling.sh" with { type: "text" };
import states from "../../../deploy/apt/guard/states.sh" with { type: "text" };
import switching from "../../../deploy/apt/guard/switching.sh" with { type: "text" };
import system from "../../../deploy/apt/guard/system.sh" with { type: "text" };
import debian13 from "../../../deploy/apt/settings/debian_13.sh" with { type: "text" };
import systemActions from "../../../deploy/apt/upgrade/actions.sh" with { type: "text" };
import guard from "../../../deploy/apt/upgrade/guard.sh" with { type: "text" };
import keptSystem from "../../../deploy/apt/upgrade/kept_system.sh" with { type: "text" };
import longTrial from "../../../deploy/apt/upgrade/long_trial.sh" with { type: "text" };
import obstacles from "../../../deploy/apt/upgrade/obstacles.sh" with { type: "text" };
import ownEdits from "../../../deploy/apt/upgrade/own_edits.sh" with { type: "text" };
import raspberryPi from "../../../deploy/apt/upgrade/raspberry_pi.sh" with { type: "text" };
import settingsLayer from "../../../deploy/apt/upgrade/settings_layer.sh" with { type: "text" };
import singleFiles from "../../../deploy/apt/upgrade/single_files.sh" with { type: "text" };
import constants from "../../../deploy/installer/constants.sh" with { type: "text" };
import json from "../../../deploy/installer/json.sh" with { type: "text" };

/** The script's parts, by the path with which it sources them. */
const PARTS: Readonly<Record<string, string>> = {
  "../../installer/constants.sh": constants,
  "../../installer/json.sh": json,
  "../settings/debian_13.sh": debian13,
  "../guard/runtime.sh": runtime,
  "../guard/states.sh": states,
  "../guard/record.sh": record,
  "../guard/checks.sh": checks,
  "../guard/settling.sh": settling,
  "../guard/holding.sh": holding,
  "../guard/actions.sh": settingsActions,
  "../guard/switching.sh": switching,
  "../guard/originals.sh": originals,
  "../guard/file_sets.sh": fileSets,
  "../guard/boot_files.sh": bootFiles,
  "../guard/next_task.sh": nextTask,
  "../guard/system.sh": system,
  "actions.sh": systemActions,
  "long_trial.sh": longTrial,
  "settings_layer.sh": settingsLayer,
  "kept_system.sh": keptSystem,
  "single_files.sh": singleFiles,
  "own_edits.sh": ownEdits,
  "raspberry_pi.sh": raspberryPi,
  "obstacles.sh": obstacles,
};

/** The text of `deploy/apt/upgrade/guard.sh`, with its parts in place of the lines that source them. */
export function upgradeGuardScript(): string {
  return guard.replace(/^\. "\$here\/(.+)"$/gm, (_, path: string) => {
    const part = PARTS[path];
    if (part === undefined) throw new Error(`Cannot join the guard: its part ${path} is not imported`);
    return part;
  });
}
