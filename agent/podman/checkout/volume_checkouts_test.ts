/** Checkouts on the fake storage: power cuts, a full disk, and the rules of returns. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { systemClock } from "../../../lib/deadline.ts";
import { FakeCheckoutStorage } from "../../../testing/fakes/fake_checkout_storage.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import {
  EMPTY_FOLDER,
  type Files,
  LINK,
  releaseOf,
  rollbackTo,
  SHOP_ID,
  singleFileWith,
  SITE,
} from "../../../testing/samples/checkout_samples.ts";
import { seededRandom } from "../../../testing/seeded_random.ts";
import { DiskFullError } from "../engine_error.ts";
import type { CheckoutRequest } from "../port.ts";
import { VolumeCheckouts } from "./volume_checkouts.ts";

class PowerCut extends Error {}

/** A device whose agent starts anew for each request. */
class Device {
  readonly storage = new FakeCheckoutStorage();
  readonly volume = this.storage.volume(SITE);

  async apply(...requests: CheckoutRequest[]): Promise<void> {
    for (const request of requests) await this.#agent().apply(request);
  }

  /** @returns false if the checkout ended before the power cut */
  async applyUntil(operations: number, request: CheckoutRequest, survives: () => boolean): Promise<boolean> {
    this.storage.before = () => {
      if (operations-- === 0) throw new PowerCut();
    };
    try {
      await this.apply(request);
      return false;
    } catch (error) {
      if (!(error instanceof PowerCut)) throw error;
      return true;
    } finally {
      this.storage.before = () => {};
      this.volume.powerCut(survives);
    }
  }

  /** The contents of the copies that the status names. A folder's copy gives those of its files. */
  async namedEdits(): Promise<string[]> {
    const agent = this.#agent();
    await agent.load([SITE]);
    return agent.savedEdits(SITE, SHOP_ID).flatMap(({ copy }) => {
      const name = copy.replace(`/.saved-edits/${SITE}/`, "");
      const found = Object.entries(this.volume.read("saved")).filter(([path]) => `${path}/`.startsWith(`${name}/`));
      assert(found.length > 0, `${copy} is named, and missing`);
      return found.map(([, text]) => text);
    }).sort();
  }

  /** The volume's files. A power cut may leave empty folders. */
  get files(): Files {
    return Object.fromEntries(Object.entries(this.volume.read()).filter(([, text]) => text !== EMPTY_FOLDER));
  }

  #agent(): VolumeCheckouts {
    return new VolumeCheckouts(this.storage, systemClock);
  }
}

const OLD = { same: "1", clean: "1", edited: "1", deleted: "1", "lib/gone": "1", "link/a": "1", "link/b": "1", x: "1" };
const NEW = { same: "1", clean: "2", edited: "2", deleted: "2", "link/a": "2", "link/b": "1", "x/y": "2", added: "2" };
const THIRD = { same: "1", clean: "3", edited: "3", deleted: "3", "link/a": "3", "link/b": "1", x: "3", added: "3" };
const EDITS = { same: "a", edited: "b", deleted: undefined, "lib/gone": "c", link: LINK, added: "d", own: "e" };
const UNTOUCHED = { same: "a", own: "e" };
const DISPLACED = [LINK, "b", "c", "d"];

async function editedDevice(): Promise<Device> {
  const device = new Device();
  await device.apply(releaseOf(OLD));
  device.volume.write(EDITS);
  return device;
}

/** Cuts the power before each operation of a request. Of the unsynced ones, all, none or some reach the disk. */
async function afterEachCut(
  prepare: () => Promise<Device>,
  request: CheckoutRequest,
  check: (device: Device, where: string) => Promise<void>,
): Promise<void> {
  for (const [seed, share] of [1, 0, 0.5, 0.5, 0.8].entries()) {
    const random = seededRandom(seed);
    let isCut = true;
    for (let operations = 0; isCut; operations++) {
      const device = await prepare();
      isCut = await device.applyUntil(operations, request, () => random() < share);
      await check(device, `after ${operations} operations, with seed ${seed}`);
    }
  }
}

