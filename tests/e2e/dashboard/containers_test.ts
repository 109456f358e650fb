/** Logs and restarts in the browser, with the agent's own services. The lab's `browser-alone` has a real container. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { LogService } from "../../../agent/logs/log_service.ts";
import { serveRestarts } from "../../../agent/workloads/loop/restart_service.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { RestartAnswer, RestartTarget } from "../../../contracts/history/restart.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { assertAccessible, browserTest, sees } from "./browser.ts";
import { MARKUP, personalDashboard, storeBadNight, teamDashboard } from "./built_dashboards.ts";

const INFO = JSON.parse(await Deno.readTextFile(new URL("../../golden/wire/device_info.json", import.meta.url)));
const ID = "till-00002";
const OWN_FORM = { "sec-fetch-site": "same-origin" };

const linesOf = (...texts: string[]) => texts.map((text) => ({ atUs: 1_000 * Date.now(), text }));

function logService(): LogService {
  const lines = linesOf(
    ...Array.from({ length: 150 }, (_, index) => `sale ${index}`),
    `</pre>${MARKUP} <a href="/actions/delete-device/${ID}">`,
    "\tat \u001b[31mprinter\u001b[0m\u202e https://user:secret@printer.example/",
    "fleetctl: the last line",
  );
  const read = async () => ({ lines, cursorUs: 0, isCut: false });
  const owner = {
    deviceId: ID,
    deploymentId: "1",
    deployment: "timetable",
    container: "app",
    generation: 1,
    specs: {},
  };
  return new LogService({
    deviceId: ID,
    agent: { lines: linesOf("agent ready") },
    host: async ({ log, previous }) => ({
      lines: linesOf(`${log} of ${previous ? "last" : "this"} boot`),
      cursor: "c",
    }),
    containers: {
      output: { open: async () => ({ id: "1", owner, hasRun: true, exitCode: 0, read }) },
      lastWords: { read: async () => ({ origin: "generation 1", lines: linesOf("out of paper") }) },
    },
    clock: systemClock,
    log: silentLogger,
  });
}

browserTest("a device's page", async (page, t) => {
  await using plane = await startControlPlane({ deviceIds: [ID] });
  const infos = await (await storeBadNight(plane, 60)).bucket(BUCKETS.deviceInfo);
  const report = (features: object) => infos.put(ID, bytesOf({ ...INFO, deviceId: ID, ...features }));
  await using dashboard = await personalDashboard(plane);
  const open = (path: string) => page.goto(new URL(path, dashboard.url).href);
  const click = (name: string) =>
    page.getByRole("link", { name }).or(page.getByRole("button", { name })).first().click();
  await page.goto(dashboard.url);

  async function assertBothRefused(why: string): Promise<void> {
    for (const buttons of [["Logs of timetable/app"], ["Restart timetable/app", "Yes, restart"]]) {
      await page.goto(new URL(`/devices/${ID}`, page.url()).href);
      for (const name of buttons) await click(name);
      await sees(page, "main", why);
    }
  }

  await t.step("says that an agent is too old, and that a device is offline", async () => {
    await report({ logs: undefined, restart: undefined });
    await assertBothRefused("too old");
    await report({ logs: true, hostLogs: true, restart: true });
    await assertBothRefused("it is offline");
    for (const name of ["nobody", "--help"]) assertEquals((await open(`/devices/${name}/logs`))?.status(), 404);
  });

  const bus = await plane.connectDevice(ID);
  const restarted: (string | undefined)[] = [];
  let mayAnswer = Promise.resolve();
  async function restart({ container }: RestartTarget): Promise<RestartAnswer> {
    restarted.push(container);
    await mayAnswer;
    return { schema: 1, restarted: ["app"], waiting: [] };
  }
  const ending = new AbortController();
  const serving = Promise.all([
    logService().serve(bus, ending.signal),
    serveRestarts({ deviceId: ID, bus, workloads: { restart }, clock: systemClock, log: silentLogger }, ending.signal),
  ]);
  await using _ = { [Symbol.asyncDispose]: async () => void await (ending.abort(), serving) };
  await bus.flush(30_000);

  await t.step("shows a container's newest lines as text, on a phone, and does not ask again by itself", async () => {
    await page.setViewportSize({ width: 320, height: 700 });
    await open(`/devices/${ID}`);
    await sees(page, "#containers", "Restart…");
    await assertAccessible(page);
    await click("Logs of timetable/app");
    await sees(page, ".log", `</pre>${MARKUP} <a href="/actions/`, "fleetctl: the last line");
    assertStringIncludes(await page.innerText(".log"), "\tat printer\\u202e https://[redacted]@printer.example/");
    assertEquals(await page.locator(".log pre *, #logs .banner, [data-poll-ms]").count(), 0);
    assertEquals(await page.evaluate("document.documentElement.scrollWidth"), 320);
    const bottom = (selector: string) => `document.querySelector('${selector}').getBoundingClientRect().bottom`;
    assert(await page.evaluate(`${bottom(".log pre")} <= ${bottom(".log")} + 1`), "the newest line is out of sight");
    await assertAccessible(page);
  });

  await t.step("limits the lines, and reads no typed word as an option", async () => {
    await page.getByLabel("Last lines").fill("1");
    await click("Read again");
    await sees(page, ".log", /^\S+ fleetctl: the last line\s*$/);
    await page.getByLabel("Since").fill("2d");
    await page.getByLabel("Until").fill("1d");
    await click("Read again");
    await sees(page, "#logs", "No lines.", "--since=2d --until=1d --tail=1");
    await page.getByLabel("Last lines").fill("--follow");
    await click("Read again");
    await sees(page, "#logs .banner", "Expected a number");
    assertEquals((await open(`/devices/${ID}/logs?container=--follow`))?.status(), 422);
  });

  await t.step("shows the previous container, the agent and the host", async () => {
    await click("timetable/app");
    await page.getByLabel("Previous container").check();
    await click("Read again");
    await sees(page, ".log", "out of paper");
    await sees(page, "#logs .banner", "the last lines of generation 1");
    await click("agent");
    await sees(page, ".log", "agent ready");
    await click("host: kernel");
    await sees(page, ".log", "kernel of this boot");
    await page.getByLabel("Previous boot").check();
    await click("Read again");
    await sees(page, ".log", "kernel of last boot");
  });

  await t.step("restarts only after a confirmation from its own page, and records the author", async () => {
    await open(`/devices/${ID}`);
    await click("Restart timetable/app");
    await sees(page, ".dialog", `fleetctl restart ${ID} timetable/app`);
    const form = { operand: "timetable/app", confirmed: await page.locator("[name=confirmed]").inputValue() };
    await page.request.get(page.url(), { params: form });
    assertEquals((await page.request.post(page.url(), { form })).status(), 403);
    for (const url of [page.url(), new URL(`/devices/${ID}/logs`, page.url()).href]) {
      const stranger = await fetch(url);
      await stranger.body?.cancel();
      assertEquals(stranger.status, 401);
    }
    assertEquals(restarted, []);
    await click("Yes, restart");
    await sees(page, ".dialog", `timetable/app restarted on ${ID}`);
    await click("Continue");
    await sees(page, "#requested-restarts tr:has-text('Restarted')", `${MARKUP} (login admin@admins)`);
    assertEquals(restarted, ["app"]);
  });

  await t.step("restarts once on a double click, and takes other forms meanwhile", async () => {
    const { promise, resolve } = Promise.withResolvers<void>();
    mayAnswer = promise;
    await click("Restart timetable/app");
    const form = { operand: "timetable/app", confirmed: await page.locator("[name=confirmed]").inputValue() };
    const clicks = [1, 2].map(() => page.request.post(page.url(), { form, headers: OWN_FORM }));
    await waitUntil("the device to get the request", () => restarted.length === 2);
    await open(`/actions/device-meter/${ID}`);
    await click("Yes, meter");
    await sees(page, "h1", "Done");
    resolve();
    assertEquals((await Promise.all(clicks)).map((answer) => answer.status()), [200, 200]);
    assertEquals(restarted.length, 2);
  });

  await t.step("refuses both to a read-only login", async () => {
    await using viewer = await personalDashboard(plane, "dashboard");
    await page.goto(viewer.url);
    await assertBothRefused("is a read-only login");
  });

  await t.step("has neither on a team's dashboard", async () => {
    await using team = await teamDashboard(plane);
    await page.goto(`${team.url}/devices/${ID}`);
    await sees(page, "#containers", "timetable/app");
    assertEquals(await page.locator("main form, [href*='/logs']").count(), 0);
    const restart = { form: { operand: "timetable/app" }, headers: OWN_FORM };
    assertEquals((await page.request.post(`${team.url}/actions/restart/${ID}`, restart)).status(), 404);
    assertEquals((await page.goto(`${team.url}/devices/${ID}/logs`))?.status(), 404);
    assertEquals(restarted.length, 2);
  });
});
