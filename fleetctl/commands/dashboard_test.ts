import { assert, assertEquals, assertMatch, assertNotMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { actionPath, ACTIONS, APPLY, START_RUN } from "../../dashboard/model/actions.ts";
import { LiveFleet } from "../../dashboard/model/live_fleet.ts";
import { Previews } from "../../dashboard/model/previews.ts";
import type { Subject } from "../../dashboard/model/stamps.ts";
import { actionPage } from "../../dashboard/pages/action.ts";
import { h } from "../../dashboard/parts/markup.ts";
import { systemClock } from "../../lib/deadline.ts";
import { silentLogger } from "../../lib/log.ts";
import { MemoryTerminal } from "../../testing/fakes/memory_terminal.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { memoryWorld } from "../../testing/fleetctl/memory_fleetctl.ts";
import { goodRollout } from "../../testing/fleetctl/troubled_fleet.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { changeFields } from "../changes/write.ts";
import { runFleetctl } from "../run_fleetctl.ts";
import { commandsOf, MANIFESTS } from "./dashboard.ts";

const STATUS = sampleDeviceStatus({ capabilities: ["https", "AptFullUpgradeV1"] });
const TILL = { kind: "Device", name: "till" } as const;
const WEB = { kind: "FleetDeployment", name: "web" } as const;
const AGENT = { kind: "AgentRelease", name: "agent" } as const;
const IN_LAB = { targetSelector: { matchLabels: { site: "lab" } } };
const workload = (image: string) => ({ podmanV0: { containers: [{ name: "app", image }] } });

/** A button's command, its resource and its form. */
type Button = readonly [command: string, target?: Subject | undefined, fields?: Record<string, string>];

/** Opens a dashboard whose view has loaded, and whose watches then deliver nothing. */
async function open() {
  const fleet = await MemoryFleet.open();
  await fleet.device("till", ["edge"], STATUS, { site: "lab" });
  await fleet.deployment("web");
  await fleet.deployment("far", { allowedGroups: ["depot"] });
  await fleet.release("agent");
  const spec = { schedule: { daily: { at: "02:00" } }, template: runSpec({ allowedGroups: ["edge"] }) };
  await fleet.store.create("TaskSchedule", { name: "os", labels: {}, spec });
  const live = Object.defineProperty(new LiveFleet(fleet.access, silentLogger), "isLoaded", { value: true });
  for (const device of await fleet.store.list("Device")) live.view.putDevice(device.metadata.name, device);
  const run = commandsOf(runFleetctl, memoryWorld(fleet, new MemoryTerminal()), fleet.access);
  const previews = new Previews(systemClock);

  /** Shows a preview. Its `confirm` returns the page of the result, and its `send` any other page of the action. */
  async function preview(...[command, target, fields]: Button) {
    const action = [...Object.values(ACTIONS).flat(), APPLY, START_RUN].find((one) => one.command === command);
    assert(action);
    const send = async (query: string, form?: URLSearchParams) => {
      const from = { url: new URL(`http://localhost/${query}`), nowMs: live.fleet.nowMs(), live, store: fleet.store };
      const page = await actionPage({ ...from, action, target, previews, person: "", run, manifests: MANIFESTS }, form);
      return "body" in page ? String(await h`${page.body}`) : "";
    };
    const text = await send("", new URLSearchParams(fields));
    async function confirm(): Promise<string> {
      const id = /name="confirmed" value="([\w-]+)"/.exec(text)?.[1] ?? "";
      const shown = action && previews.find(id, { path: actionPath(action, target?.name), person: "" });
      assert(shown, text);
      await shown.confirm(fleet.store, run);
      return await send(`?result=${id}`);
    }
    return { text, confirm, send };
  }
  return { fleet, preview };
}

function edit({ store }: MemoryFleet, { kind, name }: Subject, fields: object) {
  return changeFields("edit", store, kind, name, () => fields);
}

const join = (fleet: MemoryFleet) => fleet.device("newcomer", ["edge"], STATUS);
const LABEL: Button = ["label device", TILL, { operand: "site=hall" }];
const PAUSE: Button = ["deployment pause", WEB];
const { spec } = deployment({ name: "web", ...workload("r.example/web:2") });
const stdin = JSON.stringify({ apiVersion: API_VERSION, kind: WEB.kind, metadata: { name: "web" }, spec });

const OTHER_EFFECTS: readonly [Button, (fleet: MemoryFleet) => Promise<unknown>, subject: string][] = [
  [LABEL, (fleet) => edit(fleet, WEB, IN_LAB), "/web"],
  [LABEL, (fleet) => edit(fleet, AGENT, IN_LAB), "/agent"],
  [LABEL, (fleet) => fleet.deployment("new", { targetSelector: { matchLabels: { site: "hall" } } }), "/new"],
  [["device retire", TILL], (fleet) => fleet.deployment("new"), "/new"],
  [["device replace", TILL, { operand: "spare" }], (fleet) => edit(fleet, WEB, workload("r.example/web:2")), "/web"],
  [["delete device", TILL], (fleet) => fleet.store.delete(WEB.kind, WEB.name), "/web"],
  [["delete deployment", WEB], join, "/web"],
  [["delete release", AGENT], (fleet) => fleet.release("fallback", { priority: -1, version: "0.9.0" }), "/fallback"],
  [["deployment retry", WEB], join, "/web"],
  [["release retry", AGENT], join, "/agent"],
  [["apply", undefined, { stdin }], join, "/web"],
  [["task run", undefined, { operand: "once", group: "edge" }], join, "/once"],
  [["schedule run-now", { kind: "TaskSchedule", name: "os" }], join, "/os-"],
];

Deno.test("a confirmation runs nothing once another resource has changed its effect, and the next one runs", async () => {
  for (const [button, change, subject] of OTHER_EFFECTS) {
    const { fleet, preview } = await open();
    const first = await preview(...button);
    await change(fleet);
    const revision = async () =>
      (await (await fleet.bus.bucket(BUCKETS.resources)).snapshot(">", () => {})).lastRevision;
    const before = await revision();
    assertMatch(await first.confirm(), new RegExp(`The effect on the devices of \\w+${subject}`), button[0]);
    assertEquals(await revision(), before);
    assertStringIncludes(await (await preview(...button)).confirm(), "Done");
  }
});

Deno.test("a preview outlasts progress, and changes that do not touch its effect", async () => {
  for (const button of [PAUSE, ...OTHER_EFFECTS.map(([button]) => button)]) {
    const { fleet, preview } = await open();
    const { confirm } = await preview(...button);
    await edit(fleet, { ...WEB, name: "far" }, workload("r.example/far:2"));
    await fleet.device("elsewhere", ["depot"], STATUS);
    if (button === PAUSE) await join(fleet);
    const version = (await fleet.store.get("Device", "till"))?.metadata.resourceVersion ?? "";
    assert((await fleet.store.replaceStatus("Device", "till", { ...STATUS, agentVersion: "1.1.0" }, version)).ok);
    assertStringIncludes(await confirm(), "Done", button[0]);
  }
});

Deno.test("a preview does not offer a version that only a page's kept listing still has", async () => {
  const { fleet, preview } = await open();
  using _ = fleet.access.keepListings();
  const { key, record } = goodRollout(WEB.kind, WEB.name, await fleet.uidOf("web"));
  await fleet.reportAt(BUCKETS.taskHistory, key, { ...record, ...workload("r.example/web:0") }, 0);
  const history = await fleet.bus.bucket(BUCKETS.taskHistory);
  const revision = (await history.get(key))?.revision ?? 0;
  // A listing notices the loss of its newest entry, so the purged one must be older.
  await fleet.reportAt(BUCKETS.taskHistory, `${key}0`, { ...record, generation: 7 }, 0);
  const undo = async () => (await preview("deployment undo", WEB, { to: `${record.generation}` })).text;
  for (let polls = 0; polls < 2; polls++) await fleet.access.deploymentRollouts("web");
  assertStringIncludes(await undo(), "Yes, undo");
  await fleet.bus.space.purge(BUCKETS.taskHistory, { key, revision });
  assertStringIncludes(await undo(), `it has no rollout of generation ${record.generation}`);
});

const unescaped = (html: string) =>
  html.replaceAll("&quot;", '"').replaceAll("&#39;", "'").replaceAll("&gt;", ">").replaceAll("&amp;", "&");

/** Returns what a browser would submit from a page's form. */
function fieldsOf(page: string): Record<string, string> {
  const controls = page.matchAll(/<(?:input|textarea) [^>]*?name="(\w+)"[^>]*?(?:value="([^"]*)">|>\n([^<]*))/g);
  return Object.fromEntries(controls.map(([, name = "", value, text]) => [name, unescaped(value ?? text ?? "")]));
}

async function openManifest() {
  const { fleet, preview } = await open();
  const form = fieldsOf(await (await preview("apply")).send("?from=device/till"));
  const submit = (change: (text: string) => string, fields = form) =>
    preview("apply", undefined, { ...fields, stdin: change(fields.stdin ?? "") });
  return { fleet, submit };
}

const regroup = (text: string) => text.replace("- edge", "- depot");

Deno.test("an edited manifest undoes no change that a colleague has made to a label since it was opened", async () => {
  for (
    const [labels, change, mend] of [
      [{ site: "paris" }, "site: lab -> paris", "site: paris"],
      [{ site: "lab", rack: "a" }, "rack: (none) -> a", "site: lab\n    rack: a"],
      [{}, "site: lab -> (none)", ""],
    ] as const
  ) {
    const { fleet, submit } = await openManifest();
    const stored = () => fleet.store.get("Device", "till");
    const early = await submit(regroup);
    await fleet.store.replaceLabels("Device", "till", labels, (await stored())?.metadata.resourceVersion ?? "");
    const colleagues = (await stored())?.metadata.labels;
    for (const refusal of [await early.confirm(), (await submit(regroup)).text]) {
      assertStringIncludes(unescaped(refusal), change);
      assertNotMatch((await submit((text) => text, fieldsOf(refusal))).text, /Yes, /);
    }
    const mended = await submit((text) => regroup(text).replace("site: lab", mend));
    assertStringIncludes(await mended.confirm(), "Done");
    assertEquals([(await stored())?.metadata.labels, (await stored())?.spec.groups], [colleagues, ["depot"]]);
  }
});

Deno.test("an edited manifest's errors speak of lines and pages, and its Cancel leads back to the resource", async () => {
  const { fleet, submit } = await openManifest();
  const { send, text } = await submit((text) => text.replace("site: lab", "site: hall"));
  const again = await send(`?edit=${fieldsOf(text).confirmed}`);
  const mistyped = (await submit((text) => text.replace("groups", "gruops"))).text;
  assertMatch(mistyped, />line \d+: document 1/);
  assertMatch((await submit((text) => `${text}---\n${text}`)).text, />line \d+: .* is already defined in line 1\n/);
  assertStringIncludes((await submit(() => "# nothing")).text, ">file: has no documents");
  await edit(fleet, TILL, { metered: true });
  const stale = (await submit(regroup)).text;
  assertMatch(unescaped(stale), /exported at generation.*on the resource's page.*Open the current manifest/s);
  for (const page of [again, mistyped, stale]) assertStringIncludes(page, 'href="/devices/till">Cancel');
});

Deno.test("a preview during an outage gives back what was typed", async () => {
  const { fleet, preview } = await open();
  fleet.access.store.get = () => Promise.reject(new FleetError("Cannot read it", { code: "E_BUS_CLOSED" }));
  for (const button of [LABEL, ["apply", undefined, { stdin }]] as Button[]) {
    const { text } = await preview(...button);
    assertStringIncludes(text, "Cannot read it");
    assertEquals(fieldsOf(text), button[2]);
  }
});

Deno.test("a label's preview shows the value that it overwrites or removes", async () => {
  const { preview } = await open();
  const shown = async (operand: string) => unescaped((await preview("label device", TILL, { operand })).text);
  assertStringIncludes(await shown("site=paris"), "site: lab -> paris");
  assertStringIncludes(await shown("site-"), "site: lab -> (none)");
  assertNotMatch(await shown("site=lab, rack=7"), / -> /);
});

Deno.test("a preview offers no Yes for what cannot work", async () => {
  const { fleet, preview } = await open();
  await edit(fleet, TILL, { hold: { reason: "audit", until: new Date(fleet.access.nowMs() + 60_000).toISOString() } });
  await fleet.device("sold", ["edge"], STATUS);
  const sold = { ...TILL, name: "sold" };
  await edit(fleet, sold, { retired: { at: new Date(fleet.access.nowMs()).toISOString() } });
  for (
    const [button, why] of [
      [["device hold", TILL, { reason: "audit", until: "tomorrow" }], '"Until": must be a duration'],
      [["device hold", sold, { reason: "audit" }], "does not apply to device/sold"],
      [["task run", undefined, { operand: "once", group: "nowhere" }], "would fail with NoTargets"],
      [["schedule run-now", { kind: "TaskSchedule", name: "os" }], "would fail with NoTargets"],
    ] as [Button, string][]
  ) {
    const { text } = await preview(...button);
    assertStringIncludes(unescaped(text), why);
    assertNotMatch(text, /Yes, /);
  }
});

Deno.test("Continue leads to the task that was started", async () => {
  const { preview } = await open();
  const { confirm } = await preview("task run", undefined, { operand: "once", group: "edge" });
  assertStringIncludes(await confirm(), 'href="/runs/once">Continue');
});
