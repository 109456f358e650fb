/**
 * Reads a Raspberry Pi's `config.txt`, and works out the edits that point it to the fallback and back. Texts have one
 * character per byte, so that an index is a file offset.
 *
 * @module
 */

/** The folder on the boot partition that holds the fallback. */
export const FALLBACK_FOLDER = "fleet-fallback";

export type Setting = readonly [name: string, value: string];

/** Writes `text` at `offset`. Without a text, the file ends there. */
export interface Edit {
  readonly offset: number;
  readonly text?: string;
}

const HEAD = String
  .raw`(?:\r?\n|^)# fleet-updater removes .*\r?\n(?:\[all\]\r?\n)?(?:kernel=vmlinuz-.*\r?\n(?:initramfs .*\r?\n)?)?`;
const PREFIX = String.raw`os_prefix=${FALLBACK_FOLDER}/[ \t]*(?:\r?\n|$)`;
/** Also matches after an editor has changed the line endings, or a person has removed only one of the two parts. */
const BLOCK = new RegExp(`${HEAD}(?:${PREFIX})?|^${PREFIX}`, "m");

/** Every setting but the updater's own. Sections are ignored, because the card may move to another model. */
export function parseSettings(text: string): Setting[] {
  const lines = text.replace(/^\xef\xbb\xbf/, "").replace(BLOCK, "\n").split("\n");
  return lines.flatMap((line): Setting[] => {
    const [, name, value = ""] = /^(\w+)[ \t=]+(.*)$/.exec(line.trim()) ?? [];
    return name === undefined ? [] : [[name.toLowerCase(), value]];
  });
}

export function valuesOf(settings: readonly Setting[], ...names: readonly string[]): string[] {
  return settings.filter(([name, value]) => names.includes(name) && value !== "").map(([, value]) => value);
}

/** The lines to append. They start with a newline and `[all]`, since the file may end in any line and any section. */
export function fallbackBlock(lines: readonly string[]): string {
  const comment = "# fleet-updater removes these lines when a system upgrade succeeds.";
  return ["", comment, "[all]", ...lines, `os_prefix=${FALLBACK_FOLDER}/`, ""].join("\n");
}

export function findBlock(text: string): string | undefined {
  return BLOCK.exec(text)?.[0];
}

/** FAT has no atomic rename, so no other byte moves: the block is cut off, or blanked out if other lines follow it. */
export function blockRemoval(text: string): Edit | undefined {
  const match = BLOCK.exec(text);
  if (match === null) return undefined;
  const { 0: block, index: offset } = match;
  if (text.slice(offset + block.length).trim() === "") return { offset };
  // The lines that follow may depend on `[all]`.
  return { offset, text: block.replaceAll(/^[^[\r\n].*/gm, (line) => "#".repeat(line.length)) };
}