Deno.test("a release that a power cut interrupts anywhere can be finished, rolled back or replaced", async () => {
  const edited = (await editedDevice()).files;
  await afterEachCut(editedDevice, releaseOf(NEW), async (device, where) => {
    await device.apply(rollbackTo(OLD));
    assertEquals([device.files, await device.namedEdits()], [edited, []], where);
  });
  for (const files of [NEW, THIRD]) {
    await afterEachCut(editedDevice, releaseOf(NEW), async (device, where) => {
      await device.apply(releaseOf(files));
      assertEquals([device.files, await device.namedEdits()], [{ ...files, ...UNTOUCHED }, DISPLACED], where);
      await device.apply(rollbackTo(OLD));
      assertEquals(device.files, edited, where);
    });
  }
});

Deno.test("a rollback that a power cut interrupts anywhere brings every edit back", async () => {
  const edited = (await editedDevice()).files;
  const failed = async () => {
    const device = await editedDevice();
    await device.apply(releaseOf(NEW));
    device.volume.write({ edited: "by the failed program" });
    return device;
  };
  await afterEachCut(failed, rollbackTo(OLD), async (device, where) => {
    await device.apply(rollbackTo(OLD));
    assertEquals([device.files, await device.namedEdits()], [edited, ["by the failed program"]], where);
    await device.apply(releaseOf(NEW));
    assertEquals(device.files, { ...NEW, ...UNTOUCHED }, where);
  });
});

Deno.test("a first checkout that a power cut interrupts keeps the copied files, and gives the rest their owner", async () => {
  const moved = async () => {
    const device = new Device();
    device.volume.write({ edited: "copied", clean: "of the image" });
    device.volume.copied.add("data/edited");
    return device;
  };
  await afterEachCut(moved, releaseOf(OLD), async (device, where) => {
    await device.apply(releaseOf(OLD));
    assertEquals([device.files, await device.namedEdits()], [{ ...OLD, edited: "copied" }, ["of the image"]], where);
  });
  const first = releaseOf(OLD, { user: "1000:70" });
  await afterEachCut(async () => new Device(), first, async ({ volume, storage }, where) => {
    await new VolumeCheckouts(storage, systemClock).apply(first);
    const owners = ["data", ...volume.below("data")].map((at) => volume.nodes.get(at)?.owner);
    assertEquals(new Set(owners), new Set(["1000:70"]), where);
  });
});

/** Seeded draws of numbers, of items, and of trees that have some of `paths`. */
function drawsOf(seed: number, paths: string[]) {
  const random = seededRandom(seed);
  const pick = <T>(items: readonly T[]) => items[Math.floor(random() * items.length)] as T;
  const tree = (text?: string): Files => {
    const some = paths.filter(() => random() < 0.5);
    const files = some.filter((path) => !some.some((other) => path.startsWith(`${other}/`)));
    return Object.fromEntries(files.map((path) => [path, text ?? pick(["1", "2"])]));
  };
  return { pick, random, tree };
}

