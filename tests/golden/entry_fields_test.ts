/**
 * `entry_fields.txt` lists each field of a desired-state entry with the schema that it needs. Released agents cannot be
 * changed, so the lines of the schemas that they accept never change either, even with `UPDATE_GOLDEN=1`.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { existsSync } from "node:fs";
import { type Decoder, structureOf } from "../../contracts/core/codec.ts";
import {
  type AnyFieldSchema,
  DESIRED_ENTRY_SCHEMA_NEWEST,
  ENTRY_FIELDS,
  isNeedList,
  PREVIOUS_ENTRY_SCHEMA,
} from "../../contracts/deployments/entry_schema.ts";
import { desiredDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { assertGolden } from "../../testing/assert/golden.ts";

/** The newest entry schema that the previous release's agent accepts, by the release's folder in {@link RECORDINGS}. */
const SCHEMA_OF_RELEASE = {
  "20a0bba": 6,
};
const RELEASED_SCHEMA = Math.max(...Object.values(SCHEMA_OF_RELEASE));

const RECORDINGS = new URL("../compatibility/fixtures/", import.meta.url);
const GOLDEN = "entry_fields.txt";
const TABLE = "contracts/deployments/entry_schema.ts";
const RECIPE = "CONTRIBUTING.md#a-field-of-a-container";
const IGNORABLE = "ignorable";

/** One line for each need of each field that the decoder reads, such as `3 podmanV0.containers.healthCheck.restart if true`. */
function linesOf(decoder: Decoder<unknown>, field: AnyFieldSchema | undefined, path: readonly string[]): string[] {
  const name = path.join(".");
  assert(field !== undefined, `${name} has no schema: add it to ${TABLE}, with schema ${RELEASED_SCHEMA + 1}`);
  const members = Object.entries(membersOf(decoder));
  if (typeof field !== "number" && !isNeedList(field)) {
    return members.flatMap(([member, inner]) => linesOf(inner, field[member], [...path, member]));
  }
  assertEquals(members, [], `${name} has fields of its own: give each of them a schema in ${TABLE}`);
  if (typeof field === "number") return [`${field} ${name}`];
  if (field.length === 0) return [`${IGNORABLE} ${name}`];
  return field.map(({ schema, when }) => `${schema} ${name} ${when}`.trim());
}

/** The members of an object or of a list's items. A map of objects has the one member `*`. */
function membersOf(decoder: Decoder<unknown>): Readonly<Record<string, Decoder<unknown>>> {
  const structure = structureOf(decoder);
  if (structure === undefined) return {};
  if (structure.kind === "object") return structure.members;
  if (structure.kind === "list") return membersOf(structure.item);
  return Object.keys(membersOf(structure.item)).length === 0 ? {} : { "*": structure.item };
}

const currentLines = () => linesOf(desiredDeployment, ENTRY_FIELDS, []).sort();
const isReleased = (line: string) => parseInt(line) <= RELEASED_SCHEMA;

Deno.test("the entry's fields match the golden file, and none is new to a schema that released agents accept", async () => {
  const lines = currentLines();
  const reviewed = (await Deno.readTextFile(new URL(GOLDEN, import.meta.url))).split("\n");
  const added = lines.filter((line) => isReleased(line) && !reviewed.includes(line));
  assert(
    added.length === 0,
    `Released agents accept entries up to schema ${RELEASED_SCHEMA}, and would run them without this:\n` +
      `${added.join("\n")}\nGive it schema ${RELEASED_SCHEMA + 1} in ${TABLE}, and follow ${RECIPE}`,
  );
  const removed = reviewed.filter((line) => isReleased(line) && !lines.includes(line));
  assert(
    removed.length === 0,
    `Released agents and stored workloads rely on this, so restore it in ${TABLE}:\n${removed.join("\n")}`,
  );
  await assertGolden(GOLDEN, `${lines.join("\n")}\n`);
});

Deno.test("the previous entry schema is that of the latest release", () => {
  assertEquals(PREVIOUS_ENTRY_SCHEMA, RELEASED_SCHEMA, `set PREVIOUS_ENTRY_SCHEMA in ${TABLE} to ${RELEASED_SCHEMA}`);
});

Deno.test("an agent may ignore no field of a workload", () => {
  const ignorable = currentLines().filter((line) => line.startsWith(`${IGNORABLE} podmanV0.`));
  assertEquals(ignorable, [], `give each of these a schema in ${TABLE}`);
});

Deno.test("the agent accepts exactly the schemas that some field needs", () => {
  const highest = Math.max(...currentLines().map((line) => parseInt(line) || 0));
  assertEquals(DESIRED_ENTRY_SCHEMA_NEWEST, highest, `set DESIRED_ENTRY_SCHEMA_NEWEST in ${TABLE} to ${highest}`);
});

Deno.test("the entry schema of the previous release counts as released", async () => {
  const recordings = await Array.fromAsync(Deno.readDir(RECORDINGS), ({ name }) => name);
  // Only the previous release has a list of its exports.
  const releases = recordings.filter((name) => existsSync(new URL(`${name}/exports.txt`, RECORDINGS)));
  assertEquals(
    Object.keys(SCHEMA_OF_RELEASE).sort(),
    releases.sort(),
    "put the new release into SCHEMA_OF_RELEASE, with its DESIRED_ENTRY_SCHEMA_NEWEST",
  );
});
