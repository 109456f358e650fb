/**
 * A test for each page of the manual that asks for one. A page mostly waits for its rollouts, so the pages are dealt out
 * to several test files, which `./dev test` runs side by side. The pages of one file share a demo where they can.
 *
 * @module
 */
import { assert } from "@std/assert";
import { globSync } from "node:fs";
import { join } from "node:path";
import { REPOSITORY_ROOT } from "../../../../build/bundle.ts";
import { followPage } from "../follow_page.ts";
import { demoFlagsOf } from "../page_examples.ts";
import { SharedDemo } from "./shared_demo.ts";

/** There is a test file in this folder for each part. */
const PARTS = [1, 2, 3] as const;

/** The demo on which the last page has passed. */
let usedDemo: SharedDemo | undefined;

/** Declares the tests of one part of the pages. */
export function testMarkedPages(part: (typeof PARTS)[number]): void {
  const pages = [...globSync("docs/**/*.md", { cwd: REPOSITORY_ROOT }).sort(), "README.md"]
    .map((path) => ({ path, text: Deno.readTextFileSync(join(REPOSITORY_ROOT, path)) }))
    .filter(({ text }) => /^<!-- tested:/m.test(text));
  Deno.test.afterAll(stopDemo);
  for (const { path, text } of pages.filter((_, index) => PARTS[index % PARTS.length] === part)) {
    Deno.test({
      name: `the examples of ${path} print what the page shows`,
      // The demo's process and its pipes outlive each test.
      sanitizeOps: false,
      sanitizeResources: false,
      fn: () => testPage(path, text),
    });
  }
}

async function testPage(path: string, text: string): Promise<void> {
  const flags = demoFlagsOf(text);
  assert(flags !== null, "the page's marker is misspelled");
  try {
    const demo = await demoWith(flags);
    await followPage(text, demo.type);
    demo.pages.push(path);
  } catch (cause) {
    const earlier = usedDemo?.pages ?? [];
    await stopDemo();
    if (earlier.length === 0) throw cause;
    throw new Error(`The demo had run ${earlier.join(", ")} before; --filter ${path} runs the page alone`, { cause });
  }
}

async function demoWith(flags: readonly string[]): Promise<SharedDemo> {
  if (usedDemo !== undefined && await usedDemo.canServe(flags)) {
    await usedDemo.reset();
    return usedDemo;
  }
  await stopDemo();
  usedDemo = await SharedDemo.start(flags);
  return usedDemo;
}

async function stopDemo(): Promise<void> {
  const demo = usedDemo;
  usedDemo = undefined;
  await demo?.[Symbol.asyncDispose]();
}
