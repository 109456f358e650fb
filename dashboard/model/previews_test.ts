import { assert, assertEquals, assertRejects } from "@std/assert";
import { systemClock } from "../../lib/deadline.ts";
import { ago, MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { heldRollout } from "../../testing/fleetctl/troubled_fleet.ts";
import type { RunCommand } from "./actions.ts";
import { PREVIEW_VALID_MS, Previews, PREVIEWS_MAX, PREVIEWS_MAX_CHARS } from "./previews.ts";
import { readChanged, readStamps, stampCheckingStore } from "./stamps.ts";

const WEB = { kind: "FleetDeployment", name: "web" } as const;
const PROPOSAL = {
  person: "ada",
  path: "/actions/apply",
  title: "Apply a manifest",
  form: new URLSearchParams(),
  command: { argv: ["apply"], stdin: "" },
  stamps: [],
};
const succeed: RunCommand = async () => ({ ok: true, output: "", notes: "", text: "applied" });

Deno.test("a preview belongs to one person and one page", () => {
  const previews = new Previews(systemClock);
  const { id } = previews.add(PROPOSAL);
  const askers = [PROPOSAL, { ...PROPOSAL, person: "bob" }, { ...PROPOSAL, path: "/actions/task-run" }];
  assertEquals(askers.map((asker) => previews.find(id, asker)?.id), [id, undefined, undefined]);
});

Deno.test("the oldest previews are forgotten beyond either limit, but not one that is running", async () => {
  const { store } = await MemoryFleet.open();
  const quarter = new URLSearchParams({ a: "x".repeat(PREVIEWS_MAX_CHARS / 4 - 1) });
  for (const [form, limit] of [[PROPOSAL.form, PREVIEWS_MAX], [quarter, 4]] as const) {
    const previews = new Previews(systemClock);
    const add = () => previews.add({ ...PROPOSAL, form });
    const made = Array.from({ length: limit }, add);
    const forgotten = () => made.flatMap(({ id }, index) => previews.find(id, PROPOSAL) ? [] : index);
    assertEquals(forgotten(), []);
    const running = made[0]?.confirm(store, succeed);
    add();
    assertEquals(forgotten(), [1]);
    await running;
    add();
    assertEquals(forgotten(), [0, 1]);
  }
});

Deno.test("a preview can be confirmed for an hour, and a command that throws is not run again", async () => {
  const { store } = await MemoryFleet.open();
  let nowMs = 0;
  const previews = new Previews({ ...systemClock, nowMs: () => nowMs });
  const [inTime, late] = [previews.add(PROPOSAL), previews.add(PROPOSAL)];
  nowMs = PREVIEW_VALID_MS;
  await inTime.confirm(store, () => Promise.reject(new Error("broken")));
  await inTime.confirm(store, succeed);
  nowMs++;
  await late.confirm(store, succeed);
  assertEquals([inTime.outcome, late.outcome], [{ kind: "failed", text: "broken" }, {
    kind: "outdated",
    cause: "age",
    changed: [],
  }]);
});

Deno.test("a command writes a resource only if nobody else has changed it since the preview", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web");
  const stamps = await readStamps(fleet.store, [WEB]);
  const [mine, theirs] = [stampCheckingStore(fleet.store, stamps), stampCheckingStore(fleet.store, stamps)];
  const version = async () => (await fleet.store.get(WEB.kind, WEB.name))?.metadata.resourceVersion ?? "";
  assert(!(await mine.changeSpec(WEB.kind, WEB.name, { soakSeconds: 1 }, "99999")).ok);
  for (const soakSeconds of [2, 3]) {
    assert((await theirs.changeSpec(WEB.kind, WEB.name, { soakSeconds }, await version())).ok);
  }
  assertEquals((await readChanged(fleet.store, stamps)).length, 1);
  const overwrite = async () => await mine.changeSpec(WEB.kind, WEB.name, { soakSeconds: 1 }, await version());
  await assertRejects(overwrite, Error, "changed since your preview");
});

Deno.test("a hold or a pending removal outdates a preview, and a rollout's progress does not", async () => {
  const counts = { targets: 2, ready: 0, pending: 2, failed: 0, observedGeneration: 1 };
  const retained = { devices: 2, generation: 1, removeAt: ago(-3_600_000) };
  for (
    const [change, kind] of [
      [{ ready: 1, pending: 1 }, "done"],
      [{ rollout: heldRollout("CanaryFailed") }, "outdated"],
      [{ retained }, "outdated"],
    ] as const
  ) {
    const fleet = await MemoryFleet.open();
    await fleet.deployment("web", {}, counts);
    const preview = new Previews(systemClock).add({ ...PROPOSAL, stamps: await readStamps(fleet.store, [WEB]) });
    const version = (await fleet.store.get(WEB.kind, WEB.name))?.metadata.resourceVersion ?? "";
    assert((await fleet.store.replaceStatus(WEB.kind, WEB.name, { ...counts, ...change }, version)).ok);
    await preview.confirm(fleet.store, succeed);
    assertEquals(preview.outcome?.kind, kind);
  }
});
