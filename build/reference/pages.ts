/**
 * Fills in the generated blocks of the manual from the descriptions in the code: `./dev docs`.
 *
 * A block is what stands between the lines `<!-- generated: NAME -->` and `<!-- end -->`. People write the rest of a page.
 *
 * @module
 */
import { readdirSync } from "node:fs";
import { commandBlocks } from "./commands.ts";
import { containerBlocks } from "./containers.ts";
import { metricBlocks } from "./metrics.ts";
import { problemBlocks } from "./problems.ts";
import { resourceBlocks } from "./resources.ts";
import { settingBlocks } from "./settings.ts";
import { wireBlocks } from "./wire.ts";

export const DOCS_FOLDER = new URL("../../docs/", import.meta.url);

const BLOCK_REGEXP = /^(<!-- generated: (.+) -->\n)[^]*?^(<!-- end -->)$/gm;

/**
 * What each page with such blocks should hold, by its path in {@link DOCS_FOLDER}.
 *
 * @throws {Error} unless every block is on exactly one page
 */
export function generatedPages(): Map<string, string> {
  const subjects = [
    commandBlocks,
    containerBlocks,
    metricBlocks,
    problemBlocks,
    resourceBlocks,
    settingBlocks,
    wireBlocks,
  ];
  const unplaced = new Map(subjects.flatMap((blocks) => Object.entries(blocks())));
  const fill = (_: string, start: string, name: string, end: string) => {
    const block = unplaced.get(name);
    if (block === undefined) throw new Error(`Cannot generate the block "${name}": it is unknown, or on two pages`);
    unplaced.delete(name);
    return `${start}${block}\n${end}`;
  };
  const pages = new Map<string, string>();
  for (const path of readdirSync(DOCS_FOLDER, { recursive: true, encoding: "utf8" })) {
    if (!path.endsWith(".md")) continue;
    const page = Deno.readTextFileSync(new URL(path, DOCS_FOLDER));
    if (page.includes("<!-- generated: ")) pages.set(path, page.replaceAll(BLOCK_REGEXP, fill));
  }
  if (unplaced.size > 0) throw new Error(`No page has a place for these blocks: ${[...unplaced.keys()].join(", ")}`);
  return pages;
}

if (import.meta.main) {
  for (const [path, page] of generatedPages()) Deno.writeTextFileSync(new URL(path, DOCS_FOLDER), page);
}
