import { assertEquals } from "@std/assert";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { MANUAL } from "../../build/release_folder.ts";
import { sourcePaths } from "../../build/source_tree.ts";

const paths = await sourcePaths(REPOSITORY_ROOT);
const read = (path: string) => Deno.readTextFileSync(join(REPOSITORY_ROOT, path));

/** Whether a file exists and, for `page.md#anchor`, has that heading. */
function resolves(target: string): boolean {
  const [path = "", anchor] = target.split("#");
  if (!existsSync(join(REPOSITORY_ROOT, path))) return false;
  if (anchor === undefined) return true;
  return read(path).matchAll(/^#+ (.*)$/gm).some(([, heading = ""]) =>
    heading.toLowerCase().replaceAll(/[^\w -]/g, "").replaceAll(" ", "-") === anchor
  );
}

const links = paths.filter((path) => path.endsWith(".md")).flatMap((page) =>
  (read(page).match(/(?<=\]\()[\w./#-]+(?=\))/g) ?? [])
    .map((link) => ({ page, target: link.startsWith("#") ? page + link : join(dirname(page), link) }))
);

Deno.test("every link in the docs leads to a file and a heading that exist", () => {
  assertEquals(links.filter(({ target }) => !resolves(target)), []);
});

Deno.test("the manual that a release carries links to nothing outside it", () => {
  const isCarried = (target: string) => MANUAL.some((path) => `${target.split("#")[0]}/`.startsWith(`${path}/`));
  assertEquals(links.filter(({ page, target }) => isCarried(page) && !isCarried(target)), []);
});

const PATH_REGEXP =
  /(?<![\w/.-]|\]\()(?:agent|contracts|docs|fleet|fleetctl|lib|operator|tests|updater)\/(?:[\w/-]+\.(?:ts|md|txt)\b(?:#[\w-]+)?|[\w/]+\/(?=`))/g;

Deno.test("every path that docs, messages and comments mention exists", () => {
  const texts = paths.filter((path) => /\.(?:md|ts|sh|service)$/.test(path) && !/^tests\/|_test\.ts$/.test(path));
  const broken = texts.flatMap((path) =>
    (read(path).match(PATH_REGEXP) ?? []).filter((target) => !resolves(target)).map((target) => `${path}: ${target}`)
  );
  assertEquals(broken, []);
});
