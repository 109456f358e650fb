/**
 * Builds shell commands for people to paste. An inserted value, such as a name or text that a device reported, stays
 * one word in sh, bash, zsh and fish, and never becomes an option.
 *
 * @module
 */
import { printable } from "./printable.ts";

declare const quoted: unique symbol;

/** A command line that is safe to paste. Only this module makes one. */
export type ShellCommand = string & { readonly [quoted]: true };

/** A command-line option that is repeated for each of its values, and omitted if there are none. */
interface RepeatedOption {
  readonly option: `-${string}`;
  readonly values: readonly string[];
}

/** Stands for a value that is missing or cannot be passed safely. The reader has to fill it in. */
const PLACEHOLDER = "NAME";

// Matches a word that needs no quotes. It must not start with `=`, which zsh would expand.
const PLAIN_WORD_REGEXP = /^(?!=)[\w=.,:/@+-]+$/;

/**
 * A template tag: the literal text is the command, and each value is quoted as one word or a part of one. Do not put
 * quotes around a value. A value that is missing, unprintable or would be read as an option becomes `NAME`.
 *
 * @example
 * ```ts
 * import { shell } from "./shell_command.ts";
 * import { assertEquals } from "@std/assert";
 *
 * assertEquals<string>(shell`journalctl -u ${"a; reboot"}`, "journalctl -u 'a; reboot'");
 * ```
 */
export function shell(
  literals: TemplateStringsArray,
  ...values: readonly (string | number | null | undefined | RepeatedOption)[]
): ShellCommand {
  return values.reduce<string>((line, value, index) => {
    const rest = literals[index + 1];
    if (typeof value !== "object" || value === null) {
      return line + quoteArgument(value?.toString(), line.endsWith(" ")) + rest;
    }
    return line.trimEnd() + value.values.map((each) => ` ${value.option} ${quoteArgument(each, true)}`).join("") + rest;
  }, literals[0] ?? "") as ShellCommand;
}

/** Quotes an argument list that could be run as it is. The caller has already kept its values from being options. */
export function shellWords(words: readonly string[]): ShellCommand {
  return words.map(quote).join(" ") as ShellCommand;
}

function quoteArgument(value: string | undefined, startsWord: boolean): string {
  if (value === undefined || (startsWord && (value === "" || value.startsWith("-")))) return PLACEHOLDER;
  const word = quote(value);
  // Replace a word that is not printable. The code that displays the command would rewrite it, which could undo the
  // quoting.
  return printable(word) === word ? word : PLACEHOLDER;
}

/** Quotes a word if it needs quotes. Backslashes go outside the quotes, because fish reads them as escapes inside. */
function quote(word: string): string {
  return PLAIN_WORD_REGEXP.test(word) ? word : `'${word.replace(/['\\]/g, "'\\$&'")}'`;
}
