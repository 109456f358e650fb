import { assert, assertEquals } from "@std/assert";
import { readdir } from "node:fs/promises";
import { type Decoder, isOptional, structureOf } from "../../contracts/core/codec.ts";

/** The part of `deno doc --json` that is needed here. */
type DocType =
  | { kind: "typeRef"; value: { typeName: string; typeParams?: DocType[] } }
  | { kind: "typeLiteral"; value: { properties: { name: string; optional?: boolean; tsType: DocType }[] } }
  | { kind: "array"; value: DocType }
  | { kind: "keyword" };
type DocSymbol = { name: string; declarations: { def?: { tsType?: DocType } }[] };

const CONTRACTS = new URL("../../contracts/", import.meta.url);
const files = (await readdir(CONTRACTS, { recursive: true })).filter((file) => /(?<!_test)\.ts$/.test(file))
  .map((file) => new URL(file, CONTRACTS).href);
const { stdout } = await new Deno.Command(Deno.execPath(), { args: ["doc", "--json", ...files] }).output();
const nodes: Record<string, { symbols: DocSymbol[] }> = JSON.parse(new TextDecoder().decode(stdout)).nodes;
const symbols = Object.values(nodes).flatMap((node) => node.symbols);

// The compiler misses a field that only the decoder has, and an optional one that only the type has.
Deno.test("every decoder of the contracts has exactly the fields of its declared type", async () => {
  // Two files may use one name, as for `FailureReason`. Only the types that `compare` can follow count.
  const types = new Map(
    symbols.map(({ name, declarations }) => [name, declarations[0]?.def?.tsType] as const)
      .filter(([, type]) => ["typeRef", "array", "typeLiteral"].includes(type?.kind ?? "")),
  );
  const compared: string[] = [];

  function compare(path: string, decoder: unknown, type: DocType | undefined): void {
    if (typeof decoder !== "function") return;
    const structure = structureOf(decoder as Decoder<unknown>);
    if (type?.kind === "typeRef") {
      const { typeName, typeParams } = type.value;
      compare(path, decoder, typeName === "Decoder" ? typeParams?.[0] : types.get(typeName));
    } else if (type?.kind === "array" && structure?.kind === "list") {
      compare(`${path}[]`, structure.item, type.value);
    } else if (type?.kind === "typeLiteral" && structure?.kind === "object") {
      const { properties } = type.value;
      assertEquals(
        Object.fromEntries(properties.map(({ name, optional = false }) => [name, optional])),
        Object.fromEntries(Object.entries(structure.members).map(([name, field]) => [name, isOptional(field)])),
        `${path}: the type and the decoder differ in their fields, or in which are optional`,
      );
      compared.push(path);
      for (const { name, tsType } of properties) compare(`${path}.${name}`, structure.members[name], tsType);
    }
  }

  for (const file of files) {
    for (const [name, value] of Object.entries(await import(file))) compare(name, value, types.get(name));
  }
  assert(
    compared.includes("fleetDeploymentSpec.podmanV0.containers[].healthCheck"),
    "the output of deno doc has changed",
  );
});
