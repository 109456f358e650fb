/** Compares the verdicts of Ajv, on the files in `schemas/`, with those of `fleetctl apply` and of the programs. */
import { assert, assertEquals, assertStringIncludes, assertThrows } from "@std/assert";
import { Ajv, type ErrorObject } from "ajv";
import { readdirSync } from "node:fs";
import { basename } from "node:path";
import { parse, parseAllDocuments } from "yaml";
import { flag, object } from "../../contracts/core/codec.ts";
import { decodeProblems } from "../../testing/decode_problems.ts";
import { RESOURCE_KINDS, type ResourceKind } from "../../contracts/resources/resource.ts";
import { type Schema, schemaOf } from "../../contracts/core/schema.ts";
import { resourceSchema } from "../../fleet/kinds/resource_schema.ts";
import { readManifest } from "../../fleetctl/manifest/read_manifest.ts";
import { documentDecoder } from "../../lib/manifest/check_manifest.ts";
import {
  BAD,
  changed,
  type Changes,
  edgesOf,
  GOOD,
  ONLY_SERVER_ACCEPTS,
  ONLY_SERVER_REFUSES,
  sampleOf,
} from "../../testing/samples/resource_corpus.ts";
import { AS_WRITTEN, jsonSchema } from "./json_schema.ts";
import { RESTATED_RULES } from "./rule_keywords.ts";
import {
  configurationFile,
  CONFIGURATIONS,
  kindFile,
  MANIFEST_FILE,
  SCHEMA_FOLDER,
  schemaFiles,
} from "./schema_files.ts";

/**
 * What `fleetctl apply` says about the manifests that only it refuses, by the reason that
 * docs/reference/library.md gives. A new rule goes either here or into `rule_keywords.ts`.
 */
const ONLY_APPLY_REFUSES: Readonly<Record<string, RegExp>> = {
  "Two values must differ":
    /is a second|another (?:container|volume|mount|secret|file)|(?:listed|published) twice|by env too|must differ from start/,
  "A value must fit another":
    /must be the name|no container of|has no healthCheck|at most hard|along dependsOn|must have the same (?:mode|checkout)/,
  "A value must make sense":
    /not a valid date|\.cron: \w+ "|never fires|not a URL|from port|may mount|not an IP|not JSON|zone of a place/,
  "The whole must not be too large": /bytes as JSON|env\.A: has 10000 characters/,
};

const ROOT = new URL("../../", import.meta.url);
const read = (path: string) => Deno.readTextFileSync(new URL(path, ROOT));

// Strict mode also refuses a keyword that Ajv does not know. A rule names fields that its parent defines.
const ajv = new Ajv({ strict: true, strictRequired: false, inlineRefs: false, code: { optimize: false } });
for (const [path, text] of schemaFiles()) ajv.addSchema(JSON.parse(text), new URL(path, SCHEMA_FOLDER).href);

function schemaErrors(file: string, document: unknown): ErrorObject[] {
  return ajv.validate(new URL(file, SCHEMA_FOLDER).href, document) ? [] : ajv.errors ?? [];
}

function applyProblems(document: unknown): string[] {
  return readManifest("-", new TextEncoder().encode(JSON.stringify(document))).problems.map(({ message }) => message);
}

function verdicts(corpus: readonly Changes[]) {
  return corpus.flatMap(([kind, path, values]) =>
    values.map((value) => {
      const document = changed(kind, path, value);
      const change = `${kind} ${path}=${JSON.stringify(value)?.slice(0, 80)}`;
      return { change, apply: applyProblems(document)[0], schema: schemaErrors(kindFile(kind), document)[0]?.message };
    })
  );
}

/** The dotted path and the value of everything within a document. */
function partsOf(value: unknown, path = ""): [string, unknown][] {
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).filter(([name]) => !name.includes(".")).flatMap(([name, part]) => [
    [path + name, part],
    ...partsOf(part, `${path}${name}.`),
  ]);
}

function specParts(kind: ResourceKind): [string, unknown][] {
  return partsOf({ spec: sampleOf(kind).spec });
}

Deno.test("the files in schemas/ match the decoders", () => {
  const files = schemaFiles();
  const found = readdirSync(SCHEMA_FOLDER, { recursive: true, encoding: "utf8" }).filter((path) => path !== "config");
  for (const [path, text] of files) {
    assert(found.includes(path) && read(`schemas/${path}`) === text, `schemas/${path} is stale: run ./dev crds`);
  }
  assertEquals(found.filter((path) => !files.has(path)), []);
});

