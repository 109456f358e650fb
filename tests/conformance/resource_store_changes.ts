/**
 * How every resource store reports changes.
 *
 * @module
 */
import { assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { device, EventTaker, made, type RegisterTest, SPEC } from "../../testing/conformance/store_subject.ts";

export function testChanges(test: RegisterTest): void {
  test("changes() reports everything, or only what a watch has not yet delivered", async (store, world) => {
    const d1 = made(await store.create("Device", device("d1")));
    const d2 = made(await store.create("Device", device("d2")));
    const told = made(await store.create("Device", device("d3")));
    const changed = made(await store.replace("Device", device("d2", ["edge"]), d2.metadata.resourceVersion));
    const release = made(await store.create("AgentRelease", { name: "stable", labels: {}, spec: SPEC }));
    await world.corrupt?.("Device", "d4");
    const changes = async (since: string | null) => {
      const found = new Map<string, unknown>();
      const cachedVersions = () =>
        [d1, d2, told].map(({ metadata }) => [metadata.name, metadata.resourceVersion] as const);
      const span = { since, notOlderThan: release.metadata.resourceVersion, cachedVersions };
      await store.changes("Device", span, (event) => {
        if (event.kind === "put") found.set(event.resource.metadata.name, event.resource);
        else found.set(event.name, event.kind);
      });
      return found;
    };
    const unreadable = world.corrupt === undefined ? [] : ["d4"];
    assertEquals([...(await changes(null)).keys()].sort(), ["d1", "d2", "d3", ...unreadable]);
    await store.delete("Device", "d1");
    const found = await changes(told.metadata.resourceVersion);
    // What was reported last may come again.
    found.delete("d3");
    assertEquals([...found.keys()].sort(), ["d1", "d2", ...unreadable]);
    assertEquals([found.get("d1"), found.get("d2")], ["delete", changed]);
  });

  test("changes() fails if the store is behind what the caller has seen", async (store) => {
    const { metadata: { resourceVersion } } = made(await store.create("Device", device("d1")));
    const changes = (notOlderThan: string) => store.changes("Device", { since: null, notOlderThan }, () => {});
    await changes(resourceVersion);
    const error = await assertRejects(() => changes(`${resourceVersion}0`), FleetError);
    assertEquals([error.code, error.retry], ["E_STORE_BEHIND", "transient"]);
  });
}

export function testWatch(test: RegisterTest): void {
  test("a watch reports existing resources, then every change, of its own kind only", async (store) => {
    made(await store.create("Device", device("d1")));
    made(await store.create("Device", device("gone")));
    await store.delete("Device", "gone");
    made(await store.create("AgentRelease", { name: "stable", labels: {}, spec: SPEC }));
    const events = new EventTaker(store, "Device");
    const start = await events.takeUntil("current");
    assertEquals(start.filter((event) => event !== "delete gone"), ["put d1 1", "current"]);
    const created = made(await store.create("Device", device("d2")));
    assertEquals(await events.next(), "put d2 1");
    made(await store.replace("Device", device("d2", ["edge"]), created.metadata.resourceVersion));
    assertEquals(await events.next(), "put d2 2");
    await store.delete("Device", "d1");
    assertEquals(await events.next(), "delete d1");
    await events.end();
  });

  test("a watch of an empty store is current at once", async (store) => {
    const events = new EventTaker(store, "AgentRelease");
    assertEquals(await events.next(), "current");
    await events.end();
  });

  test("a watch reports unreadable documents and continues", async (store, world) => {
    if (world.corrupt === undefined) return;
    await world.corrupt("Device", "d1");
    const events = new EventTaker(store, "Device");
    assertEquals(await events.takeUntil("current"), ["malformed d1", "current"]);
    made(await store.create("Device", device("d2")));
    assertEquals(await events.next(), "put d2 1");
    await world.corrupt("Device", "d2");
    assertEquals(await events.next(), "malformed d2");
    await store.delete("Device", "d2");
    assertEquals(await events.next(), "delete d2");
    await events.end();
  });
}
