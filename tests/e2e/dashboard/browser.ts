/**
 * Drives the Chromium that is installed on this machine.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import axe from "axe-core";
import { type Browser, chromium, type Page } from "playwright-core";
import { findProgram } from "../../../testing/find_program.ts";

const CHROMIUM = Deno.env.get("HARMONY_CHROMIUM") ||
  ["chromium", "chromium-browser", "google-chrome"].map((name) => findProgram(name)).find(Boolean);
const NO_BROWSER = "no chromium in PATH or HARMONY_CHROMIUM";

/** Chromium reads only the last such list, so this repeats what matters of Playwright's. */
const UNUSED_FEATURES = [
  ...["AvoidUnnecessaryBeforeUnloadCheckSync", "DestroyProfileOnBrowserClose", "HttpsUpgrades", "PaintHolding"],
  ...["AimEnabled", "DialMediaRouteProvider", "GlobalMediaControls", "LensOverlay", "MediaRouter", "Translate"],
  ...["NetworkTimeServiceQuerying", "OptimizationHints"],
  // The browser's own controls are web pages, which cost more than ours.
  ...["InitialWebUI", "PreloadTopChromeWebUI", "WebUIReloadButton"],
  ...["WebUIOmniboxAimPopup", "WebUIOmniboxFullPopup", "WebUIOmniboxPopup"],
  // Without these, one renderer and one frame serve all pages of a test.
  ...["ProactivelySwapBrowsingInstance", "RenderDocument", "SpareRendererForSitePerProcess"],
];

export function launchBrowser(): Promise<Browser> {
  if (!CHROMIUM) throw new Error(`Cannot start a browser: ${NO_BROWSER}`);
  const loopbackOnly = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  const args = ["--disable-gpu", "--disable-quic", `--disable-features=${UNUSED_FEATURES.join()}`, ...loopbackOnly];
  return chromium.launch({ executablePath: CHROMIUM, args });
}

/** A headless browser still paints its toolbar and tabs, unless its window is minimized. The page stays visible. */
async function minimizeWindow(page: Page): Promise<void> {
  const session = await page.context().newCDPSession(page);
  const { windowId } = await session.send("Browser.getWindowForTarget");
  await session.send("Browser.setWindowBounds", { windowId, bounds: { windowState: "minimized" } });
  await session.detach();
}

/** Also fails on an error in the page's script, or a breach of its content security policy. */
export function browserTest(name: string, fn: (page: Page, t: Deno.TestContext) => Promise<void>): void {
  Deno.test({
    name: CHROMIUM ? name : `${name} (skipped: ${NO_BROWSER})`,
    ignore: !CHROMIUM,
    // Playwright's timers and pipes outlive its browser.
    sanitizeOps: false,
    sanitizeResources: false,
    async fn(t) {
      await using browser = await launchBrowser();
      const page = await browser.newPage({ permissions: ["clipboard-read", "clipboard-write"] });
      await minimizeWindow(page);
      page.setDefaultTimeout(60_000);
      const errors: string[] = [];
      page.on("pageerror", ({ message }) => errors.push(message));
      page.on("console", (line) => line.text().includes("Content Security Policy") && errors.push(line.text()));
      await fn(page, t);
      if (errors.length > 0) throw new Error(errors.join("\n"));
    },
  });
}

/** Waits, without reloading, until an element has each of these texts. */
export async function sees(page: Page, selector: string, ...texts: (string | RegExp)[]): Promise<void> {
  for (const hasText of texts) {
    await page.locator(selector, { hasText }).first().waitFor({ state: "attached" }).catch(async () => {
      throw new Error(
        `No "${hasText}" in ${selector} of ${page.url()}:\n${(await page.innerText("body")).slice(0, 2_000)}`,
      );
    });
  }
}

export async function assertAccessible(page: Page): Promise<void> {
  await page.evaluate(`if (!globalThis.axe) {${axe.source}}`);
  const summary = "violations.map(({id, nodes}) => `${id}: ${nodes[0].html}`)";
  assertEquals(
    await page.evaluate(`axe.run({resultTypes: ["violations"], preload: false}).then(({violations}) => ${summary})`),
    [],
    page.url(),
  );
}