Deno.test("every rule that rule_keywords.ts restates is still a rule of a decoder", () => {
  const rules = JSON.stringify(RESOURCE_KINDS.map(resourceSchema));
  assertEquals(RESTATED_RULES.filter((message) => !rules.includes(`"message":${JSON.stringify(message)}`)), []);
});

Deno.test("the schemas know the same metadata as fleetctl apply", () => {
  const names = ({ properties }: Schema) => Object.keys(properties?.metadata?.properties ?? {}).sort();
  for (const kind of RESOURCE_KINDS) {
    assertEquals(names(JSON.parse(read(`schemas/${kindFile(kind)}`))), names(schemaOf(documentDecoder(kind))));
  }
});

Deno.test("jsonSchema() names a field that has no description", () => {
  const bare = schemaOf(object({ open: flag }));
  assertThrows(() => jsonSchema(bare, "agent.json", AS_WRITTEN), Error, "agent.json.open has no description");
});

Deno.test("the schemas refuse no more than fleetctl apply, and less only where the manual says so", () => {
  const edges = RESOURCE_KINDS.flatMap((kind) => edgesOf(kind, "spec"));
  const nulls = edges.map(([kind, path]): Changes => [kind, path, [null]]);
  const all = verdicts([...GOOD, ...BAD, ...ONLY_SERVER_ACCEPTS, ...ONLY_SERVER_REFUSES, ...edges, ...nulls]);
  assertEquals(all.filter(({ apply, schema }) => apply === undefined && schema !== undefined), []);

  const missed = all.filter(({ apply, schema }) => apply !== undefined && schema === undefined);
  const known = Object.values(ONLY_APPLY_REFUSES);
  const unexplained = missed.filter(({ apply = "" }) => !known.some((messages) => messages.test(apply)));
  assertEquals(unexplained, [], "restate each rule in rule_keywords.ts, or add its message to ONLY_APPLY_REFUSES");
  for (const [reason, messages] of Object.entries(ONLY_APPLY_REFUSES)) {
    assert(missed.some(({ apply = "" }) => messages.test(apply)), `the corpus has no case for: ${reason}`);
    assertStringIncludes(read("docs/reference/library.md"), `| ${reason} |`);
  }
});

Deno.test("the schemas name a misspelled field, wherever it is in a spec", () => {
  const typo = changed("FleetDeployment", "spec.targetSelector", { matchLabel: { site: "lab" } });
  for (const file of [kindFile("FleetDeployment"), MANIFEST_FILE]) {
    const [error] = schemaErrors(file, typo);
    assertEquals([error?.instancePath, error?.params], ["/spec/targetSelector", { additionalProperty: "matchLabel" }]);
  }
  const typos = RESOURCE_KINDS.flatMap((kind) =>
    specParts(kind).filter(([, part]) => part?.constructor === Object)
      .map(([path]): Changes => [kind, `${path}.mispelt`, ["a"]])
  );
  assertEquals(verdicts(typos).filter(({ apply, schema }) => (apply === undefined) !== (schema === undefined)), []);
});

Deno.test("the schemas accept the spellings that fleetctl apply corrects, and what a store adds", () => {
  const padded = RESOURCE_KINDS.flatMap((kind) =>
    specParts(kind).filter(([, part]) => typeof part === "string" || typeof part === "number")
      .map(([path, part]): Changes => [kind, path, [`${part}`, ` ${part}\n`]])
  );
  assertEquals(verdicts(padded).filter(({ apply, schema }) => apply === undefined && schema !== undefined), []);

  const accepted = verdicts([
    ["AgentRelease", "spec.artifacts.0.sha256", ["AB".repeat(32), `sha256:${"ab".repeat(32)}\n`]],
    ["AgentRelease", "spec.priority", ["5"]],
    ["FleetDeployment", "spec.podmanV0.containers.0.image", ["registry.example/app:1\n"]],
    ["Device", "metadata.namespace", ["shops"]],
    ["Device", "metadata.annotations", [{ "argocd.argoproj.io/sync-wave": 1 }]],
    ["Device", "metadata.resourceVersion", ["1".repeat(200)]],
    ["Device", "metadata.creationTimestamp", ["2026-01-01T00:00:00Z"]],
    ["Device", "metadata.generation", [7]],
    ["Device", "metadata.uid", ["0b9c3d1e-6f5a-4b7c-8d9e-000000000000"]],
    ["Device", "status", [null, { ofNewerOperator: true }]],
  ]);
  assertEquals(accepted.filter(({ apply, schema }) => (apply ?? schema) !== undefined), []);
});

