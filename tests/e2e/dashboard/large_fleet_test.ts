import { assert, assertEquals, assertMatch } from "@std/assert";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { browserTest, sees } from "./browser.ts";
import { storeBadNight, teamDashboard } from "./built_dashboards.ts";

browserTest("the dashboard answers while it reads 100,000 devices, and its pages stay small", async (page) => {
  await using plane = await startControlPlane({ fleetSize: 100_000 });
  await storeBadNight(plane, 100_000);
  await using dashboard = await teamDashboard(plane);
  const front = async () => await (await fetch(dashboard.url)).text();
  const partial = await waitUntil(
    "a part of the fleet",
    async () => /Still reading the fleet: [1-9].*/s.exec(await front()),
    60_000,
    100,
  );
  assertMatch(partial[0], /Checking the fleet.*edge-agent/s);
  page.setDefaultTimeout(240_000);
  await page.goto(dashboard.url);
  await sees(page, "main", "of 100,000 devices online", "2,778 of 2,778 devices fell silent");
  assert((await front()).length < 50_000);
  await page.goto(`${dashboard.url}/releases/edge-agent?phase=targets&page=999`);
  await page.getByRole("link", { name: "Next", exact: true }).click();
  await sees(page, "#devices", "99,901–100,000 of 100,000", "station-35", "till-99971");
  assertEquals(await page.locator("#devices tbody tr").count(), 100);
  await page.goto(`${dashboard.url}/devices?q=till-5432`);
  await sees(page, "main", "10 of 100,000 devices");
});
