import { assert, assertEquals, assertMatch, assertNotMatch, assertRejects } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { resourceKey } from "../../../fleet/stores/resource_document.ts";
import { loadDashboardConfig } from "../../../operator/dashboard.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { assertAccessible, browserTest, sees } from "./browser.ts";
import { MARKUP, storeBadNight, teamDashboard } from "./built_dashboards.ts";

/** What each page must show. */
const PAGES: Readonly<Record<string, readonly (string | RegExp)[]>> = {
  "/": [
    "2 things need you now",
    "Version 2.4.0 is held",
    "at this pace",
    "canaries passed",
    "deadline",
    "weekly-52",
    "The agent is not ready on 4 devices",
    `connection refused${MARKUP}`,
    `12 MiB free${MARKUP}`,
  ],
  "/releases": ["edge-agent"],
  "/releases/edge-agent?phase=rolled-back": ["ExitedBeforeReady on", `permission denied${MARKUP}`, "Wave 1 of aarch64"],
  "/deployments": [`Requests${MARKUP}`, /IMAGES\s*GROUPS/],
  "/deployments/timetable": ["ImageUnavailable on 3 devices", MARKUP],
  "/runs": ["60 system upgrades ended", "Started by hand", /next: .+, .+, /, "1–50 of 60"],
  "/runs/os-north": ["DiskFull on 4 devices", MARKUP],
  "/runs/weekly-51": ["Only the history", `apt is busy${MARKUP}`],
  "/schedules/weekly": ["Next ticks", "weekly-52"],
  "/devices?q=site%3Dold-harbour": ["10 of 360 devices", "Stale"],
  "/devices?finding=AgentsNotReady": ["4 of 360 devices", "waiting at step podman"],
  "/devices?containers=failed": ["3 of 360 devices", "timetable: ImageUnavailable"],
  "/devices?unpatched=30": ["69 of 360 devices", "44d"],
  "/devices?unpatched=ever": ["21 of 360 devices", "never"],
  "/devices?by=site": ["36 sites"],
  "/devices/till-00001": ["To 2.4.0, from release edge-agent", `Debian${MARKUP}`, "timetable: ImageUnavailable"],
  [`/devices?q=${encodeURIComponent(MARKUP)}&page=-1`]: ["No device matches"],
  [`/releases/${encodeURIComponent(`${MARKUP}\u202e`)}`]: [`There is no release named ${MARKUP}\\u202e`],
};

