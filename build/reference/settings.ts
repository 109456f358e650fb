/**
 * The tables of `docs/reference/configuration.md`.
 *
 * @module
 */
import { schemaOf } from "../../contracts/core/schema.ts";
import { natsSettings } from "../../lib/bus/nats_settings.ts";
import { kubernetesSettings } from "../../operator/config.ts";
import { listenerSettings } from "../../operator/metrics/listener.ts";
import { CONFIGURATIONS } from "../json_schemas/schema_files.ts";
import { fieldTable } from "./fields.ts";

/** The sections that several files have. */
const SECTIONS = Object.entries({ nats: natsSettings, kubernetes: kubernetesSettings, metrics: listenerSettings });

export function settingBlocks(): Record<string, string> {
  const elsewhere = SECTIONS.map(([name, decoder]) => [schemaOf(decoder), `#${name}`] as const);
  const tables = [...SECTIONS, ...Object.entries(CONFIGURATIONS)].map(([file, decoder]) => [
    `${file} settings`,
    fieldTable(schemaOf(decoder), { has: (name) => hasRow(file, name), elsewhere }),
  ]);
  return Object.fromEntries(tables);
}

function hasRow(file: string, name: string): boolean {
  // The file of fleetctl has the fields of the section `nats` at its top level.
  if (file === "fleetctl") return schemaOf(natsSettings).properties?.[name] === undefined;
  // The bounds are for tests, so the page only mentions them.
  return name !== "bounds";
}
