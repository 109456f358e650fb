/** Logs and restarts in the browser, with the agent's own services. The lab's `browser-alone` has a real container. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { Buffer } from "node:buffer";
import type { Page } from "playwright-core";
import { LogService } from "../../../agent/logs/log_service.ts";
import { serveRestarts } from "../../../agent/workloads/loop/restart_service.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { RestartAnswer, RestartTarget } from "../../../contracts/history/restart.ts";
import { usageSubject } from "../../../contracts/subjects.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { silentLogger } from "../../../lib/log.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { findServer } from "../../../testing/servers/artifacts/find_server.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { assertAccessible, browserTest, sees } from "./browser.ts";
import { MARKUP, personalDashboard, storeBadNight, teamDashboard } from "./built_dashboards.ts";
import { startProxy } from "./login_proxy.ts";

const INFO = JSON.parse(await Deno.readTextFile(new URL("../../golden/wire/device_info.json", import.meta.url)));
const ID = "till-00002";
const OWN_FORM = { "sec-fetch-site": "same-origin" };
const BUTTONS = "main form, [href*='/logs'], [href*='/usage'], [href*='/actions/']";
const NGINX = findServer("nginx");

/** A page on another port of loopback, as `fleetctl port-forward` serves one. It keeps the headers that it gets. */
function otherSite() {
  const heard: string[] = [];
  let html = "";
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, ({ headers }) => {
    heard.push(...headers.values());
    return new Response(html, { headers: { "content-type": "text/html", connection: "close" } });
  });
  /** Sends a confirmed restart from this site, and returns the status of the answer. */
  async function submit(page: Page, action: string, confirmed: string, method = "post"): Promise<number> {
    html = `<form method="${method}" action="${action}"><input name="operand" value="timetable/app">
      <button name="confirmed" value="${confirmed}">Send</button></form>`;
    await page.goto(`http://127.0.0.1:${server.addr.port}/`);
    const [answer] = await Promise.all([page.waitForNavigation(), page.getByRole("button").click()]);
    return answer?.status() ?? 0;
  }
  return { heard, submit, [Symbol.asyncDispose]: () => server.shutdown() };
}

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
      lastWords: {
        read: async () => ({ origin: "generation 1", lines: linesOf("out of paper") }),
        readFailedRerun: async () => null,
      },
    },
    clock: systemClock,
    log: silentLogger,
  });
}

