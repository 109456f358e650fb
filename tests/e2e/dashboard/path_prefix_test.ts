/** The team's dashboard behind a real nginx, configured by the manual's words. */
import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { release } from "../../../testing/samples/operator_samples.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { browserTest, sees } from "./browser.ts";
import { storeBadNight, teamDashboard } from "./built_dashboards.ts";
import { startProxy } from "./login_proxy.ts";

const NAME = "a team's dashboard works under a path prefix behind nginx";
const nginx = findServer("nginx");

if (nginx === null) Deno.test.ignore(`${NAME} (skipped: no nginx here, see ./dev setup)`, () => {});
else {
  browserTest(NAME, async (page) => {
    await using plane = await startControlPlane();
    const store = new EmbeddedStore(await (await storeBadNight(plane, 360)).bucket(BUCKETS.resources));
    await using dashboard = await teamDashboard(plane, { behindProxy: true });
    await using server = await startProxy(nginx, plane.dir, dashboard.url);
    const root = `http://127.0.0.1:${server.proxy.port}/fleet/`;
    assertEquals((await page.request.get(root)).status(), 401);
    await page.setExtraHTTPHeaders({ authorization: `Basic ${btoa("desk:secret")}` });
    const answers = new Map<string, number>();
    page.on("response", (response) => answers.set(response.url(), response.status()));

    await page.goto(root.slice(0, -1));
    await sees(page, "h1", "need you now");
    assertEquals(page.url(), root);
    for (const asset of ["style.css", "live.js", "icon.svg"]) assertEquals(answers.get(root + asset), 200, asset);

    const addresses = "[...document.querySelectorAll('[href], [src], form')].map((e) => e.href ?? e.src ?? e.action)";
    for (
      const path of ["", "devices/", "devices/till-00001", "releases/edge-agent?phase=targets", "runs", "no/such/"]
    ) {
      await page.goto(root + path);
      await sees(page, "h1", /\w/);
      const found = await page.evaluate<string[]>(addresses);
      assertEquals(found.filter((address) => !address.startsWith(root)), [], path);
      assert(found.includes(`${root}style.css`) && found.includes(`${root}devices`), path);
    }

    await page.getByRole("link", { name: "Devices", exact: true }).click();
    await page.getByRole("link", { name: "Next", exact: true }).click();
    await sees(page, "main", "101–200 of 360");
    await page.getByRole("searchbox").fill("till-00325");
    await page.keyboard.press("Enter");
    await sees(page, "main", "1 of 360 devices");

    // A link that arrives with a live update leads under the prefix too, and a viewer sees no signature.
    await page.goto(`${root}releases`);
    const { spec } = release({ name: "signed" });
    const artifacts = spec.artifacts.map((artifact) => ({ ...artifact, url: "https://files.example/a?sig=5ec2e7" }));
    await store.create("AgentRelease", { name: "signed", labels: {}, spec: { ...spec, artifacts } });
    await page.getByRole("link", { name: "signed", exact: true }).first().click();
    await sees(page, "#artifacts", "https://files.example/a?[redacted]");
    assertEquals(page.url(), `${root}releases/signed`);
    assert(!(await page.content()).includes("5ec2e7"));
  });
}
