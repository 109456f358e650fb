/** With which version a replacement begins while a rollout is under way. */
import { assertEquals } from "@std/assert";
import { BUILDS, specOf, type Traits } from "./changes.ts";
import { GROUP } from "./truth.ts";
import { World } from "./world.ts";

const TRAITS = { build: BUILDS[0], installS: 20, timeZone: "UTC" };
/** The world begins at midnight. */
const CLOSED = { start: "12:00", end: "13:00" };
const OPEN = { start: "00:00", end: "01:00" };

class Shop implements AsyncDisposable {
  readonly world = new World(10);
  /** The contents that the successor has started, in order. */
  readonly started: number[] = [];

  /** A canary and another till, which run the first content, and a spare in no group. */
  static async open(spare: Partial<Traits> = {}): Promise<Shop> {
    const shop = new Shop();
    const { started, world } = shop;
    await world.add("canary", TRAITS, { canary: "true" });
    await world.add("other", TRAITS);
    await world.add("spare", { ...TRAITS, ...spare });
    const version = (await world.store.get("Device", "spare"))?.metadata.resourceVersion ?? "";
    await world.store.changeSpec("Device", "spare", { groups: [] }, version);
    world.onStart = ({ content, machine }) => {
      if (machine.id === "spare" && started.at(-1) !== content) started.push(content);
    };
    await world.startOperator();
    await world.run(35);
    await world.setSecret(GROUP, "first");
    await shop.apply({ ...specOf("deployment", 1), soakSeconds: 0 });
    return shop;
  }

  async apply(spec: object): Promise<void> {
    await this.world.command("apply -f -", await this.world.edited("deployment", spec));
    await this.world.run(180);
  }

  /** Follows the steps of a move, in which the old device has lost its entry before the successor gets one. */
  async replace(old: string): Promise<void> {
    const { world } = this;
    const replace = `device replace ${old} spare --yes`;
    for (const line of ["device hold spare --reason move", replace, replace, "device unhold spare"]) {
      await world.command(line);
      await world.run(60);
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.world.stopOperators();
  }
}

for (const old of ["canary", "other"]) {
  Deno.test(`the successor of a device that waited for its window (${old}) starts the stable version, and waits too`, async () => {
    await using shop = await Shop.open();
    await shop.apply({ ...specOf("deployment", 2), window: CLOSED });
    await shop.replace(old);
    await shop.world.run(300);
    assertEquals(shop.started, [1]);
    await shop.apply({ window: OPEN });
    await shop.world.run(180);
    assertEquals(shop.started, [1, 2]);
  });
}

Deno.test("a successor starts the version that its predecessor ran, although it is not stable and the rollout is stopped", async () => {
  await using shop = await Shop.open();
  await shop.apply({ ...specOf("deployment", 2), soakSeconds: 3_600 });
  await shop.apply({ window: CLOSED, paused: true });
  await shop.replace("canary");
  assertEquals(shop.started, [2]);
});

Deno.test("a successor starts its predecessor's version also if that device was retired long before", async () => {
  await using shop = await Shop.open();
  await shop.apply({ ...specOf("deployment", 2), soakSeconds: 3_600 });
  await shop.apply({ window: CLOSED, paused: true });
  await shop.world.command("device retire canary --yes");
  await shop.world.run(300);
  await shop.replace("canary");
  assertEquals(shop.started, [2]);
});

Deno.test("a successor skips the stable version if its predecessor ran a later one that has left the spec", async () => {
  await using shop = await Shop.open();
  await shop.apply({ ...specOf("deployment", 2), soakSeconds: 3_600 });
  await shop.apply({ ...specOf("deployment", 3), window: CLOSED });
  await shop.replace("canary");
  assertEquals(shop.started, [3]);
});

for (const [kept, soakSeconds, started] of [["a stable", 0, [2]], ["an unstable", 3_600, []]] as const) {
  Deno.test(`a successor starts nothing older than ${kept} version that its predecessor kept after a failure`, async () => {
    await using shop = await Shop.open();
    await shop.apply({ ...specOf("deployment", 2), soakSeconds });
    shop.world.flaws.set(3, { symptom: "neverStarts", afterS: 0 });
    await shop.apply(specOf("deployment", 3));
    await shop.apply({ paused: true });
    await shop.replace("canary");
    assertEquals(shop.started, [...started]);
    await shop.apply({ ...specOf("deployment", 4), paused: false });
    assertEquals(shop.started, [...started, 4]);
  });
}

Deno.test("a successor that already runs the stable version catches up with its predecessor at once", async () => {
  await using shop = await Shop.open();
  await shop.apply({ ...specOf("deployment", 2), soakSeconds: 3_600 });
  await shop.apply({ window: CLOSED });
  await shop.world.command("device replace canary other --yes");
  await shop.world.run(60);
  assertEquals(shop.world.machines.get("other")?.runs.deployment?.content, 2);
});

Deno.test("an undo takes a successor back like any other device", async () => {
  await using shop = await Shop.open();
  await shop.apply({ ...specOf("deployment", 2), soakSeconds: 3_600 });
  await shop.replace("canary");
  await shop.world.command("deployment undo web --yes");
  await shop.world.run(180);
  assertEquals(shop.started, [2, 1]);
});

Deno.test("a successor on hold downloads its images while the old device serves, and starts nothing until the hold ends", async () => {
  await using shop = await Shop.open({ schema: 7, installS: 120 });
  const { world } = shop;
  await shop.apply({ ...specOf("deployment", 2), window: CLOSED });
  await world.command("device hold spare --reason move");
  const replacing = world.fleetctl("device replace canary spare --yes");
  await world.run(100);
  const [old, spare] = [world.machines.get("canary"), world.machines.get("spare")];
  assertEquals([old?.runs.deployment?.content, spare?.workload.download?.state], [1, "pulling"]);
  await world.run(60);
  assertEquals((await replacing).code, 0);

  await world.run(4_000);
  assertEquals([old?.runs.deployment, shop.started], [undefined, []]);
  assertEquals((await world.status()).findings.filter(({ urgent }) => urgent), []);
  await world.command("device unhold spare");
  await world.run(20);
  assertEquals(shop.started, [1]);
});

Deno.test("a former successor that is on hold after a restore keeps the report of what it runs", async () => {
  await using shop = await Shop.open({ schema: 7 });
  const { world } = shop;
  await world.command("device replace canary spare --yes");
  await world.run(90);
  await world.command("device hold spare --reason repair");
  await world.restore(world.backUp());
  await world.startOperator();
  await world.run(300);
  assertEquals(world.machines.get("spare")?.workload.statusOf("deployment")?.phase, "ready");
});
