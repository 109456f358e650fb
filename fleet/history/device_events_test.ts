import { assertEquals, assertObjectMatch } from "@std/assert";
import type { DeviceEvent } from "../../contracts/history/device_history.ts";
import { deviceHistorySection } from "./device_events.ts";

/** The blocks of a history whose entries, newest first, lie a minute apart. */
function shown(...entries: [name: string, action: string, detail: string, outcome?: DeviceEvent["outcome"]][]) {
  const nowMs = Date.parse("2027-01-31T12:00:00Z");
  const history = entries.map(([name, action, detail, outcome], index) => {
    const at = new Date(nowMs - index * 60_000).toISOString();
    return { at, author: { name, command: "fleetctl" }, action, detail, ...outcome && { outcome } };
  });
  const { blocks } = deviceHistorySection(history, nowMs) as unknown as { blocks: [{ rows: string[][] }, object] };
  return { rows: blocks[0].rows.map(([, ...cells]) => cells.join(" ")), more: blocks[1] };
}

Deno.test("one person's repeated commands take one row, unless a change lies between them", () => {
  const { rows } = shown(
    ["ada", "Exec", "shop/db"],
    ["ben", "Exec", "shop/db"],
    ["ada", "PortForward", "port 22"],
    ...Array(20).fill(["ada", "Exec", "shop/api"]),
    ["ada", "Labeled", "a=1"],
    ["ada", "Labeled", "b=1"],
    ["ada", "Exec", "shop/db"],
  );
  assertEquals(rows, [
    "ada Exec shop/db, shop/api; 21 times since 2027-01-31T11:38:00.000Z",
    "ben Exec shop/db",
    "ada PortForward port 22",
    "ada Labeled a=1",
    "ada Labeled b=1",
    "ada Exec shop/db",
  ]);
});

Deno.test("only exports with the same outcome and kills share a row, and imports never do", () => {
  const { rows } = shown(
    ["ada", "VolumeExport", "pos", "Done"],
    ["ada", "VolumeExport", "deaf; killed app", "Done"],
    ["ada", "VolumeExport", "pos; killed db", "Done"],
    ["ada", "VolumeExport", "pos", "Failed"],
    ["ada", "VolumeExport", "pos", "Done"],
    ["ada", "VolumeImport", "pos", "Done"],
    ["ada", "VolumeImport", "pos", "Done"],
  );
  assertEquals(rows, [
    "ada VolumeExport (done) pos; 2 times since 2027-01-31T11:56:00.000Z",
    "ada VolumeExport (done) deaf; killed app",
    "ada VolumeExport (done) pos; killed db",
    "ada VolumeExport (failed) pos",
    "ada VolumeImport (done) pos",
    "ada VolumeImport (done) pos",
  ]);
});

Deno.test("a page counts the rows that it leaves out, and names no option", () => {
  assertObjectMatch(shown(...Array(11).fill(["ada", "Labeled", "a=1"])).more, { onPage: ["and 1 more"] });
});
