/**
 * Rewords what a command has printed for the page that ran it, where nobody can type an option.
 *
 * @module
 */
import type { ActionField } from "./actions.ts";

/** Matches a whole command, which must stay as it is for pasting. */
const COMMAND = /(?:fleetctl|install\.sh|apt-get|podman) [^'\n]*/;
/** Matches an option as Commander quotes it, or as a word of a sentence. */
const OPTION = /option '--(?<quoted>[a-z-]+) <[^>]+>' argument|(?<=^|[ (])--(?<bare>[a-z][a-z-]*)/;
const COMMAND_OR_OPTION = new RegExp(`${COMMAND.source}|${OPTION.source}`, "gm");

/** Replaces each option with the label of its field. An option without a field is marked as that of `fleetctl`. */
export function inFormTerms(text: string, fields: readonly ActionField[]): string {
  return text.replaceAll(COMMAND_OR_OPTION, (match, quoted?: string, bare?: string) => {
    const option = quoted ?? bare;
    if (option === undefined) return match;
    const field = fields.find(({ name }) => name === option);
    return field === undefined ? `fleetctl's --${option}` : `"${field.label}"`;
  });
}
