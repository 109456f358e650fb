/**
 * What checkouts do to a volume. The suite runs on the fake storage and on a real Podman.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type { ContainerEngine } from "../../agent/podman/port.ts";
import { LABELS } from "../../agent/workloads/container_labels.ts";
import { containerContent } from "../../contracts/containers/container_content.ts";
import {
  EMPTY_FOLDER,
  type Files,
  LINK,
  releaseOf,
  rollbackTo,
  SHOP_ID,
  singleFileWith,
  SITE,
  siteWith,
} from "../../testing/samples/checkout_samples.ts";

/** An engine, and the volume {@link SITE} as a program sees it. Paths have no first slash. */
export interface CheckoutWorld {
  readonly engine: ContainerEngine;
  /** Replaces what is at each path, and creates the volume and missing folders. Undefined deletes. */
  write(files: Readonly<Record<string, string | undefined>>): Promise<void>;
  read(area: "data" | "saved"): Promise<Files>;
  /** The owner and mode of a path, such as `0:0 644`. Of a folder, only its owner. */
  access(path: string): Promise<string>;
  /** Records files as the script for moving from Docker does. */
  recordCopied(paths: readonly string[]): Promise<void>;
}

const savedPaths = ({ engine }: CheckoutWorld) => engine.checkouts.savedEdits(SITE, SHOP_ID).map(({ copy }) => copy);

