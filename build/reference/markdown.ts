/**
 * The little Markdown that the generated reference needs.
 *
 * @module
 */

export const code = (text: string) => `\`${text}\``;

/** Turns a text that was written for a terminal into Markdown. Such a text puts commands in single quotes. */
export function prose(text: string): string {
  const parts = text.replaceAll(/\s+/g, " ").split(/(?<!\w)'(\S.*?)'(?!\w)/);
  // Markdown would take a placeholder in angle brackets for a tag.
  return parts.map((part, index) => index % 2 === 1 ? code(part) : part.replaceAll(/[<*]/g, "\\$&")).join("");
}

export function table(heads: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]) => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
  return [line(heads), `|${"---|".repeat(heads.length)}`, ...rows.map(line)].join("\n");
}