browserTest("a team's dashboard", async (page, t) => {
  await using plane = await startControlPlane();
  await using dashboard = await teamDashboard(plane, { name: MARKUP });
  const open = (path: string) => page.goto(dashboard.url + path);
  // It starts before the buckets exist, and the page recovers by itself.
  assertEquals((await open("/"))?.status(), 503);
  const resources = await (await storeBadNight(plane, 360, MARKUP)).bucket(BUCKETS.resources);
  await sees(page, "h1", "2 things need you now");

  await t.step("shows each page on a phone, with markup as text and no buttons", async () => {
    await page.setViewportSize({ width: 320, height: 700 });
    for (const [path, texts] of Object.entries(PAGES)) {
      await open(path);
      await sees(page, "main", ...texts);
      await page.evaluate("document.querySelectorAll('details').forEach((one) => one.open = true)");
      const found =
        "[document.querySelectorAll('.injected, [href*=\"/actions/\"]').length, document.documentElement.scrollWidth]";
      assertEquals(await page.evaluate(found), [0, 320], path);
      assertNotMatch(await page.innerText("main"), /\dT\d\d:\d\d:\d\d/, path);
    }
    await page.setViewportSize({ width: 1_100, height: 800 });
    await open("/runs");
    await sees(page, ".year", "✓");
    const rows = "new Set([...document.querySelector('.year').children].map((month) => month.offsetTop)).size";
    assertEquals(await page.evaluate(rows), 1, "the year's strip wraps");
    await page.setViewportSize({ width: 1_280, height: 800 });
    assertEquals((await page.request.post(`${dashboard.url}/actions/release-pause/edge-agent`)).status(), 404);
  });

  await t.step("shows problems before charts, and one line for a rollout that is held", async () => {
    await open("/");
    await sees(page, "figure:has(.plot)", "os-north");
    const order = "[...document.querySelectorAll('.columns > :first-child > *')].map(({id}) => id)";
    assertEquals(await page.evaluate(order), ["urgent", "can-wait-until-morning", "under-way"]);
    await sees(page, "figure:not(:has(.plot))", /edge-agent\s+Held/);
    const cause = page.getByText("429 Too Many Requests");
    assert(await cause.isHidden());
    await page.locator("summary", { hasText: "timetable" }).press("Enter");
    assert(await cause.isVisible());
  });

  await t.step("shows an error once, with the devices that have it, and keeps open what was opened", async () => {
    await open("/deployments/timetable");
    await sees(page, "#devices", "till-00041", "as above");
    assertEquals((await page.innerText("main")).match(/Too Many Requests/g)?.length, 1);
    await page.locator("#details summary").click();
    // The first request for changes has no ETag, and so always patches the page.
    for (let count = 0; count < 2; count++) await page.waitForResponse(page.url());
    assert(await page.locator("#details dl").isVisible());
  });

  await t.step("finds a device whose change has failed with the filter for containers", async () => {
    await open("/devices?containers=failed");
    await sees(page, "#devices", "till-00041");
  });

  await t.step("passes axe's accessibility rules, light and dark", async () => {
    for (const path of ["/runs?page=2", "/runs/os-north?phase=failed", "/devices?q=till-00001", "/"]) {
      await open(path);
      await assertAccessible(page);
    }
    await page.emulateMedia({ colorScheme: "dark" });
    await assertAccessible(page);
  });

  await t.step("has a list of the same length behind each count", async () => {
    for (const path of ["/", "/releases/edge-agent", "/runs/os-north", "/deployments/timetable"]) {
      await open(path);
      await sees(page, ".shares, .counts", /\d/);
      const links = await page.evaluate<string[][]>(
        "[...document.querySelectorAll('.shares a, .counts a, .reasons b a')].map((a) => [a.href, a.textContent])",
      );
      for (const [href = "", text = ""] of links) {
        const list = await (await page.request.get(href)).text();
        const length = /–100 of (\d+)/.exec(list)?.[1] ?? list.split('<tr data-key="/devices/').length - 1;
        assertEquals(String(length), /\d+/.exec(text)?.[0], href);
      }
    }
  });

  await t.step("copies a command by keyboard, and keeps the focus while the page changes", async () => {
    await open("/");
    for (const key of ["Tab", "Enter", "Tab", "Tab", "Tab", "Enter"]) await page.keyboard.press(key);
    await sees(page, "#spoken", "Copied");
    assertEquals(await page.evaluate("navigator.clipboard.readText()"), "fleetctl release undo edge-agent");
    // No operator runs here, so this run stays unhandled.
    const earlier = new EmbeddedStore(resources, { nowMs: () => Date.now() - 900_000 });
    await earlier.create("TaskRun", { name: "unhandled", labels: {}, spec: runSpec() });
    await sees(page, "#urgent", "fleet-operator is not running");
    await sees(page, "#spoken", "3 things need you now");
    assertMatch(await page.locator(":focus").getAttribute("aria-label") ?? "", /release undo/);
  });

  await t.step("keeps what is being typed, and warns of an absent operator and unreadable devices", async () => {
    await open("/devices?q=till-0035");
    await page.getByRole("searchbox").fill("site=station-1 2.3.1");
    await new EmbeddedStore(resources).delete("Device", "till-00350");
    await resources.put(resourceKey("Device", "till-00351"), new Uint8Array([1]));
    await sees(page, "main", "8 of 358 devices", "1 unreadable device", "fleet-operator is not running");
    await page.keyboard.press("Enter");
    await sees(page, "#devices", "till-00325");
  });

  await t.step("says that it is stale while NATS is frozen, and when the dashboard is gone", async () => {
    await open("/");
    await plane.server.pause();
    try {
      await sees(page, "#outage", "lost contact with the fleet at");
      assertEquals((await open("/deployments/timetable"))?.status(), 200);
    } finally {
      await plane.server.resume();
    }
    await plane.server.restart();
    await sees(page, "header", "Live at");
    assertEquals(await dashboard.child.stop(), 0);
    await sees(page, "#offline", "Out of date since");
    assert(await page.getByText("Live at").isHidden());
  });

  await t.step("listens beyond loopback only behind a proxy", async () => {
    const file = `${plane.dir}/exposed.json`;
    await Deno.writeTextFile(file, JSON.stringify({ nats: { servers: [plane.url] }, host: "0.0.0.0" }));
    await assertRejects(() => loadDashboardConfig(file), Error, "unless behindProxy is true");
    for (const behindProxy of [false, true]) {
      await using other = await teamDashboard(plane, { behindProxy });
      const response = await page.request.get(`${other.url}/style.css`, { headers: { host: "fleet.example" } });
      assertEquals(response.status(), behindProxy ? 200 : 421);
    }
  });
});
