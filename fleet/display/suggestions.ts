/**
 * The commands that findings and advice suggest, as data. The dashboard makes its buttons and links from the data, and
 * the terminal prints the command line. One function builds both, so they cannot disagree.
 *
 * A command that has neither a button nor a page, such as `journalctl`, is a plain `ShellCommand`.
 *
 * @module
 */
import type { HostLogName } from "../../contracts/containers/logs.ts";
import { shell, type ShellCommand } from "../../lib/shell_command.ts";

export type RolloutVerb = "pause" | "resume" | "proceed" | "retry" | "undo";

/** One of a device's logs. An empty object selects the log of the running agent. */
interface LogChoice {
  /** The container whose log to read, as `DEPLOYMENT/CONTAINER`. */
  readonly container?: string;
  /**
   * Whether to read the log of the failed container that a rollback removed, instead of the current container's log.
   */
  readonly previous?: boolean;
  readonly host?: HostLogName;
}

/** A `fleetctl` command about one resource. */
export interface SuggestedAction {
  readonly verb: RolloutVerb | "delete" | "describe" | "devices" | "logs";
  /** The resource's kind as `fleetctl` calls it, such as `release`. */
  readonly noun: string;
  /** Undefined if the reader has to choose the resource. The command then says `NAME`. */
  readonly name: string | undefined;
  /** For the verb `devices`: lists only the devices in this phase. */
  readonly phase?: string;
  /** Which log to read, if `verb` is `logs`. */
  readonly log?: LogChoice;
  readonly command: ShellCommand;
}

export function rolloutAction(noun: "release" | "deployment", verb: RolloutVerb, name: string): SuggestedAction {
  return { verb, noun, name, command: shell`fleetctl ${noun} ${verb} ${name}` };
}

export function resumeScheduleAction(name: string): SuggestedAction {
  return { verb: "resume", noun: "schedule", name, command: shell`fleetctl schedule resume ${name}` };
}

export function deleteAction(noun: string, name: string): SuggestedAction {
  return { verb: "delete", noun, name, command: shell`fleetctl delete ${noun} ${name}` };
}

export function describeAction(noun: string, name?: string): SuggestedAction {
  return { verb: "describe", noun, name, command: shell`fleetctl describe ${noun} ${name}` };
}

/** The action that lists a resource's devices, or only those in one phase. */
export function devicesAction(noun: "release" | "deployment" | "task", name: string, phase?: string): SuggestedAction {
  if (phase === undefined) return { verb: "devices", noun, name, command: shell`fleetctl ${noun} devices ${name}` };
  return { verb: "devices", noun, name, phase, command: shell`fleetctl ${noun} devices ${name} --phase ${phase}` };
}

export function logsAction(device: string | undefined, log: LogChoice = {}): SuggestedAction {
  return { verb: "logs", noun: "device", name: device, log, command: logsCommand(device, log) };
}

function logsCommand(device: string | undefined, { container, host, previous }: LogChoice): ShellCommand {
  if (host !== undefined) return shell`fleetctl logs ${device} --host ${host}`;
  if (container === undefined) return shell`fleetctl logs ${device}`;
  if (previous) return shell`fleetctl logs ${device} ${container} --previous`;
  return shell`fleetctl logs ${device} ${container}`;
}

/** A sentence of advice, or a part of one. `actions` lists the `fleetctl` commands that appear in its text. */
export interface Hint {
  readonly text: string;
  readonly actions: readonly SuggestedAction[];
}

/**
 * A template tag that builds a sentence of advice. An interpolated action is written as its command line in quotes, and
 * is also added to the result's `actions`.
 */
export function hint(literals: TemplateStringsArray, ...values: readonly (string | SuggestedAction | Hint)[]): Hint {
  const parts = values.map((value): Hint => {
    if (typeof value === "string") return { text: value, actions: [] };
    return "verb" in value ? { text: `'${value.command}'`, actions: [value] } : value;
  });
  return {
    text: literals.map((literal, index) => literal + (parts[index]?.text ?? "")).join(""),
    actions: parts.flatMap(({ actions }) => actions),
  };
}

/** A step of advice: words alone, or words that introduce a command. */
export type Step = string | CommandStep;

interface CommandStep {
  readonly words: string;
  readonly command: ShellCommand;
  readonly action?: SuggestedAction;
}

export function commandStep(words: string, suggested: ShellCommand | SuggestedAction): Step {
  if (typeof suggested === "string") return { words, command: suggested };
  return { words, command: suggested.command, action: suggested };
}

export function stepText(step: Step): string {
  return typeof step === "string" ? step : `${step.words}: ${step.command}`;
}
