import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import type { Page } from "playwright-core";
import { REBOOT_V1 } from "../../../contracts/updater/reboot.ts";
import { API_VERSION, RESOURCE_KINDS, type ResourceKind } from "../../../contracts/resources/resource.ts";
import { isStable } from "../../../contracts/rollouts/rollout_record.ts";
import { actionPath, ACTIONS, APPLY, START_RUN } from "../../../dashboard/model/actions.ts";
import { resourcePath } from "../../../dashboard/parts/markup.ts";
import { DASHBOARD_FORM_MAX_BYTES } from "../../../dashboard/fleet_router.ts";
import { readRollouts } from "../../../fleet/access/read_buckets.ts";
import { releaseProgress } from "../../../fleet/releases/kind.ts";
import { starterOf } from "../../../fleet/tasks/starter.ts";
import { DEFAULT_BOUNDS } from "../../../operator/config.ts";
import { sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { InProcessFleet } from "../../../testing/operator/in_process_fleet.ts";
import { ARTIFACT, digest } from "../../../testing/samples/operator_samples.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { STEADY_WATCH } from "../../../testing/servers/nats/test_bus.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { browserTest, sees } from "./browser.ts";
import { pressButton, readDialog } from "./dialogs.ts";
import { MARKUP, personalDashboard } from "./built_dashboards.ts";

const OWN_FORM = { "sec-fetch-site": "same-origin" };

/** Also asserts that everything below the devices is folded away. */
async function assertFirstScreen(page: Page, selectors: readonly string[]): Promise<void> {
  await sees(page, "#devices [aria-current]", "failed");
  for (const selector of selectors) {
    const { height = Infinity, y = 0 } = await page.locator(selector).first().boundingBox() ?? {};
    assert(y + height <= (page.viewportSize()?.height ?? 0), `${selector} is below the first screen`);
  }
  assertEquals(await page.locator("#devices ~ :not(details), details[open]").allInnerTexts(), []);
}

browserTest("one's own dashboard", async (page, t) => {
  await using plane = await startControlPlane();
  const world = await InProcessFleet.open({ connect: () => plane.connect("operator", STEADY_WATCH) });
  await using _ = { [Symbol.asyncDispose]: () => world.close() };
  // By default, a task without capable devices waits half a minute for their reports before it ends.
  const stopOperator = await world.operator({ bounds: DEFAULT_BOUNDS, taskSettleMs: 1_000 });
  await using dashboard = await personalDashboard(plane);
  const { origin } = new URL(dashboard.url);
  const open = (path: string) => page.goto(origin + path);
  const release = async () => (await world.store.get("AgentRelease", "agent"))?.spec;
  const device = async (name: string) => (await world.store.get("Device", name))?.spec;
  // The restart of a container needs an agent's services, so containers_test.ts does the same for that button.
  const actions = [...Object.values(ACTIONS).flat(), APPLY, START_RUN].map((action) => actionPath(action));
  const [neverRepeated, neverOutdated] = [new Set(actions), new Set(actions)];
  const currentAction = () => /\/actions\/[\w-]+/.exec(page.url())?.[0] ?? "";
  const enter = (text: string) => pressButton(page, text);

  async function ask(label: string, fields: Record<string, string> = {}): Promise<void> {
    await enter(`${label}…`);
    for (const [name, value] of Object.entries(fields)) await page.getByLabel(new RegExp(`^${name}`)).fill(value);
    if (Object.keys(fields).length > 0) await enter("Preview");
  }

  const previewId = async () => (await readDialog(page, "Yes, ")).previewId;

  /** Changes a resource as a colleague would, in a way that affects no device. */
  async function relabel(kind: ResourceKind, name: string): Promise<void> {
    await waitUntil(`a new label on ${name}`, async () => {
      const { labels, resourceVersion = "" } = (await world.store.get(kind, name))?.metadata ?? {};
      const turn = `${Number(labels?.turn ?? 0) + 1}`;
      return (await world.store.replaceLabels(kind, name, { ...labels, turn }, resourceVersion)).ok;
    });
  }

  /** What the buttons can change. The operator creates a schedule's tasks later, so those are left out. */
  async function edits(): Promise<unknown[]> {
    const resources = await Promise.all(RESOURCE_KINDS.map((kind) => world.store.list(kind)));
    return resources.flat().filter(({ kind, metadata }) => kind !== "TaskRun" || !metadata.name.startsWith("os-"))
      .map(({ metadata: { generation, labels, uid } }) => JSON.stringify([uid, generation, labels])).sort();
  }

  async function confirm(...result: string[]) {
    await enter("Yes");
    return await readDialog(page, ...result);
  }

  /** Confirms the preview on the page, and then sends the same confirmation again and reloads its result. */
  async function confirmTwice(...result: string[]): Promise<void> {
    const [url, { command, previewId: confirmed }] = [page.url(), await readDialog(page, "Yes, ")];
    await confirm(...result);
    const after = await edits();
    const again = await page.request.post(url, { form: { confirmed }, headers: OWN_FORM, maxRedirects: 0 });
    assertEquals(new URL(again.headers().location ?? "", url).href, page.url());
    await page.reload();
    const reloaded = await readDialog(page, ...result);
    assertEquals(await edits(), after);
    if (!result.includes("Done")) return;
    assertEquals(reloaded.command, command);
    neverRepeated.delete(currentAction());
  }

  /** Confirms a preview that somebody else's change to `name` has outdated. Nothing may happen. */
  async function confirmOutdated(
    name: string,
    text: string,
    send: (...result: string[]) => Promise<unknown> = confirm,
  ) {
    const before = await edits();
    await send(`${name} changed since your preview`, text);
    assertEquals(await edits(), before);
    neverOutdated.delete(currentAction());
  }

  /**
   * Presses a button, and confirms it. The first time for each action, that happens after somebody else's change to its
   * resource, and then twice for good.
   */
  async function press(label: string, preview: string, fields: Record<string, string> = {}): Promise<void> {
    await ask(label, fields);
    await readDialog(page, "Yes, ", preview);
    const name = /\/actions\/[\w-]+\/([\w-]+)/.exec(page.url())?.[1] ?? "";
    const kind = RESOURCE_KINDS.find((kind) => ACTIONS[kind].some((action) => actionPath(action) === currentAction()));
    if (kind !== undefined && neverOutdated.has(currentAction())) {
      await relabel(kind, name);
      await confirmOutdated(name, preview);
    }
    await (neverRepeated.has(currentAction()) ? confirmTwice : confirm)("Done");
    await enter("Continue");
    assert(await page.evaluate("document.body.dataset.pollMs"));
  }

  await t.step("requires its key, and then removes it from the address", async () => {
    for (const path of ["/", "/?key=wrong"]) assertEquals((await open(path))?.status(), 401);
    // A web terminal shows the address on another site.
    await page.goto(`data:text/html,<a href="${dashboard.url}">open</a>`);
    await page.getByRole("link").click();
    await page.locator("[data-poll-ms]").waitFor();
    assertEquals([new URL(page.url()).search, await page.evaluate("document.cookie")], ["", ""]);
    await sees(page, "main", "The fleet has no devices", "its data is lost");
  });

  await t.step("prints only its address and how to stop it", async () => {
    const printed = (await Deno.readTextFile(`${plane.dir}/admins/admin/dashboard.log`)).trimEnd().split("\n");
    // A slow connection is announced first.
    const lines = printed.slice(printed.indexOf(dashboard.url));
    assertEquals(lines, [dashboard.url, "fleetctl: open this address in a browser; press Ctrl-C to stop"]);
  });

  await t.step("follows a release, and proceeds past its failed canary", async () => {
    world.device("canary", { outcome: () => "rolled-back", heartbeatMs: 5_000 });
    world.device("till", { heartbeatMs: 5_000 });
    await world.groups("canary", ["edge"], { canary: "true" });
    await world.groups("till", ["edge"]);
    await sees(page, "main", "2 of 2 devices online");
    await world.release("agent");
    await sees(page, ".finding", "CanaryFailed");
    await press("Proceed", "would proceed to 1 waiting device");
    await sees(page, "figcaption", "1 of 2");
  });

  await t.step("changes nothing without confirmation from its own page", async () => {
    await ask("Pause");
    const form = { confirmed: await previewId() };
    await page.request.get(page.url(), { params: form });
    for (const headers of [{}, { "sec-fetch-site": "same-site" }]) {
      assertEquals((await page.request.post(page.url(), { form, headers })).status(), 403);
    }
    const oversized = { data: "x".repeat(DASHBOARD_FORM_MAX_BYTES + 1), headers: OWN_FORM };
    assertEquals((await page.request.post(page.url(), oversized)).status(), 413);
    await enter("Cancel");
    assertEquals((await release())?.paused, false);
  });

  await t.step("pauses, resumes and retries, and records the author", async () => {
    await press("Pause", "(dry run)");
    assertEquals((await release())?.paused, true);
    await press("Resume", "(dry run)");
    await press("Retry", "(dry run)");
    assertEquals([(await release())?.paused, (await release())?.revision], [false, 2]);
    await sees(page, "#changes", `changed by ${MARKUP} (login admin@admins): fleetctl release pause`);
  });

  await t.step("acts once on a double click, and shows both clicks the same result", async () => {
    // Paused, so that no new hold outdates the preview first.
    await world.release("agent", { paused: true, revision: 5 });
    await world.until(
      "AgentRelease",
      "agent",
      ({ metadata, status }) => status?.observedGeneration === metadata.generation,
    );
    await world.rest();
    await open("/actions/release-retry/agent");
    const form = { confirmed: await previewId() };
    await Promise.all([1, 2].map(() => page.request.post(page.url(), { form, headers: OWN_FORM })));
    await confirmTwice("Done");
    assertEquals((await release())?.revision, 6);
  });

  const shop = { allowedGroups: ["shop"], soakSeconds: 0 };

  await t.step("steers a deployment as it does a release, and undoes it", async () => {
    let isBroken = false;
    for (const id of ["kiosk", "shelf"]) {
      world.device(id, { heartbeatMs: 5_000 });
      world.workloads(id, { outcome: () => isBroken ? "failed" : "ready" });
      await world.groups(id, ["shop"], id === "kiosk" ? { canary: "true" } : {});
    }
    await world.deployment("app", shop);
    await world.untilDeployment("app", { ready: 2, lastGoodGeneration: 1 });
    await open("/deployments/app");
    await press("Pause", "(dry run)");
    await press("Resume", "(dry run)");
    isBroken = true;
    await world.deployment("app", { ...shop, podmanV0: { containers: [{ name: "app", image: "r.example/bad:2" }] } });
    await sees(page, ".finding", "CanaryFailed");
    await assertFirstScreen(page, [".finding", "#devices a:text('kiosk')", ".button:text('Undo')"]);
    await press("Proceed", "first wave: 1 device");
    await world.untilDeployment("app", { failed: 2 });
    isBroken = false;
    await press("Retry", "canaries first: 1 device (kiosk)");
    await world.untilDeployment("app", { ready: 2 });
    await press("Undo", "would go back to the workload of generation");
    await sees(page, "#changes", "fleetctl deployment undo");
  });

  await t.step("offers both choices if an undo would skip a workload that has served", async () => {
    const deploy = (tag: number) =>
      world.deployment("menu", { ...shop, podmanV0: { containers: [{ name: "menu", image: `r.example/m:${tag}` }] } });
    await deploy(1);
    await world.untilDeployment("menu", { ready: 2, lastGoodGeneration: 1 });
    // Two spares that are never switched on keep the next workloads from becoming stable.
    const spares = ["spare-1", "spare-2"];
    for (const name of spares) await world.store.create("Device", { name, labels: {}, spec: { groups: ["shop"] } });
    await world.untilDeployment("menu", { targets: 4 });
    for (const generation of [2, 3]) {
      await deploy(generation);
      await world.untilDeployment("menu", { ready: 2, observedGeneration: generation });
      // The dialog reads the history once, and the operator writes that later than the status.
      await waitUntil(`the history of generation ${generation}`, async () => {
        const { found } = await readRollouts(world.bus, "menu", "deployment-rollout");
        return found.some((record) => record.generation === generation && record.current === 2);
      }, 60_000);
    }
    await open("/deployments/menu");
    await ask("Undo");
    await sees(page, ".dialog", "undo menu --to 2", "undo menu --to 1", "Generation 1, the stable one");
    await press("Generation 2, the newer one", "would go back to the workload of generation 2");
    await sees(page, ".lead", "m:2");
    await world.store.delete("FleetDeployment", "menu");
    for (const name of spares) await world.store.delete("Device", name);
  });

  await t.step("confirms a removal that waits", async () => {
    await world.deployment("spare", shop);
    await world.untilDeployment("spare", { ready: 2 });
    await world.deployment("spare", { ...shop, allowedGroups: ["Shop"] });
    await open("/deployments/spare");
    await sees(page, ".finding", "without targets");
    await press("Proceed", "would remove containers from 2 devices");
    await world.until("FleetDeployment", "spare", ({ status }) => status?.retained === undefined);
    await world.store.delete("FleetDeployment", "spare");
  });

  async function edit(name: string, change: (manifest: string) => string): Promise<void> {
    await open(`/deployments/${name}`);
    await enter("Edit manifest…");
    const box = page.getByLabel("Manifest");
    await box.fill(change(await box.inputValue()));
    await enter("Preview");
    await previewId();
  }
  const mistype = (manifest: string) => manifest.replace("- shop", "- sohp");

  await t.step("keeps the hour in which a mistyped group can be undone, and the text after Cancel", async () => {
    await world.deployment("typo", shop);
    await world.untilDeployment("typo", { ready: 2 });
    await edit("typo", mistype);
    await enter("Cancel");
    await page.waitForURL("**?edit=*");
    assertStringIncludes(await page.getByLabel("Manifest").inputValue(), "- sohp");
    await enter("Preview");
    await sees(page, ".dialog", "its containers stay for an hour");
    assertEquals(await page.innerText(".dialog code"), "fleetctl apply -f -");
    await confirmTwice("Done", "its containers stay for an hour");
    await enter("Continue");
    await sees(page, ".finding", "without targets");
    await press("Undo", "would go back to the targets");
    await world.untilDeployment("typo", { targets: 2, ready: 2 });
  });

  await t.step("applies no manifest over a release that a colleague has made since the preview", async () => {
    await edit(
      "typo",
      (text) => text.replace(/^ +(uid|generation|resourceVersion):.*\n/gm, "").replace("Seconds: 0", "Seconds: 1"),
    );
    await sees(page, ".dialog", "change no containers");
    await world.deployment("typo", { ...shop, podmanV0: { containers: [{ name: "app", image: "r.example/new:2" }] } });
    await confirmOutdated("typo", "r.example/new:2", confirmTwice);
    await world.untilDeployment("typo", { ready: 2 });
  });

  await t.step("keeps a preview through a rollout's progress", async () => {
    await open("/actions/deployment-pause/typo");
    await world.store.create("Device", { name: "extra", labels: {}, spec: { groups: ["shop"] } });
    await world.untilDeployment("typo", { targets: 3 });
    await confirmTwice("Done");
    await world.store.delete("Device", "extra");
    await enter("Continue");
    await sees(page, ".heading", "Resume…");
    await press("Resume", "(dry run)");
  });

  await t.step("says what --yes gives up if a manifest needs it", async () => {
    const spec = runSpec({ allowedGroups: ["none"] });
    const task = JSON.stringify({ apiVersion: API_VERSION, kind: "TaskRun", metadata: { name: "too" }, spec });
    await edit("typo", (manifest) => `${mistype(manifest)}---\n${task}`);
    await sees(page, ".dialog .banner", "because it starts a task", "/typo at once. You give up the hour");
    assertEquals(await page.locator(".dialog pre", { hasText: "for an hour" }).count(), 0);
    assertEquals(await page.innerText(".dialog code"), "fleetctl apply --yes -f -");
    await confirmTwice("Done");
    await world.until("FleetDeployment", "typo", ({ status }) => status?.targets === 0 && !status.retained);
    await world.store.delete("FleetDeployment", "typo");
  });

  await t.step("runs nothing for a preview that another start of the dashboard has made", async () => {
    await open("/actions/deployment-pause/app");
    const form = { confirmed: await previewId() };
    await using restarted = await personalDashboard(plane);
    await page.goto(restarted.url);
    await sees(page, "main", "devices online");
    const answer = await page.request.post(`${page.url()}actions/deployment-pause/app`, { form, headers: OWN_FORM });
    assertEquals(answer.status(), 410);
    assertStringIncludes(await answer.text(), "This request ran nothing");
    assertEquals((await world.store.get("FleetDeployment", "app"))?.spec.paused ?? false, false);
  });

  await t.step("undoes a release", async () => {
    for (const [version, digit] of [["1.1.0", "a"], ["1.2.0", "b"]] as const) {
      await world.release("shop", { ...shop, version, artifacts: [{ ...ARTIFACT, sha256: digest(digit) }] });
      await world.until(
        "AgentRelease",
        "shop",
        (release) => releaseProgress(release) === "done" && isStable(release.status?.rollout),
      );
    }
    await open("/releases/shop");
    await press("Undo", "would go back to version 1.1.0");
    await sees(page, ".lead", "1.1.0");
  });

  await t.step("labels a device, and reads no typed word as an option or a second device", async () => {
    for (
      const [Labels, problem] of [
        ["canary, site=lab", '"canary" must be LABEL=VALUE'],
        [" , ", "Labels: must not be blank"],
        ["--timeout=5, site=lab", "fleetctl: labels"],
      ] as const
    ) {
      await open("/devices/till");
      await ask("Label", { Labels });
      await sees(page, "main", "That did not work", problem);
    }
    await enter("Cancel");
    await press("Label", "(dry run)", { Labels: "site=lab, rack=7" });
    await press("Label", "(dry run)", { Labels: "site=hall, rack-" });
    const labels = (await world.store.get("Device", "till"))?.metadata.labels;
    assertEquals([labels?.site, labels?.rack], ["hall", undefined]);
  });

  await t.step("holds, retires and replaces a device, and explains bad input", async () => {
    await open("/devices/till");
    await ask("Hold", { Reason: "audit", Until: "soon" });
    await sees(page, "main", "must be a duration");
    assertEquals(await page.getByLabel("Reason").inputValue(), "audit");
    await enter("Cancel");
    await press("Meter", "every 15 minutes");
    assertEquals((await device("till"))?.metered, true);
    await press("Unmeter", "usual pace");
    await press("Hold", "--until=2h", { Reason: `--help ${MARKUP}`, Until: "2h" });
    await sees(page, "#details", `--help ${MARKUP}`);
    await press("End hold", "catches up");
    await press("Retire", "(dry run)", { Reason: "sold" });
    assertEquals((await device("till"))?.retired?.reason, "sold");
    await press("Reinstate", "(dry run)");
    assertEquals(await device("till"), { groups: ["edge"] });
    await press("Replace", "spare has never reported", { Successor: "spare" });
    assertEquals(await device("spare"), { groups: ["edge"] });
  });

  await t.step("applies a manifest, drives a schedule and starts a task", async () => {
    const spec = JSON.stringify({ schedule: { yearly: { month: 1, day: 1, at: "02:00" } }, template: runSpec() });
    const Manifest =
      `# ${MARKUP}\napiVersion: ${API_VERSION}\nkind: TaskSchedule\nmetadata:\n  name: os\nspec: ${spec}\n`;
    await open("/releases");
    await press("Apply a manifest", "taskschedule/os", { Manifest });
    await sees(page, "h1", /^os$/);
    await press("Suspend", "Every tick is skipped");
    await press("Resume", "next tick");
    await press("Run now", "(dry run)");
    await sees(page, "#history", "run-now");
    const requested = await waitUntil(
      "the schedule's task",
      async () => (await world.store.list("TaskRun")).find(({ metadata }) => metadata.name.startsWith("os-")),
    );
    assertEquals(starterOf(requested), `${MARKUP} (login admin@admins)`);
    await open("/runs");
    await press("Start a task", "--group=edge --group=lab", { Name: "once", Groups: "edge, lab" });
    await sees(page, ".lead", `started by ${MARKUP} (login admin@admins)`);
    await open("/runs");
    await sees(page, "#ended-runs", "once");
  });

  await t.step("starts no task whose name somebody else has taken since the preview", async () => {
    await open("/runs");
    await ask("Start a task", { Name: "taken", Groups: "edge" });
    await previewId();
    await world.store.create("TaskRun", { name: "taken", labels: {}, spec: runSpec({ allowedGroups: ["none"] }) });
    await confirmOutdated("taken", "already exists");
  });

  await t.step("starts no task if a device has joined its group since the preview", async () => {
    await world.store.create("Device", { name: "resident", labels: {}, spec: { groups: ["annex"] } });
    await open("/runs");
    await ask("Start a task", { Name: "wider", Groups: "annex" });
    await previewId();
    await world.store.create("Device", { name: "newcomer", labels: {}, spec: { groups: ["annex"] } });
    await confirmOutdated("The effect on the devices of taskrun/wider", "newcomer");
    assertEquals(await world.store.get("TaskRun", "wider"), null);
  });

  await t.step("reboots a device", async () => {
    world.device("counter", { capabilities: ["https", REBOOT_V1], heartbeatMs: 5_000 });
    await world.groups("counter", ["depot"]);
    await world.until("Device", "counter", ({ status }) => status?.liveness === "Online" && "capabilities" in status);
    await open("/devices/counter");
    await press("Reboot", "(dry run)");
    const runs = await world.store.list("TaskRun");
    assertEquals(runs.filter(({ spec }) => spec.rebootV1).map(({ spec }) => spec.allowedGroups), [["depot"]]);
  });

  await t.step("says when the operator is down, and still confirms and deletes", async () => {
    await world.deployment("web");
    await world.until("FleetDeployment", "web", ({ status }) => status !== undefined);
    await stopOperator();
    const version = (await world.store.get("Device", "spare"))?.metadata.resourceVersion ?? "";
    await world.store.replaceStatus(
      "Device",
      "spare",
      sampleDeviceStatus({ sharedIdSince: new Date().toISOString() }),
      version,
    );
    await world.deployment("web", { allowedGroups: ["lab"] });
    await open("/devices/spare");
    await sees(page, "#notes", "fleet-operator has not caught up");
    await press("Confirm", "only one machine");
    assert((await device("spare"))?.confirmedAt);
    for (
      const [kind, name] of [["Device", "spare"], ["FleetDeployment", "web"], ["TaskRun", "once"], [
        "TaskSchedule",
        "os",
      ], ["AgentRelease", "agent"]] as const
    ) {
      await open(resourcePath(kind, name));
      await press("Delete", "(dry run)");
      assertEquals(await world.store.get(kind, name), null);
    }
  });

  await t.step("has sent each action twice, reloaded its result, and confirmed it after somebody else's change", () => {
    assertEquals([[...neverRepeated], [...neverOutdated]], [[], []]);
  });

  await t.step("tells an open tab that its key is gone", async () => {
    await open("/");
    await page.context().clearCookies();
    await sees(page, "#offline", "open the new address");
  });

  await t.step("reports a missing permission as fleetctl does", async () => {
    await using viewer = await personalDashboard(plane, "dashboard");
    await page.goto(viewer.url);
    await page.goto(new URL("/actions/delete-device/till", viewer.url).href);
    await sees(page, "main", "Your login may not do that");
    assert(await device("till"));
  });
});