browserTest("a device's page", async (page, t) => {
  await using plane = await startControlPlane({ deviceIds: [ID], helpDesk: true });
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
  let outcome: Omit<RestartAnswer, "schema" | "waiting"> = { restarted: ["app"] };
  async function restart({ container }: RestartTarget): Promise<RestartAnswer> {
    restarted.push(container);
    await mayAnswer;
    return { schema: 1, waiting: [], ...outcome };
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
    await sees(page, "#logs .banner", /^"Last lines" '--follow' is invalid. Expected a number/);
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

  await t.step("measures the containers' usage when asked", async () => {
    await open(`/devices/${ID}`);
    await report({ logs: true, hostLogs: true, restart: true, usage: true });
    const containers = [{ deployment: "timetable", name: "app", cpuMillicores: 970 }];
    const answer = JSON.stringify({ schema: 1, at: new Date().toISOString(), containers });
    bus.core.connection.subscribe(usageSubject(ID), { max: 1, callback: (_error, ask) => void ask.respond(answer) });
    await bus.flush(30_000);
    await click("CPU and memory");
    await sees(page, "#containers tr:has-text('timetable/app')", "97.0%", "unknown");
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
    await page.reload();
    await click("Continue");
    await sees(page, "#history tr:has-text('Restarted')", `${MARKUP} (login admin@admins)`);
    assertEquals(restarted, ["app"]);
  });

  await t.step("restarts once on a double click, says that it waits, and takes other forms meanwhile", async () => {
    const { promise, resolve } = Promise.withResolvers<void>();
    mayAnswer = promise;
    await click("Restart timetable/app");
    const form = { operand: "timetable/app", confirmed: await page.locator("[name=confirmed]").inputValue() };
    const clicks = [1, 2].map(() => page.request.post(page.url(), { form, headers: OWN_FORM }));
    await waitUntil("the device to get the request", () => restarted.length === 2);
    const [first, second] = await Promise.all(clicks);
    assertEquals(first?.url(), second?.url());
    await open(`/actions/device-meter/${ID}`);
    await click("Yes, meter");
    await sees(page, "h1", "Done");
    await page.goto(first?.url() ?? "");
    await sees(page, ".dialog", "Running…", "The device has not answered yet");
    resolve();
    await sees(page, ".dialog", `timetable/app restarted on ${ID}`);
    assertEquals(restarted.length, 2);
  });

  await t.step("restarts nothing if somebody else has changed the device since the preview", async () => {
    await open(`/devices/${ID}`);
    await click("Restart timetable/app");
    await sees(page, ".dialog", "Yes, restart");
    const colleague = await page.context().browser()?.newPage();
    await colleague?.goto(dashboard.url);
    await colleague?.goto(`${colleague.url()}actions/device-unmeter/${ID}`);
    await colleague?.getByRole("button", { name: "Yes" }).click();
    await colleague?.getByRole("heading", { name: "Done" }).waitFor();
    await colleague?.close();
    await click("Yes, restart");
    await sees(page, ".dialog .banner", "changed since your preview");
    assertEquals(restarted.length, 2);
  });

  await t.step("offers a read-only login no button", async () => {
    await using viewer = await personalDashboard(plane, "dashboard");
    await page.goto(viewer.url);
    await page.goto(new URL(`/devices/${ID}`, viewer.url).href);
    await sees(page, "#containers", "timetable/app");
    assertEquals(await page.locator(BUTTONS).count(), 0);
    assertEquals((await page.goto(`${page.url()}/logs`))?.status(), 403);
  });

  await t.step("gives a page on another port neither its key nor a way to act", async () => {
    await open(`/devices/${ID}`);
    await click("Restart timetable/app");
    const confirmed = await page.locator("[name=confirmed]").inputValue();
    const withRandomPath = page.url();
    const { origin, searchParams } = new URL(dashboard.url);
    await using forwarded = otherSite();
    assertEquals(await forwarded.submit(page, `${origin}/actions/restart/${ID}`, confirmed), 401);
    assertEquals(await forwarded.submit(page, `${origin}/devices/${ID}/logs`, confirmed, "get"), 401);
    assertEquals(await forwarded.submit(page, withRandomPath, confirmed), 403);
    const [, randomPath = ""] = new URL(withRandomPath).pathname.split("/");
    for (const secret of [searchParams.get("key") ?? "", randomPath]) assert(!forwarded.heard.join().includes(secret));
    assertEquals(restarted.length, 2);
  });

  await t.step("has neither on a team's dashboard", async () => {
    await using team = await teamDashboard(plane, { helpDesk: undefined });
    await page.goto(`${team.url}/devices/${ID}`);
    await sees(page, "#containers", "timetable/app");
    assertEquals(await page.locator(BUTTONS).count(), 0);
    const restart = { form: { operand: "timetable/app" }, headers: OWN_FORM };
    assertEquals((await page.request.post(`${team.url}/actions/restart/${ID}`, restart)).status(), 404);
    assertEquals((await page.goto(`${team.url}/devices/${ID}/logs`))?.status(), 404);
    assertEquals(restarted.length, 2);
  });

  if (NGINX === null) {
    await t.step({ name: "serves a help desk (skipped: no nginx here, see ./dev setup)", ignore: true, fn() {} });
    return;
  }
  await using desk = await teamDashboard(plane, { behindProxy: true });
  const secret = (await Deno.readTextFile(`${plane.dir}/dashboard/proxy-secret`)).trim();
  await using nginx = await startProxy(NGINX, plane.dir, desk.url, secret);
  const root = `http://127.0.0.1:${nginx.proxy.port}/fleet`;
  const authorization = `Basic ${Buffer.from("süd:secret").toString("base64")}`;
  await page.setExtraHTTPHeaders({ authorization, "x-forwarded-user": "admin" });

  await t.step("offers a help desk logs and restarts, and nothing else", async () => {
    await page.goto(`${root}/devices/${ID}`);
    await sees(page, "#containers", "Restart…");
    await sees(page, "#history tr:has-text('Metered')", `${MARKUP} (login admin@admins)`);
    assertEquals(await page.locator("[href*='/actions/'], form:not([action*='/restart/'])").count(), 0);
    await assertAccessible(page);
    await click("Logs of timetable/app");
    await sees(page, ".log", "sale 149");
    await click("host: kernel");
    await page.getByLabel("Previous boot").check();
    await click("Read again");
    await sees(page, ".log", "kernel of last boot");
    for (const query of ["tail=--follow", "container=--follow", "host=sshd", "since=soon", "previous=on"]) {
      assertEquals(
        (await page.request.get(`${root}/devices/${ID}/logs?${query}`, { headers: { authorization } })).status(),
        422,
        query,
      );
    }
    assertEquals((await page.goto(`${root}/actions/delete-device/${ID}`))?.status(), 403);
  });

  await t.step("restarts for a help desk under the name that the proxy gives", async () => {
    await page.goto(`${root}/devices/${ID}`);
    for (const name of ["Restart timetable/app", "Yes, restart", "Continue"]) await click(name);
    await sees(page, "#history tr:has-text('Restarted')", "süd (login helpdesk@fleet)");
    assertEquals(restarted.length, 3);
  });

  /** Sends a form to the help desk's dashboard, as its proxy would. */
  function post(given: string, user: string, form: Record<string, string>) {
    const headers = { ...OWN_FORM, "x-fleet-proxy-secret": given, "x-forwarded-user": user };
    return page.request.post(`${desk.url}/actions/restart/${ID}`, { form, headers });
  }

  async function previewAs(user: string, operand = "timetable/app"): Promise<{ confirmed: string }> {
    const html = await (await post(secret, user, { operand })).text();
    return { confirmed: /name="confirmed" value="([^"]+)"/.exec(html)?.[1] ?? "" };
  }

  await t.step("refuses a help desk's restart from another site, past the proxy, or with an option", async () => {
    await click("Restart timetable/app");
    const confirmed = await page.locator("[name=confirmed]").inputValue();
    await using other = otherSite();
    assertEquals(await other.submit(page, page.url(), confirmed), 403);
    for (const [given, user] of [["", "desk"], [`${secret}0`, "desk"], [secret, ""]] as const) {
      assertEquals((await post(given, user, { confirmed })).status(), 403);
    }
    for (const operand of ["--recreate", "timetable/app --recreate"]) {
      const form = await previewAs("desk", operand);
      await waitUntil("the refusal", async () => (await post(secret, "desk", form)).status() === 422);
    }
    assertEquals(restarted.length, 3);
    await page.goto(`${desk.url}/devices/${ID}`);
    await sees(page, "main", "timetable/app", "lacks the login proxy's secret");
    assertEquals(await page.locator(BUTTONS).count(), 0);
  });

  await t.step("keeps each person's preview apart, and names both if two restart a container at once", async () => {
    const [ada, bob] = [await previewAs("ada"), await previewAs("bob")];
    assertEquals((await post(secret, "bob", ada)).status(), 410);
    await Promise.all([post(secret, "ada", ada), post(secret, "bob", bob)]);
    await page.goto(`${root}/devices/${ID}`);
    await sees(page, "#history tr:has-text('Restarted')", "ada (login", "bob (login");
    assertEquals(restarted.length, 5);
  });

  await t.step("tells a help desk what it restarts and where, and leads from a failure to the logs", async () => {
    outcome = { restarted: [], problem: { reason: "Exited", message: "app exited with 1" } };
    await page.goto(`${root}/devices/${ID}`);
    await click("Restart timetable/app");
    await sees(page, "h1", new RegExp(`^Restart timetable/app on device ${ID} \\(\\S+ in \\S+\\)\\?$`));
    await click("Yes, restart");
    await sees(page, ".dialog", "That did not work", "app exited with 1");
    assertEquals(await page.locator(".dialog input, .dialog :text('--recreate')").count(), 0);
    await assertAccessible(page);
    await click("Show logs");
    await sees(page, ".log", "sale 149");
    await page.goto(`${root}/devices/${ID}/logs?since=1h&until=2h`);
    await sees(page, "#logs .banner", '"Since" must be earlier than "Until"');
  });
});
