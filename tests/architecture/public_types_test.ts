import { assert, assertEquals } from "@std/assert";
import * as library from "../../mod.ts";

/** The part of `deno doc --json` that is needed here. */
type DocType =
  | { kind: "typeRef"; value: { typeName: string; typeParams?: DocType[] } }
  | { kind: "typeLiteral"; value: { properties: { name: string; optional?: boolean; tsType: DocType }[] } }
  | { kind: "array"; value: DocType }
  | { kind: "keyword" };
type DocSymbol = { name: string; declarations: { def?: { tsType?: DocType } }[] };

const args = ["doc", "--json", import.meta.resolve("../../mod.ts")];
const { stdout } = await new Deno.Command(Deno.execPath(), { args }).output();
const nodes: Record<string, { module_doc: { doc: string }; symbols: DocSymbol[] }> =
  JSON.parse(new TextDecoder().decode(stdout)).nodes;
const symbols = Object.values(nodes).flatMap((node) => node.symbols);

/** What `mod.ts` has gained since the last recorded release. Each name here is promised for good. */
const ADDED_EXPORTS: readonly string[] = [];

Deno.test("the generated documentation opens with the essential names, and leaves out the deprecated ones", async () => {
  const essentials = await Deno.readTextFile(new URL("../../lib/public/essentials.ts", import.meta.url));
  const listed = essentials.matchAll(/\{([^}]+)\} from/g).flatMap(([, list = ""]) =>
    list.match(/\b(?!type\b)\w+/g) ?? []
  );
  const opening = Object.values(nodes)[0]?.module_doc.doc ?? "";
  const linked = opening.matchAll(/\{@link (\w+)\}/g).map(([, name]) => name);
  assertEquals(new Set(linked), new Set(listed));
  assert(!symbols.some(({ name }) => name === "KUBE_RETRY_MAX_MS"), "a deprecated name is documented");
});

Deno.test("mod.ts exports only what a release exported or ADDED_EXPORTS lists", async () => {
  const released = await Deno.readTextFile(new URL("../compatibility/fixtures/20a0bba/exports.txt", import.meta.url));
  const chosen = new Set([...released.trim().split("\n").map((line) => line.split(" ")[0]), ...ADDED_EXPORTS]);
  const exported = new Set([...symbols.map(({ name }) => name), ...Object.keys(library)]);
  assertEquals(exported.symmetricDifference(chosen), new Set());
});

// The compiler misses a field that only the decoder has, and an optional one that only the type has.
Deno.test("every exported decoder has exactly the fields of its declared type", () => {
  const types = new Map(symbols.map(({ name, declarations }) => [name, declarations[0]?.def?.tsType]));
  const compared: string[] = [];

  function compare(path: string, decoder: unknown, type: DocType | undefined): void {
    if (typeof decoder !== "function") return;
    const structure = library.structureOf(decoder as library.Decoder<unknown>);
    if (type?.kind === "typeRef") {
      const { typeName, typeParams } = type.value;
      compare(path, decoder, typeName === "Decoder" ? typeParams?.[0] : types.get(typeName));
    } else if (type?.kind === "array" && structure?.kind === "list") {
      compare(`${path}[]`, structure.item, type.value);
    } else if (type?.kind === "typeLiteral" && structure?.kind === "object") {
      const { properties } = type.value;
      assertEquals(
        Object.fromEntries(properties.map(({ name, optional = false }) => [name, optional])),
        Object.fromEntries(Object.entries(structure.members).map(([name, field]) => [name, library.isOptional(field)])),
        `${path}: the type and the decoder differ in their fields, or in which are optional`,
      );
      compared.push(path);
      for (const { name, tsType } of properties) compare(`${path}.${name}`, structure.members[name], tsType);
    }
  }

  for (const [name, value] of Object.entries(library)) compare(name, value, types.get(name));
  assert(compared.includes("podmanV0.containers[].healthCheck"), "the output of deno doc has changed");
});
