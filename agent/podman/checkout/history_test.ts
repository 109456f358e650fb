/** Plays the story at the top of `history.ts`, and compares each record with the one that is printed there. */
import { assert, assertEquals } from "@std/assert";
import { systemClock } from "../../../lib/deadline.ts";
import { FakeCheckoutStorage } from "../../../testing/fakes/fake_checkout_storage.ts";
import { releaseOf, SITE, siteWith } from "../../../testing/samples/checkout_samples.ts";
import { idOf, NO_CHECKOUT, parseRecord, treeOf } from "./record.ts";
import { VolumeCheckouts } from "./volume_checkouts.ts";

const V1 = { "app.conf": "conf 1", "index.html": "page 1" };
const V2 = { "app.conf": "conf 2", "index.html": "page 2" };
const TREE_NAMES = { [NO_CHECKOUT]: "none", [treeIdOf(V1)]: "v1", [treeIdOf(V2)]: "v2" };

function treeIdOf(files: typeof V1): string {
  return idOf(treeOf(siteWith(files).checkout?.files ?? []));
}

/** The volume's record in the story's notation, on one line. */
async function storedRecord(storage: FakeCheckoutStorage): Promise<string> {
  const record = parseRecord(await storage.readRecord(SITE));
  assert(record !== undefined);
  const words = ["tree", TREE_NAMES[record.treeId], "history"];
  for (const { entries, from, number, to } of record.history) {
    words.push(`${number}: ${TREE_NAMES[from]} to ${TREE_NAMES[to]}`);
    words.push(entries.map(({ kind, path }) => `${path} ${kind}`).join(", "));
  }
  const restored = Object.entries(record.restored).map(([path, { earlier }]) => `${path} from ${earlier}`);
  if (restored.length > 0) words.push("restored", restored.join(", "));
  return words.filter((word) => word !== "").join(" ");
}

/** The records that the story prints as indented blocks, each on one line. */
async function printedRecords(): Promise<string[]> {
  const source = await Deno.readTextFile(new URL("./history.ts", import.meta.url));
  const blocks = source.match(/(^ \* {8}.*\n)+/gm) ?? [];
  return blocks.map((block) => block.replace(/[\s*]+/g, " ").trim());
}

Deno.test("a release, an edit, a second release and an undo leave the records that history.ts prints", async () => {
  const [afterV1, afterV2, afterUndo] = await printedRecords();
  const storage = new FakeCheckoutStorage();
  const volume = storage.volume(SITE);
  const checkouts = new VolumeCheckouts(storage, systemClock);

  await checkouts.apply(releaseOf(V1));
  assertEquals(await storedRecord(storage), afterV1);

  volume.write({ "app.conf": "edited" });
  assertEquals(await storedRecord(storage), afterV1);

  await checkouts.apply(releaseOf(V2));
  assertEquals(await storedRecord(storage), afterV2);
  assertEquals(volume.read(), V2);
  assertEquals(volume.read("saved"), { "2/app.conf": "edited" });
  assertEquals(volume.below("state/originals").length, 1);

  await checkouts.apply(releaseOf(V1));
  assertEquals(await storedRecord(storage), afterUndo);
  assertEquals(volume.read(), { ...V1, "app.conf": "edited" });
  assertEquals(volume.read("saved"), {});
});