export const CHECKOUT_SUITE: readonly { name: string; run: (world: CheckoutWorld) => Promise<void> }[] = [{
  name: "an edit lasts until a release changes or removes its file, and a return brings it back",
  async run(world) {
    const { checkouts } = world.engine;
    const odd = "-my dir/ä 'b' $c*.conf";
    const first = { same: "1", changed: "1", "lib/removed": "1", deleted: "1", empty: "", [odd]: "1" };
    const second = { same: "1", changed: "2", deleted: "2", empty: "", [odd]: "2", added: "2" };
    await checkouts.apply(releaseOf(first));
    assertEquals(await world.read("data"), first);
    await world.write({ same: "a", changed: "b", "lib/removed": "c", deleted: undefined, added: "d", own: "e" });
    const edited = await world.read("data");

    await checkouts.apply(releaseOf(second));
    assertEquals(await world.read("data"), { ...second, same: "a", own: "e" });
    assertEquals(await world.read("saved"), { "2/added": "d", "2/changed": "b", "2/lib/removed": "c" });
    assertEquals(savedPaths(world), ["added", "changed", "lib/removed"].map((path) => `/.saved-edits/site/2/${path}`));

    await checkouts.apply(releaseOf(first));
    assertEquals([await world.read("data"), await world.read("saved"), savedPaths(world)], [edited, {}, []]);
  },
}, {
  name: "what a failed release has written is saved, and its next try starts afresh",
  async run(world) {
    const { checkouts } = world.engine;
    await checkouts.apply(releaseOf({ flows: "1" }));
    await world.write({ flows: "by a person" });
    await checkouts.apply(releaseOf({ flows: "2" }));
    await world.write({ flows: "by the failed program" });
    await checkouts.apply(rollbackTo({ flows: "1" }));
    assertEquals(await world.read("data"), { flows: "by a person" });
    await checkouts.apply(releaseOf({ flows: "2" }));
    assertEquals(await world.read("data"), { flows: "2" });
    assertEquals(await world.read("saved"), { "3/flows": "by the failed program", "4/flows": "by a person" });
  },
}, {
  name: "a link or a folder in a release's way is saved whole, and comes back",
  async run(world) {
    const { checkouts } = world.engine;
    const first = { "lib/a": "1", "lib/b": "1", file: "1", "folder/a": "1" };
    const second = { "lib/a": "2", "lib/b": "1", "file/a": "2", folder: "2" };
    await checkouts.apply(releaseOf(first));
    await world.write({ lib: LINK, "folder/own": "x" });
    const edited = await world.read("data");
    await checkouts.apply(releaseOf(second));
    assertEquals(await world.read("data"), second);
    assertEquals(await world.read("saved"), { "2/lib": LINK, "2/folder/a": "1", "2/folder/own": "x" });
    await checkouts.apply(rollbackTo(first));
    assertEquals([await world.read("data"), await world.read("saved")], [edited, {}]);
  },
}, {
  name: "at the first checkout only recorded files are edits, and dropping the checkout undoes it",
  async run(world) {
    const { checkouts } = world.engine;
    const before = { "my dir/copied": "a", "of-image": "b", "mount-point": "", other: "c" };
    await world.write(before);
    await world.recordCopied(["other", "my dir/copied", "of-image.old"]);
    const files = { "my dir/copied": "1", "of-image": "1", "mount-point": "1", "lib/new": "1" };
    await checkouts.apply(releaseOf(files));
    assertEquals(await world.read("data"), { ...files, "my dir/copied": "a", other: "c" });
    assertEquals(await world.read("saved"), { "1/of-image": "b" });

    await checkouts.apply(releaseOf(undefined, { deploymentId: crypto.randomUUID() }));
    assertEquals((await world.read("data"))["lib/new"], "1", "another deployment's mount has taken the files out");
    await checkouts.apply(rollbackTo(undefined));
    assertEquals(await world.read("data"), before);

    await checkouts.apply(releaseOf(files, { isWritable: false }));
    assertEquals(await world.read("data"), { ...files, other: "c" });
  },
}, {
  name: "a new volume belongs to its writer even if a reader comes first, and shipped files follow a new owner",
  async run(world) {
    const { checkouts } = world.engine;
    const checkout = { files: [{ target: "/bin/run", content: "1", mode: "0750" }] };
    const access = () => Promise.all(["", "bin", "bin/run"].map((path) => world.access(path)));
    await checkouts.apply(releaseOf({}, { volume: siteWith({}, { checkout, readOnly: true }), user: "7:7" }));
    assertEquals(await access(), ["0:0", "0:0", "0:0 750"]);
    await checkouts.apply(releaseOf({}, { volume: siteWith({}, { checkout }), user: "1000:70" }));
    assertEquals(await access(), ["1000:70", "1000:70", "1000:70 750"]);
    await checkouts.apply(releaseOf({}, { volume: siteWith({}, { checkout, uid: 5 }) }));
    assertEquals((await access()).slice(1), ["5:0", "5:0 750"]);
  },
}, {
  name: "a read-only volume gets the mount points that it lacks",
  async run(world) {
    const mountPoints = ["/shipped", "/lib/file"].map((path) => ({ path, isFolder: false }))
      .concat({ path: "/uploads", isFolder: true });
    await world.engine.checkouts.apply(releaseOf({ shipped: "1" }, { mountPoints }));
    assertEquals(await world.read("data"), { shipped: "1", "lib/file": "", uploads: EMPTY_FOLDER });
  },
}, {
  name: "a single file belongs to the container's user, and must be a regular file",
  async run(world) {
    const apply = (content: string) =>
      world.engine.checkouts.apply(releaseOf({}, { volume: singleFileWith(content), user: "1000:70" }));
    await apply("1");
    assertEquals(await world.access("state"), "1000:70 644");
    await world.write({ state: "replaced" });
    await apply("1");
    assertEquals(await world.read("data"), { state: "replaced" });
    for (const files of [{ state: undefined, "state/inside": "" }, { state: undefined }, { state: LINK }]) {
      await world.write(files);
      await assertRejects(() => apply("1"), Error, "state is not a regular file");
    }
    await apply("2");
    assertEquals(await world.read("data"), { state: "2" });
    assertEquals(await world.read("saved"), { "2/state": "replaced", "3/state": LINK });
  },
}, {
  name: "a single file that something else has replaced is saved, and no return restores it",
  async run(world) {
    const apply = (content: string) => world.engine.checkouts.apply(releaseOf({}, { volume: singleFileWith(content) }));
    await apply("1");
    for (const state of ["first", "first", "second"]) {
      await world.write({ state });
      await apply("1");
    }
    assertEquals([await world.read("saved"), savedPaths(world)], [{ "2/state": "first" }, [
      "/.saved-edits/site/2/state",
    ]]);
    await world.write({ state: "third" });
    await apply("2");
    assertEquals(await world.read("saved"), { "2/state": "first", "3/state": "second", "4/state": "third" });
    await apply("1");
    assertEquals(await world.read("data"), { state: "third" });
  },
}, {
  name: "a second deployment gets a volume only once the first has left it",
  async run(world) {
    const { engine } = world;
    await engine.checkouts.apply(releaseOf({ a: "1" }));
    const content = containerContent({
      name: "a",
      image: "localhost/app:1",
      command: ["true"],
      volumes: [siteWith({})],
    });
    const id = await engine.create({ ...content, name: "a", labels: { [LABELS.deploymentId]: SHOP_ID } });
    const other = releaseOf({ a: "2" }, { deploymentId: crypto.randomUUID() });
    await assertRejects(() => engine.checkouts.apply(other), Error, "another deployment has a checkout of that volume");
    assertEquals(await world.read("data"), { a: "1" });
    await engine.remove(id);
    await engine.checkouts.apply(other);
    assertEquals(await world.read("data"), { a: "2" });
  },
}, {
  name: "the copies of five releases are kept, and each path's latest",
  async run(world) {
    for (let release = 1; release <= 8; release++) {
      await world.engine.checkouts.apply(releaseOf({ "lib/often": `${release}`, once: release > 1 ? "2" : "1" }));
      await world.write({ "lib/often": `edit ${release}`, ...release === 1 && { once: "edit" } });
    }
    const recent = [4, 5, 6, 7, 8].map((number) => [`${number}/lib/often`, `edit ${number - 1}`]);
    assertEquals(await world.read("saved"), { ...Object.fromEntries(recent), "2/once": "edit" });
    assert(savedPaths(world).at(-1)?.endsWith("/2/once"));
  },
}];
