/**
 * Reads the examples of a page of the manual, and compares the output that it shows with a real one. Pure.
 *
 * @module
 */

/** A `$` line of a `console` block, with the lines below it. */
export interface Command {
  readonly kind: "command";
  readonly text: string;
  /** 0, unless the command's comment says `# exits with N`. */
  readonly exitCode: number;
  readonly shown: readonly string[];
}

/** A `yaml` block whose first line is `# NAME.yaml`. */
export interface SavedFile {
  readonly kind: "file";
  readonly name: string;
  readonly text: string;
}

const MARKER = /^<!-- tested: the demo's (--auth )?fleet runs the console blocks of this page -->$/m;

/** The flags of the demo on which a page asks to be tested, or null if the page has no marker. */
export function demoFlagsOf(page: string): string[] | null {
  const marker = MARKER.exec(page);
  if (marker === null) return null;
  return marker[1] === undefined ? [] : ["--auth"];
}

/** The files and commands of a page, in its order. */
export function examplesOf(page: string): (Command | SavedFile)[] {
  const examples: (Command | SavedFile)[] = [];
  for (const [, indent = "", language, indented = ""] of page.matchAll(/^( *)```(\w*)\n([^]*?)^\1```$/gm)) {
    const block = indented.replaceAll(new RegExp(`^${indent}`, "gm"), "");
    const name = /^# ([\w.-]+\.yaml)\n/.exec(block)?.[1];
    if (language === "yaml" && name !== undefined) examples.push({ kind: "file", name, text: block });
    if (language === "console") examples.push(...block.split(/^\$ /m).slice(1).map(commandOf));
  }
  return examples;
}

/** As in a shell, a command continues after a line that ends with a backslash. */
function commandOf(step: string): Command {
  const lines = step.trimEnd().split("\n");
  const end = lines.findIndex((line) => !line.endsWith("\\")) + 1;
  const text = lines.slice(0, end).join("\n");
  const exitCode = Number(/# exits with (\d+)/.exec(text)?.[1] ?? 0);
  return { kind: "command", text, exitCode, shown: lines.slice(end) };
}

/** A text without the widths of its columns, which depend on the values. */
export function oneSpaced(text: string): string {
  return text.trim().replaceAll(/\s+/g, " ");
}

/**
 * The first shown line that was not printed, or undefined. Each shown line must be a whole line of the output, in the
 * same order, and `…` in it stands for anything. The output may have more lines, such as those that report progress.
 */
export function firstMissingLine(shown: readonly string[], output: string): string | undefined {
  const printed = output.split("\n").map(oneSpaced);
  let next = 0;
  for (const line of shown) {
    const wanted = oneSpaced(line);
    if (wanted === "" || wanted === "…") continue;
    const pattern = new RegExp(`^${wanted.split("…").map(RegExp.escape).join(".*")}$`);
    const found = printed.slice(next).findIndex((candidate) => pattern.test(candidate));
    if (found === -1) return line;
    next += found + 1;
  }
  return undefined;
}

const READING_COMMAND =
  /^fleetctl (?:get|describe|status|logs|\w+ (?:status|history|devices|list))\b|^fleet-updater status\b|^fleetctl .* --dry-run\b/;

/**
 * Whether a command whose result was not the one shown may be typed again. It must change nothing.
 *
 * `wait` must exit with the right code at once, because scripts rely on that. Only its output may lag: the operator
 * publishes a hold at once, and counts the device that caused it when it has written that device's status.
 */
export function mayTypeAgain({ text, exitCode }: Command, exitedWith: number): boolean {
  if (/;|&&|\| *(?:fleetctl|xargs)/.test(text)) return false;
  return text.startsWith("fleetctl wait ") ? exitedWith === exitCode : READING_COMMAND.test(text);
}
