/** Checkouts on the fake storage: power cuts, a full disk, and the rules of returns. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { FakeCheckoutStorage } from "../../../testing/fakes/fake_checkout_storage.ts";
import {
  EMPTY_FOLDER,
  type Files,
  LINK,
  releaseOf,
  rollbackTo,
  SHOP_ID,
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
    return new VolumeCheckouts(this.storage, { nowMs: () => 0 });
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
    await new VolumeCheckouts(storage, { nowMs: () => 0 }).apply(first);
    const owners = ["data", ...volume.below("data")].map((at) => volume.nodes.get(at)?.owner);
    assertEquals(new Set(owners), new Set(["1000:70"]), where);
  });
});

Deno.test("random releases, edits and power cuts lose no edit, and end with the release's files", async () => {
  const paths = ["a", "b", "d", "d/a", "d/b", "d/e", "d/e/a"];
  for (let seed = 0; seed < 400; seed++) {
    const random = seededRandom(seed);
    const pick = <T>(items: readonly T[]) => items[Math.floor(random() * items.length)] as T;
    const trees = [0, 1, 2].map(() => {
      const some = paths.filter(() => random() < 0.5);
      const files = some.filter((path) => !some.some((other) => path.startsWith(`${other}/`)));
      return Object.fromEntries(files.map((path) => [path, pick(["1", "2"])]));
    });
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

Deno.test("the retries of a failed release keep only the last try's writes, and push out no other copy", async () => {
  const device = new Device();
  await device.apply(releaseOf({ a: "1" }));
  device.volume.write({ a: "edit" });
  await device.apply(releaseOf({ a: "2" }));
  for (let tries = 1; tries <= 20; tries++) {
    await device.apply(releaseOf({ a: "3" }));
    device.volume.write({ a: `try ${tries}` });
    await device.apply(rollbackTo({ a: "2" }));
  }
  assertEquals(device.volume.read("saved"), { "2/a": "edit", "42/a": "try 20" });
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