Deno.test("random releases, edits and power cuts lose no edit, and end with the release's files", async () => {
  const paths = ["a", "b", "d", "d/a", "d/b", "d/e", "d/e/a"];
  for (let seed = 0; seed < 400; seed++) {
    const { pick, random, tree } = drawsOf(seed, paths);
    const trees = [tree(), tree(), tree()];
    const device = new Device();
    const written: string[] = [];
    const write = (path: string, text: string) => {
      device.volume.write({ [path]: text });
      written.push(path);
    };
    const editsIn = (texts: string[]) => texts.filter((text) => text.startsWith("edit")).sort();
    const allEdits = async () => editsIn([...Object.values(device.files), ...await device.namedEdits()]);
    // Three trees are too few for any copy to expire.
    for (let round = 0; round < 4; round++) {
      const request = releaseOf(pick(trees));
      const before = await allEdits();
      while (random() < 0.6) {
        await device.applyUntil(
          Math.floor(random() * 20),
          pick([request, releaseOf(pick(trees))]),
          () => random() < 0.7,
        );
        // A container that the boot has started writes before the agent is back.
        const path = pick(["a", "b"]);
        if (random() < 0.7 || path in device.files) continue;
        write(path, `edit ${before.length} at boot`);
        before.push(`edit ${before.length} at boot`);
      }
      await device.apply(request);
      assertEquals(await allEdits(), before.sort(), `seed ${seed}`);
      for (const { content, target } of request.volume.checkout?.files ?? []) {
        const path = target.slice(1);
        const isTouched = written.some((one) => `${one}/`.startsWith(`${path}/`) || path.startsWith(`${one}/`));
        assert(isTouched || device.files[path] === content, `seed ${seed}: ${target}`);
      }
      write(pick(paths), `edit ${round}`);
    }
  }
});

Deno.test("on a full disk a release fails before it changes anything, and a return still works", async () => {
  const device = await editedDevice();
  const edited = device.files;
  await device.apply(releaseOf(NEW));
  device.storage.isFull = () => true;
  await assertRejects(() => device.apply(releaseOf(THIRD)), DiskFullError);
  assertEquals(device.files, { ...NEW, ...UNTOUCHED });
  await device.apply(releaseOf(OLD));
  assertEquals(device.files, edited);
});

Deno.test("a return over several releases restores the edits that each of them displaced", async () => {
  const device = new Device();
  await device.apply(releaseOf({ a: "1", b: "1" }));
  device.volume.write({ a: "edit of a", b: "edit of b" });
  await device.apply(releaseOf({ a: "2", b: "1" }), releaseOf({ a: "2", b: "2" }), releaseOf({ a: "1", b: "1" }));
  assertEquals(device.files, { a: "edit of a", b: "edit of b" });
});

Deno.test("a new release wins, although one of its files is an old one", async () => {
  const device = new Device();
  await device.apply(releaseOf({ a: "1", b: "1" }));
  device.volume.write({ a: "edit" });
  await device.apply(releaseOf({ a: "2", b: "1" }), releaseOf({ a: "1", b: "3" }));
  assertEquals([device.files, await device.namedEdits()], [{ a: "1", b: "3" }, ["edit"]]);
});

Deno.test("an edit stays saved if a return puts an older file where its folder was", async () => {
  const device = new Device();
  await device.apply(releaseOf({ a: "1" }));
  device.volume.write({ lib: "a file" });
  await device.apply(releaseOf({ "lib/a": "2" }));
  device.volume.write({ "lib/b": "edit" });
  await device.apply(releaseOf({ "lib/a": "2", "lib/b": "3" }), releaseOf({ a: "1" }));
  assertEquals([device.files, await device.namedEdits()], [{ a: "1", lib: "a file" }, ["edit"]]);
});

Deno.test("a return restores no folder of a later time in place of the release's files", async () => {
  const device = new Device();
  await device.apply(releaseOf({ "d/e/a": "1" }), releaseOf({ "d/e": "2" }));
  device.volume.write({ "d/own": "edit" });
  await device.apply(releaseOf({ d: "3" }), releaseOf({ "d/e/a": "1" }));
  assertEquals(device.files, { "d/e/a": "1" });
  assert((await device.namedEdits()).includes("edit"));
});

Deno.test("an undo that fails at first restores the edits at its next try", async () => {
  const device = new Device();
  await device.apply(releaseOf({ a: "1" }));
  device.volume.write({ a: "edit" });
  await device.apply(releaseOf({ a: "2" }), releaseOf({ a: "1" }), rollbackTo({ a: "2" }), releaseOf({ a: "1" }));
  assertEquals(device.files, { a: "edit" });
});

