import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { LABEL_VALUE_MAX_CHARS, LABELS_MAX, RESOURCE_NAME_MAX_CHARS } from "../../../contracts/core/limits.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { EXIT } from "../../errors.ts";

const apply = (fleet: MemoryFleet, text: string, flags = "") =>
  runLine(fleet, `apply -f - ${flags}`, { readInput: () => Promise.resolve(new TextEncoder().encode(text)) });
const regroup = (text: string) => text.replace("- edge", "- depot");

async function exportTill() {
  const fleet = await MemoryFleet.open();
  await fleet.device("till", ["edge"], sampleDeviceStatus(), { site: "lab" });
  const { out: text } = await runLine(fleet, "get device till -o yaml");
  return { fleet, text, stored: () => fleet.store.get("Device", "till") };
}

Deno.test("apply refuses a manifest that would undo a change to a label since its export", async () => {
  for (
    const [edit, change, mend] of [
      ["site=paris --overwrite", "site: lab -> paris", "site: paris"],
      ["constructor=a", "constructor: (none) -> a", "site: lab\n    constructor: a"],
      ["site-", "site: lab -> (none)", ""],
    ] as const
  ) {
    const { fleet, stored, text } = await exportTill();
    assertEquals((await runLine(fleet, `label device till ${edit}`)).code, EXIT.ok);
    const colleagues = await stored();
    for (const flags of ["", "--dry-run", "--yes"]) {
      const { code, err } = await apply(fleet, regroup(text), flags);
      assertEquals([code, await stored()], [EXIT.conflict, colleagues]);
      assertEquals(
        err.split("\n")[0],
        `fleetctl: Cannot apply device/till: its labels have changed since the document was exported (${change})`,
      );
    }
    assertEquals((await apply(fleet, regroup(text).replace("site: lab", mend))).out, "device/till configured\n");
    assertEquals((await stored())?.metadata.labels, colleagues?.metadata.labels);
  }
});

Deno.test("apply guards the labels of other kinds too, also if the export had none", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web");
  const { out } = await runLine(fleet, "get deployment web -o yaml");
  await runLine(fleet, "label deployment web team=shop");
  assertStringIncludes((await apply(fleet, out)).err, "(team: (none) -> shop)");
});

Deno.test("apply guards the labels of an export in JSON too", async () => {
  const { fleet } = await exportTill();
  const { out } = await runLine(fleet, "get device till -o json");
  await runLine(fleet, "label device till rack=7");
  assertStringIncludes((await apply(fleet, out)).err, "(rack: (none) -> 7)");
});

Deno.test("apply takes the user's own edit of a label after a new status, twice, and stores no annotation", async () => {
  const { fleet, stored, text } = await exportTill();
  const version = (await stored())?.metadata.resourceVersion ?? "";
  await fleet.store.replaceStatus("Device", "till", sampleDeviceStatus({ capabilities: [] }), version);
  for (const action of ["configured", "unchanged"]) {
    assertEquals((await apply(fleet, text.replaceAll("lab\n", "hall\n"))).out, `device/till ${action}\n`);
  }
  assertEquals([(await stored())?.metadata.labels?.site, (await stored())?.metadata.annotations], ["hall", undefined]);
});

Deno.test("apply overwrites labels if the manifest has no version fields, and keeps them if it has no labels", async () => {
  for (
    const [removed, site] of [
      [/^ {2}(uid|generation|resourceVersion):.*\n/gm, "lab"],
      [/^ {2}labels:\n( {4}.*\n)+/m, "paris"],
    ] as const
  ) {
    const { fleet, stored, text } = await exportTill();
    await runLine(fleet, "label device till site=paris --overwrite");
    assertEquals((await apply(fleet, text.replace(removed, ""))).code, EXIT.ok);
    assertEquals([(await stored())?.metadata.labels?.site, (await stored())?.metadata.annotations], [site, undefined]);
  }
});

Deno.test("apply creates an exported resource in another fleet", async () => {
  const { text } = await exportTill();
  assertEquals((await apply(await MemoryFleet.open(), text)).out, "device/till created\n");
});

Deno.test("apply guards the largest labels that a resource can have", async () => {
  const key = (index: number) => `${String(index).padEnd(RESOURCE_NAME_MAX_CHARS, "p")}/${"n".repeat(63)}`;
  // Every device also has the label with its ID.
  const labels = Array.from({ length: LABELS_MAX - 1 }, (_, index) => [key(index), "v".repeat(LABEL_VALUE_MAX_CHARS)]);
  const fleet = await MemoryFleet.open();
  await fleet.device("till", ["edge"], sampleDeviceStatus(), Object.fromEntries(labels));
  const { out: text } = await runLine(fleet, "get device till -o yaml");
  const { err, out } = await apply(fleet, text);
  assertEquals([out, err], ["device/till unchanged\n", ""]);
  await runLine(fleet, `label device till ${key(0)}-`);
  assertEquals((await apply(fleet, text)).code, EXIT.conflict);
});

Deno.test("apply ignores a record of labels that kubectl or an earlier fleetctl has stored", async () => {
  const { fleet, stored, text } = await exportTill();
  const [, record = ""] = /exported-labels: (.*)/.exec(text) ?? [];
  const till = await stored();
  assert(till !== null && record !== "");
  const annotations = { "fleet.nationtech.io/exported-labels": record };
  await fleet.store.replace(
    "Device",
    { name: "till", labels: { site: "paris" }, annotations, spec: till.spec },
    till.metadata.resourceVersion,
  );
  for (const [output, from, to] of [["json", "paris", "rome"], ["yaml", "rome", "oslo"]] as const) {
    const { out } = await runLine(fleet, `get device till -o ${output}`);
    assertEquals((await apply(fleet, out.replace(from, to))).out, "device/till configured\n");
  }
});
