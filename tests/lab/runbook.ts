/**
 * Runbooks of `docs/troubleshooting/repair.md`: the lab types the commands that it tells a person to type, so that
 * what is proven is the text.
 *
 * @module
 */
import type { Device, DeviceRun } from "./device.ts";

const OPERATIONS = new URL("../../docs/troubleshooting/repair.md", import.meta.url);
/** A numbered step with the lines that belong to it. */
const STEP_REGEXP = /^\d+\. .*(?:\n {3}.*)*/gm;
/** A command in a step; other code in the text is the name of something. */
const COMMAND_REGEXP = /`((?:fleet-updater|systemctl) [^`]+)`/g;

/**
 * Commands of a runbook's numbered steps.
 *
 * @param heading The section's heading, or its beginning
 * @returns one list per step, in the text's order; empty for a step that is done by other means
 * @throws {Error} when there is no such section, or no step in it
 */
export async function runbookCommands(heading: string): Promise<readonly (readonly string[])[]> {
  const sections = (await Deno.readTextFile(OPERATIONS)).split(/^## /m);
  const section = sections.find((text) => text.startsWith(heading)) ?? "";
  const steps = section.match(STEP_REGEXP) ?? [];
  if (steps.length === 0) throw new Error(`Cannot follow docs/troubleshooting/repair.md: no steps for ${heading}`);
  return steps.map((step) =>
    Array.from(step.replaceAll(/\s+/g, " ").matchAll(COMMAND_REGEXP), ([, command = ""]) => command)
  );
}

/** A runbook and somebody who follows it on a device. */
export interface Runbook {
  /**
   * Types the command of a step.
   *
   * @param step Its number in the text
   * @param values What stands for the words in capitals. Default none
   * @throws {Error} when the step has not exactly one command
   */
  follow(step: number, values?: Readonly<Record<string, string>>): Promise<DeviceRun>;
}

/**
 * Opens a runbook.
 *
 * @param heading The section's heading, or its beginning
 * @param where The device
 */
export async function readRunbook(heading: string, { device }: { readonly device: Device }): Promise<Runbook> {
  const steps = await runbookCommands(heading);
  return {
    follow(step, values = {}) {
      const [command, ...others] = steps[step - 1] ?? [];
      if (command === undefined || others.length > 0) {
        throw new Error(
          `Cannot follow docs/troubleshooting/repair.md: step ${step} of ${heading} has not exactly one command`,
        );
      }
      const typed = Object.entries(values).reduce((text, [word, value]) => text.replaceAll(word, value), command);
      return device.exec(["sh", "-c", typed]);
    },
  };
}
