/**
 * The Compose project of the till: its images, and the files of its two releases.
 *
 * @module
 */
import { cpSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { buildStackImage, ensureLayers } from "../real_stack/stack_images.ts";

const PROJECT = fileURLToPath(new URL("project", import.meta.url));
const PATH = "PATH=/usr/local/bin:/usr/bin:/bin";

const FIRST_SCHEMA = "create table if not exists sales (id bigint primary key);\n";
/** This migration fails if a sale has a negative number. */
const SECOND_SCHEMA = `${FIRST_SCHEMA}alter table sales add check (id > 0);
create or replace view checked_sales as select id from sales;
`;

/** The files that each release ships beside the API's program. */
const RELEASES = {
  "1": { "version": "1", "schema.sql": FIRST_SCHEMA, "greeting": "shipped", "prices": "shipped in 1" },
  "2": {
    "version": "2",
    "schema.sql": SECOND_SCHEMA,
    "greeting": "shipped",
    "prices": "shipped in 2",
    "offers": "new",
  },
} as const;

export type TillVersion = keyof typeof RELEASES;

/** Pushes `till/db:1`, `till/redis:1` and `till/python:1`. */
export async function pushTillImages(registry: RealRegistry): Promise<void> {
  const db = await buildStackImage("db", "1");
  await registry.push("till/db:1", db.layers, { config: db.config });
  const cached = await ensureLayers();
  for (const [image, layer] of [["redis", "redis"], ["python", "api"]]) {
    const layers = await Promise.all(["base", layer].map((name) => Deno.readFile(`${cached}/${name}.tar`)));
    await registry.push(`till/${image}:1`, layers, { config: { Env: [PATH], User: "nobody" } });
  }
}

/** Writes a release of the project into a folder. */
export async function writeTillProject(folder: string, version: TillVersion): Promise<void> {
  cpSync(PROJECT, folder, { recursive: true });
  for (const [name, text] of Object.entries(RELEASES[version])) await Deno.writeTextFile(`${folder}/app/${name}`, text);
}
