/**
 * Steps through the pages of an action. It uses no locators, because Playwright loads a large script into each new page
 * for them, and a test of all buttons opens hundreds of pages.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import type { Page } from "playwright-core";
import { waitUntil } from "../../../testing/wait_until.ts";

/** How often a waiting test looks at the page, in ms. */
const LOOK_MS = 200;

interface Dialog {
  readonly text: string;
  readonly command: string;
  /** Empty unless the page asks for a confirmation. */
  readonly previewId: string;
  /** How many elements a user's text has smuggled into the page. */
  readonly injected: number;
}

/** Waits until a script finds something on the page. The script fails while the page reloads itself. */
function find<T>(page: Page, what: string, script: string) {
  const look = () => page.evaluate<T | undefined>(script).catch(() => undefined);
  return waitUntil(`${what} on ${page.url()}`, look, undefined, LOOK_MS);
}

/** Presses the first button that starts with `text`, by keyboard, and waits for the page that it leads to. */
export async function pressButton(page: Page, text: string): Promise<void> {
  const script = `[...document.querySelectorAll(".button")]
    .filter((button) => button.textContent.startsWith(${JSON.stringify(text)})).slice(0, 1)
    .some((button) => (button.focus(), document.activeElement === button))`;
  await find<boolean>(page, `the button ${text}`, script);
  await Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")]);
}

/** Waits for a dialog whose command no longer runs, and asserts that it has these texts. */
export async function readDialog(page: Page, ...texts: string[]): Promise<Dialog> {
  const script = `document.readyState === "complete" && !document.body.dataset.pollMs && ({
    text: document.querySelector("main").textContent,
    command: document.querySelector(".dialog code")?.textContent ?? "",
    previewId: document.querySelector("[name=confirmed]")?.value ?? "",
    injected: document.querySelectorAll(".injected").length,
  })`;
  const dialog = await find<Dialog>(page, "a dialog", script);
  for (const text of texts) assertStringIncludes(dialog.text.replaceAll(/\s+/g, " "), text);
  assertEquals(dialog.injected, 0);
  return dialog;
}