Deno.test("the schemas check a change window", () => {
  const window = { days: ["Sat"], start: "22:00", end: "04:00", timeZone: "Europe/Berlin" };
  const windows = [window, { ...window, days: ["Samstag"] }, { ...window, start: "24:00" }];
  const accepted = verdicts([["FleetDeployment", "spec.window", windows]])
    .map(({ apply, schema }) => [apply === undefined, schema === undefined]);
  assertEquals(accepted, [[true, true], [false, false], [false, false]]);
});

Deno.test("manifest.schema.json checks each kind, also within a list", () => {
  const items = RESOURCE_KINDS.map(sampleOf);
  const good = [...items, { apiVersion: "v1", kind: "List", items }, { kind: "DeviceList", items: [] }];
  const wrongItem = { kind: "List", items: [changed("TaskRun", "spec.deadlineSeconds", 0)] };
  const bad = [
    wrongItem,
    { kind: "List" },
    {},
    changed("Device", "kind", "Devise"),
    changed("Device", "kind", "TaskRun"),
  ];
  const isValid = (document: unknown) =>
    [applyProblems(document), schemaErrors(MANIFEST_FILE, document)]
      .map((problems) => problems.length === 0);
  assertEquals(good.map(isValid), good.map(() => [true, true]));
  assertEquals(bad.map(isValid), bad.map(() => [false, false]));
});

Deno.test("each example names its schema, and it and the manual's manifests are valid", () => {
  const names = [...Deno.readDirSync(new URL("../examples/", SCHEMA_FOLDER))].map(({ name }) => name);
  const texts = names.filter((name) => name.endsWith(".yaml")).map((name) => read(`examples/${name}`));
  assertEquals(new Set(texts.map((text) => parse(text).kind)), new Set(RESOURCE_KINDS));
  for (const text of texts) {
    const { kind } = parse(text);
    assertStringIncludes(text, `\n# yaml-language-server: $schema=../schemas/${kindFile(kind)}\n`);
    assertEquals(schemaErrors(kindFile(kind), parse(text)), [], kind);
  }
  for (const page of ["README.md", "docs/reference/resources.md"]) {
    const [, text = ""] = /```yaml\n([^]*?)```/.exec(read(page)) ?? [];
    assertEquals(
      schemaErrors(MANIFEST_FILE, { kind: "List", items: parseAllDocuments(text).map((one) => one.toJS()) }),
      [],
    );
  }
});

/** Files that the programs, `install.sh` and people have written, with the name of their configuration. */
function sampleConfigurations(): [name: string, document: object][] {
  const fixture = (path: string) => JSON.parse(read(`tests/compatibility/fixtures/${path}.json`));
  const [, inManual] = /```json\n(.*"passwordFile".*)\n```/.exec(read("docs/reference/configuration.md")) ?? [];
  const files: Record<string, unknown> = {
    ...fixture("7da0810/settings"),
    ...fixture("437d2d7/joined/control-plane"),
    ...fixture("437d2d7/joined/till-1").files,
    "kubernetes/operator.json": read("deploy/kubernetes/operator.json"),
    "manual/fleetctl.json": inManual,
  };
  return Object.entries(files).filter(([path]) => Object.hasOwn(CONFIGURATIONS, basename(path, ".json")))
    .map(([path, content]) => [basename(path, ".json"), typeof content === "string" ? JSON.parse(content) : content]);
}

for (const [name, decoder] of Object.entries(CONFIGURATIONS)) {
  Deno.test(`the schema of ${name}.json accepts its samples, and refuses a wrong type or name of any setting`, () => {
    const file = configurationFile(name);
    const samples = sampleConfigurations().filter(([of]) => of === name).map(([, document]) => document);
    assert(samples.length > 0);
    for (const sample of samples) {
      assertEquals(decodeProblems(decoder, sample), []);
      assertEquals(schemaErrors(file, { $schema: file, ...sample }), []);
      for (const [path] of partsOf(sample)) {
        const names = path.split(".");
        const last = names.pop() ?? "";
        for (const wrong of [last, `${last}x`]) {
          const document = structuredClone(sample);
          const parent = names.reduce((node, name) => Reflect.get(node, name), document);
          if (Array.isArray(parent) && wrong !== last) continue;
          Reflect.set(parent, wrong, null);
          assert(
            schemaErrors(file, document).length > 0,
            `${name}.json accepts null as ${[...names, wrong].join(".")}`,
          );
        }
      }
    }
  });
}

Deno.test("only the program refuses settings that contradict each other", () => {
  const twoLogins = { nats: { servers: ["tls://nats.example"], tokenFile: "/a", credentialsFile: "/b" } };
  assertEquals(schemaErrors(configurationFile("operator"), twoLogins), []);
  assertStringIncludes(decodeProblems(CONFIGURATIONS.operator, twoLogins)[0]?.message ?? "", "more than one login");
});