Deno.test("the retries of a failed release keep only the first and last try's writes, and push out no other copy", async () => {
  const device = new Device();
  await device.apply(releaseOf({ a: "1" }));
  device.volume.write({ a: "edit" });
  await device.apply(releaseOf({ a: "2" }));
  for (let tries = 1; tries <= 20; tries++) {
    await device.apply(releaseOf({ a: "3" }));
    device.volume.write({ a: `try ${tries}` });
    await device.apply(rollbackTo({ a: "2" }));
  }
  assertEquals(device.volume.read("saved"), { "2/a": "edit", "4/a": "try 1", "42/a": "try 20" });
});

Deno.test("hundreds of releases leave five originals, and an edit that a release adopts is not reported", async () => {
  const device = new Device();
  for (let release = 0; release < 200; release++) {
    await device.apply(releaseOf({ [`assets/${release}/app.js`]: "1", flows: `${release}` }));
    device.volume.write({ flows: `${release + 1}` });
  }
  assertEquals(device.volume.read(), { "assets/199/app.js": "1", flows: "200" });
  assertEquals([device.volume.below("state/originals").length, await device.namedEdits()], [2 * 5, []]);
});

Deno.test("a deleted copy gives way to the release's file, and a lost record costs no edit", async () => {
  const device = new Device();
  await device.apply(releaseOf({ a: "1", b: "1" }));
  device.volume.write({ a: "first", b: "second" });
  await device.apply(releaseOf({ a: "2", b: "2" }));
  device.volume.write({ "2/a": undefined }, "saved");
  await device.apply(releaseOf({ a: "1", b: "1" }));
  assertEquals(device.files, { a: "1", b: "second" });

  await device.apply(releaseOf({ a: "2", b: "2" }));
  device.volume.write({ b: "third" });
  device.volume.write({ record: "{" }, "state");
  await device.apply(releaseOf({ a: "2", b: "2" }));
  assertEquals(device.volume.read("saved"), { "4/b": "second", "5/b": "third" });
});

Deno.test("an edit of a release that has crashed outlasts any number of further failures", async () => {
  const device = new Device();
  await device.apply(releaseOf({ a: "1" }));
  for (const [index, failure] of (["crashes", "crashes", "crashes", "trial", "trial", "trial"] as const).entries()) {
    await device.apply(releaseOf({ a: "2" }));
    device.volume.write({ a: `${failure} ${index}` });
    await device.apply(rollbackTo({ a: "1" }, failure));
  }
  assertEquals(await device.namedEdits(), ["crashes 0", "crashes 1", "crashes 2", "trial 3", "trial 5"]);
});

Deno.test("files that no release has shipped never expire", async () => {
  const device = new Device();
  await device.apply(releaseOf({ "d/a": "1", e: "1" }));
  device.volume.write({ "d/db": "beside a shipped file", "e/db": "in place of a shipped file", f: "in the way" });
  for (let release = 2; release < 10; release++) {
    await device.apply(releaseOf({ d: `${release}`, e: `${release}`, f: `${release}` }));
    device.volume.write({ d: "edit", e: "edit", f: "edit" });
  }
  const unshipped = (await device.namedEdits()).filter((text) => text !== "edit");
  assertEquals(unshipped, ["1", "beside a shipped file", "in place of a shipped file", "in the way"]);
});

Deno.test("the retry of a failed return restores the edits that it left alone, and not what it tore", async () => {
  const [first, second] = [{ a: "1", b: "1", c: "1" }, { a: "2", b: "2", c: "2" }];
  const device = new Device();
  await device.apply(releaseOf(first), releaseOf(second));
  device.volume.write({ b: "edit", c: undefined });
  await device.apply(releaseOf(first), releaseOf(second));
  for (let tries = 0; tries < 4; tries++) {
    device.volume.write({ a: "torn" });
    await device.apply(rollbackTo(first), releaseOf(second));
    assertEquals(device.files, { a: "2", b: "edit" });
  }
});

