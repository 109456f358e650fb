/** The pages of a regional help desk in the browser. `tests/integration/dashboard/` walks every page without one. */
import { assertEquals } from "@std/assert";
import { FOREIGN, OWN, startRuledFleet } from "../../integration/dashboard/ruled_fleet.ts";
import { assertAccessible, browserTest, sees } from "./browser.ts";

browserTest("a regional help desk's pages", async (page, t) => {
  await using fleet = await startRuledFleet();
  await using dashboard = await fleet.serve({ requireAccessRules: true });
  const { "sec-fetch-site": _, ...fromProxy } = await fleet.allow("person", { name: "north-desk" });
  await page.setExtraHTTPHeaders(fromProxy);
  await page.setViewportSize({ width: 320, height: 700 });
  const click = (name: string) =>
    page.getByRole("link", { name }).or(page.getByRole("button", { name })).first().click();

  async function assertFitsPhone(): Promise<void> {
    assertEquals(await page.evaluate("document.documentElement.scrollWidth"), 320, page.url());
    await assertAccessible(page);
  }

  await t.step("list the region's devices, and find those with problems", async () => {
    await page.goto(dashboard.url);
    await sees(page, "main", "4 devices", OWN);
    assertEquals(await page.getByText(FOREIGN).count(), 0);
    assertEquals(await page.locator("header nav a").allInnerTexts(), ["Devices"]);
    await assertFitsPhone();
    await page.getByLabel("Problems").selectOption("some");
    await click("Filter");
    await sees(page, "main", "2 matching devices");
    await click("till-2");
    await sees(page, "#problems", "Container web/app is failing: ImageUnavailable");
    await assertFitsPhone();
  });

  await t.step("lead from the busy container to its log and its restart, and ask the device only then", async () => {
    await page.goto(`${dashboard.url}/devices/${OWN}`);
    await click("CPU and memory");
    await sees(page, "#containers tr:has-text('web/app')", "97.0%");
    assertEquals(await page.locator("[data-poll-ms]").count(), 0);
    await assertFitsPhone();
    await click("Logs of web/app");
    await sees(page, ".log", "sale 1");
    for (const name of [`host-${OWN}`, "Restart web/app", "Yes, restart", "Continue"]) await click(name);
    await sees(page, "#requested-restarts tr:has-text('Restarted')", "north-desk");
    assertEquals(fleet.devices.asked.map((subject) => subject.split(".").at(-1)), ["usage", "logs", "restart"]);
  });

  await t.step("vanish from an open tab once the rule is revoked", async () => {
    await fleet.allow("person", { name: "north-desk", state: "revoked" });
    await sees(page, "main", "The access rule north-desk is revoked");
    assertEquals(await page.getByText(OWN).count(), 0);
  });
});
