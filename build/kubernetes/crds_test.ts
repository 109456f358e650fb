import { assert, assertEquals, assertThrows } from "@std/assert";
import { flag, list, object } from "../../contracts/core/codec.ts";
import { described, schemaOf } from "../../contracts/core/schema.ts";
import { CRD_FOLDER, crdFiles } from "./crds.ts";
import { structuralSchema } from "./structural_schema.ts";

Deno.test("the CRDs in deploy/kubernetes match the decoders", () => {
  const files = crdFiles();
  const found = [...Deno.readDirSync(CRD_FOLDER)].map(({ name }) => name);
  for (const [name, text] of files) {
    const isCurrent = found.includes(name) && Deno.readTextFileSync(new URL(name, CRD_FOLDER)) === text;
    assert(isCurrent, `deploy/kubernetes/crds/${name} is stale: run ./dev crds`);
  }
  assertEquals(found.filter((name) => !files.has(name)), []);
});

Deno.test("the kustomization installs every CRD", () => {
  const text = Deno.readTextFileSync(new URL("../kustomization.yaml", CRD_FOLDER));
  assertEquals([...crdFiles().keys()].filter((name) => !text.includes(`- crds/${name}`)), []);
});

Deno.test("structuralSchema() names a field that has no description or no type", () => {
  const bare = object({ ports: described("Ports.", list(object({ open: flag }), 2)) });
  assertThrows(() => structuralSchema(schemaOf(bare), "spec"), Error, "spec.ports[].open has no description");
  const untyped = object({ when: described("When.", (value: unknown) => value) });
  assertThrows(() => structuralSchema(schemaOf(untyped), "spec"), Error, "spec.when has no type");
});