Deno.test("the retries of a failed return over several releases restore its edit, and do not grow the record", async () => {
  const [first, last] = [{ a: "1" }, { a: "4" }];
  const device = new Device();
  await device.apply(releaseOf(first));
  device.volume.write({ a: "edit" });
  await device.apply(releaseOf({ a: "2" }), releaseOf({ a: "1", b: "3" }), releaseOf(last));
  const sizes = [];
  for (let tries = 0; tries < 40; tries++) {
    await device.apply(releaseOf(first));
    assertEquals(device.files, { a: "edit" });
    await device.apply(rollbackTo(last));
    sizes.push((await device.storage.readRecord(SITE))?.length);
  }
  assertEquals(sizes.at(-1), sizes[20]);
});

Deno.test("an empty checkout hides the image's files, and only dropping it brings them back", async () => {
  const device = new Device();
  device.volume.write({ "default.conf": "of the image" });
  await device.apply(releaseOf({ "default.conf": "1" }), releaseOf({}));
  assertEquals(device.files, {});
  await device.apply(releaseOf(undefined));
  assertEquals(device.files, { "default.conf": "of the image" });
});

Deno.test("a copied file gives way to a release after the first, and is back once the checkout is dropped", async () => {
  for (const first of [{}, { a: "1" }] as Files[]) {
    const device = new Device();
    device.volume.write({ a: "copied" });
    device.volume.copied.add("data/a");
    await device.apply(releaseOf(first), releaseOf({ a: "2" }));
    assertEquals([device.files, await device.namedEdits()], [{ a: "2" }, ["copied"]]);
    await device.apply(releaseOf(undefined));
    assertEquals([device.files, await device.namedEdits()], [{ a: "copied" }, []]);
  }
});

Deno.test("a return restores the edit of a file that a later release has reverted, unless it has a newer one", async () => {
  const [first, third] = [{ a: "1", b: "1" }, { a: "1", b: "2" }];
  const reverted = async () => {
    const device = new Device();
    await device.apply(releaseOf(first));
    device.volume.write({ a: "edit" });
    await device.apply(releaseOf({ a: "2", b: "1" }), releaseOf(third));
    return device;
  };
  await afterEachCut(reverted, releaseOf(first), async (device, where) => {
    await device.apply(releaseOf(first));
    assertEquals(device.files, { a: "edit", b: "1" }, where);
    await device.apply(rollbackTo(third));
    assertEquals([device.files, await device.namedEdits()], [third, ["edit"]], where);
  });
  const device = await reverted();
  device.volume.write({ a: "newer" });
  await device.apply(releaseOf(first));
  assertEquals([device.files, await device.namedEdits()], [{ a: "newer", b: "1" }, ["edit"]]);
});

