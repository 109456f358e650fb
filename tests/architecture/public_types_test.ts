import { assertEquals } from "@std/assert";
import * as library from "../../mod.ts";
import { PREVIOUS_RECORDING } from "../compatibility/stored_release.ts";

const args = ["doc", "--json", import.meta.resolve("../../mod.ts")];
const { stdout } = await new Deno.Command(Deno.execPath(), { args }).output();
const nodes: Record<string, { module_doc: { doc: string }; symbols: { name: string }[] }> =
  JSON.parse(new TextDecoder().decode(stdout)).nodes;
const symbols = Object.values(nodes).flatMap((node) => node.symbols);

/** The names that are new since the previous release, or have a new meaning. The next release promises them. */
const ADDED_EXPORTS: readonly string[] = [
  // These types cover reboots too.
  "TaskHistoryRecord",
  "TaskPlanManifest",
  "TaskRun",
  "TaskRunSpec",
  "TaskSchedule",
  "TaskScheduleSpec",
];

Deno.test("the generated documentation opens with the essential names", async () => {
  const essentials = await Deno.readTextFile(new URL("../../lib/public/essentials.ts", import.meta.url));
  const listed = essentials.matchAll(/\{([^}]+)\} from/g).flatMap(([, list = ""]) =>
    list.match(/\b(?!type\b)\w+/g) ?? []
  );
  const opening = Object.values(nodes)[0]?.module_doc.doc ?? "";
  const linked = opening.matchAll(/\{@link (\w+)\}/g).map(([, name]) => name);
  assertEquals(new Set(linked), new Set(listed));
});

Deno.test("mod.ts exports exactly what the previous release promises and what ADDED_EXPORTS lists", async () => {
  const promised = await PREVIOUS_RECORDING.lines("exports.txt");
  const chosen = new Set([...promised.map((line) => line.split(" ")[0]), ...ADDED_EXPORTS]);
  const exported = new Set([...symbols.map(({ name }) => name), ...Object.keys(library)]);
  assertEquals(exported.symmetricDifference(chosen), new Set());
});