Deno.test("among random releases and failures, a return restores its edits, and a retry no torn file", async () => {
  const paths = ["a", "b", "c"];
  for (const seed of [...Array(200).keys(), 551]) {
    const { pick, random, tree } = drawsOf(seed, paths);
    const where = `seed ${seed}`;
    // Four trees are too few for any copy to expire.
    const trees = [...new Map([tree(), tree(), tree(), tree()].map((one) => [JSON.stringify(one), one])).values()];
    const device = new Device();
    const edits: string[] = [];
    const whenLeft = new Map<Files, Files>();
    let current = pick(trees);
    await device.apply(releaseOf(current));
    for (let round = 0; round < 12; round++) {
      const path = pick(paths);
      if (path in current && !device.files[path]?.startsWith("edit") && random() < 0.6) {
        device.volume.write({ [path]: `edit ${round}` });
        edits.push(`edit ${round}`);
      }
      const [before, next] = [device.files, pick(trees)];
      if (next === current) continue;
      whenLeft.set(current, before);
      await device.apply(releaseOf(next));
      for (const [path, shipped] of Object.entries(next)) {
        const [found = "", former] = [device.files[path], whenLeft.get(next)?.[path]];
        const hasLasted = current[path] === shipped && found === before[path] && found.startsWith("edit");
        if (former?.startsWith("edit") && !hasLasted) assertEquals(found, former, `${where}, round ${round}`);
        assert(found === shipped || found.startsWith("edit"), `${where}: ${path} is ${found}`);
      }
      if (random() < 0.3) {
        const changed = paths.filter((path) => device.files[path] === next[path] && next[path] !== current[path]);
        for (const path of changed.filter((path) => path in next)) device.volume.write({ [path]: "torn" });
        await device.apply(rollbackTo(current, pick(["trial", "crashes"] as const)));
        assertEquals(device.files, before, `${where}, rollback ${round}`);
      } else current = next;
      const kept = [...Object.values(device.files), ...await device.namedEdits()];
      assertEquals(edits.filter((edit) => !kept.includes(edit)), [], where);
    }
  }
});

Deno.test("many random releases lose no file that they did not ship, and no path's latest edit", async () => {
  const paths = ["a", "d", "d/a", "d/e", "d/e/a"];
  for (let seed = 0; seed < 60; seed++) {
    const { pick, random, tree } = drawsOf(seed, paths);
    const where = `seed ${seed}`;
    const device = new Device();
    const unshipped = new Set<string>();
    const latest = new Map<string, string>();
    let current: Files = {};
    for (let round = 0; round < 20; round++) {
      const [before, next] = [device.files, tree(`${round}`)];
      await device.apply(releaseOf(next));
      const isRolledBack = random() < 0.3;
      if (isRolledBack) await device.apply(rollbackTo(current));
      for (const [path, text] of Object.entries(before).filter(([, text]) => text.startsWith("edit"))) {
        if (path in current) latest.set(path, text);
        else unshipped.add(text);
      }
      if (!isRolledBack) current = next;
      const kept = [...Object.values(device.files), ...await device.namedEdits()];
      assertEquals([...unshipped, ...latest.values()].filter((text) => !kept.includes(text)), [], where);
      const path = pick([...paths, "d/db"]);
      const clashes = (other: string) => other.startsWith(`${path}/`) || path.startsWith(`${other}/`);
      const isFree = !Object.keys(device.files).some(clashes) && !device.files[path]?.startsWith("edit");
      if (isFree) device.volume.write({ [path]: `edit ${round}` });
    }
  }
});

Deno.test("a checkout that takes minutes keeps reporting progress, and stops when it ends", async () => {
  const [storage, clock] = [new FakeCheckoutStorage(), new FakeClock()];
  const slow = Promise.withResolvers<void>();
  storage.before = () => slow.promise;
  let reports = 0;
  const applied = new VolumeCheckouts(storage, clock).apply(releaseOf({ a: "1" }), () => reports++);
  await clock.advance(180_000);
  assertEquals(reports, 18);
  slow.resolve();
  await applied;
  await clock.advance(180_000);
  assertEquals(reports, 19);
});

Deno.test("a power cut anywhere loses neither a single file nor the copy that it has replaced", async () => {
  const release = (content: string) => releaseOf({}, { volume: singleFileWith(content) });
  const withReplacedFile = async () => {
    const device = new Device();
    await device.apply(release("1"));
    device.volume.write({ state: "mounted" });
    await device.apply(release("1"));
    device.volume.write({ state: "replacement" });
    return device;
  };
  await afterEachCut(withReplacedFile, release("2"), async (device, where) => {
    await device.apply(release("1"));
    assertEquals([device.files, await device.namedEdits()], [{ state: "replacement" }, ["mounted"]], where);
    assert(await device.storage.isSameFile(SITE, "data/state", "state/mounted"), where);
  });
});
