/**
 * Reads a Compose project: its files, its variables, and the services that its profiles select.
 *
 * @module
 */
import { dirname, join, relative, resolve } from "node:path";
import { isFleetError } from "../../contracts/errors.ts";
import { DEPLOYMENT_CONTAINERS_MAX } from "../../contracts/limits.ts";
import { writtenText } from "../../lib/config/written_text.ts";
import { readInput } from "../manifest/read_input.ts";
import { readYamlDocuments } from "../manifest/yaml_documents.ts";
import { Budget, unreadable } from "./budget.ts";
import { type ComposeFile, Field, type Layer } from "./field.ts";
import type { Finding } from "./findings.ts";
import { statIfPresent } from "./local_files.ts";
import { parseEnvFile, type Variables } from "./variables.ts";

const FILE_MAX_BYTES = 1_024 * 1_024;
const YAML_BOUNDS = { maxBytes: FILE_MAX_BYTES, maxDocuments: 16, numbersAsText: true };
/** Longer chains of `extends` are taken for a circle. */
const EXTENDS_MAX = 16;

export interface ProjectOptions {
  /** Later files override earlier ones. */
  readonly files: readonly string[];
  /** By default `.env` beside the first file. */
  readonly envFile?: readonly string[];
  /** Stands in for the shell's environment, which `fleetctl` may not read. */
  readonly env?: ReadonlyMap<string, string>;
  readonly profile?: readonly string[];
}

interface Project {
  readonly root: Field;
  /** Those that would start, with what they extend. */
  readonly services: readonly Field[];
}

/** @throws {FleetError} `E_USAGE` or `E_MANIFEST` if a file cannot be read at all */
export async function readProject(options: ProjectOptions, findings: Finding[]): Promise<Project> {
  const folder = dirname(resolve(options.files[0] ?? ""));
  const budget = new Budget(options.files.join(", "));
  const variables = await readVariables(options, folder, budget, findings);
  const layers = await Promise.all(
    options.files.map((name) => readLayers({ name, folder, variables, budget }, findings)),
  );
  const root = new Field([], layers.flat(), findings);
  // The deployment has a name of its own, and Compose itself ignores the version.
  for (const key of ["name", "version"]) root.get(key);
  const override = options.files.join().replace(/\.ya?ml$/, ".override$&");
  if (options.files.length === 1 && override !== options.files[0] && await statIfPresent(override)) {
    findings.push({ kind: "note", place: override, path: [], message: "is not read; to merge it, name it as well" });
  }

  const profiles = options.profile ?? variables.get("COMPOSE_PROFILES")?.split(",").map((name) => name.trim()) ?? [];
  const all = root.get("services");
  if (all.members().length === 0) throw unreadable(`${options.files.join(", ")}: has no services`);
  const services: Field[] = [];
  const extended = new Map<string, Layer[]>();
  for (const written of all.members()) {
    const service = all.extend(written.key, await inheritedLayers(written, all, extended));
    service.get("extends").settle();
    const own = service.get("profiles").texts();
    if (own.length === 0 || profiles.includes("*") || own.some((name) => profiles.includes(name))) {
      services.push(service);
    } else service.settle().note(`is left out, as Compose would; to include it, pass --profile ${own[0]}`);
  }
  if (services.length > DEPLOYMENT_CONTAINERS_MAX) {
    throw unreadable(`${all.file.name}: has ${services.length} services, at most ${DEPLOYMENT_CONTAINERS_MAX}`);
  }
  return { root, services };
}

async function readVariables(
  { env = new Map(), envFile }: ProjectOptions,
  folder: string,
  budget: Budget,
  findings: Finding[],
) {
  const beside = relative(".", join(folder, ".env"));
  const values = new Map<string, string>();
  for (const place of envFile ?? ((await statIfPresent(beside))?.isFile ? [beside] : [])) {
    const onUnset = (name: string) =>
      findings.push({ kind: "note", place, path: [], message: `${name} is not set, so it is empty` });
    const read = await readEnvFile(place, { get: (name) => env.get(name) ?? values.get(name), onUnset, budget });
    for (const [name, value] of read) values.set(name, value);
  }
  return new Map([...values, ...env]);
}

/** @throws {FleetError} `E_USAGE` or `E_MANIFEST` */
export async function readEnvFile(name: string, outer: Variables, parse = parseEnvFile): Promise<Map<string, string>> {
  const bytes = await readInput(name, FILE_MAX_BYTES);
  if (bytes.length > FILE_MAX_BYTES) throw unreadable(`${name}: has more than ${FILE_MAX_BYTES} bytes`);
  outer.budget.spend({ sizeBytes: bytes.length });
  const text = writtenText(bytes);
  if (/[\0\ufffd]/.test(text)) throw unreadable(`${name}: is not UTF-8`);
  try {
    const values = parse(text, outer);
    outer.budget.spend({ uses: values.size });
    return values;
  } catch (error) {
    throw error instanceof SyntaxError ? unreadable(`${name}: ${error.message}`) : error;
  }
}

async function readLayers(file: Omit<ComposeFile, "lineOf">, findings: Finding[]): Promise<Layer[]> {
  const { name } = file;
  const bytes = await readInput(name, FILE_MAX_BYTES);
  file.budget.spend({ sizeBytes: bytes.length });
  try {
    return readYamlDocuments(bytes, YAML_BOUNDS).map(({ invisible, lineOf, problem, value }) => {
      const pasted = invisible();
      if (pasted !== undefined) {
        const [place, message] = [`${name}:${pasted.line}`, `has a ${pasted.name}, which is not whitespace in YAML`];
        if (!Object.hasOwn(value ?? {}, "services")) throw unreadable(`${place}: ${message}`);
        // It may be harmless, as in a comment.
        findings.push({ kind: "note", place, path: [], message });
      }
      if (problem !== undefined) throw unreadable(`${name}:${problem.line}: ${problem.message}`);
      // Aliases may have made it much larger than the file.
      file.budget.counted(JSON.stringify(value));
      return { value, path: [], file: { ...file, lineOf } };
    });
  } catch (error) {
    throw isFleetError(error, "E_DECODE") ? unreadable(error.message.replace(/^file/, () => name)) : error;
  }
}

/**
 * What a service takes from those that it extends, the most distant first.
 *
 * @param files Those that `extends` has read so far, by path
 */
async function inheritedLayers(
  service: Field,
  services: Field,
  files: Map<string, Layer[]>,
  depth = 0,
): Promise<Layer[]> {
  const link = service.get("extends");
  if (!link.isSet) return [];
  if (depth === EXTENDS_MAX) return link.error("leads in a circle") ?? [];
  const name = (link.isMapping ? link.get("service") : link).text() ?? "";
  const file = link.isMapping ? link.get("file").text() : undefined;
  const source = file === undefined ? services : await servicesIn(resolve(link.file.folder, file), link, files);
  // A copy, so that the base stays as it is written.
  const base = new Field(source.path, source.layers, link.findings).get(name);
  if (!base.isSet) return link.error(`names ${JSON.stringify(name)}, which is not a service`) ?? [];
  return [...await inheritedLayers(base, source, files, depth + 1), ...base.layers];
}

async function servicesIn(path: string, { file, findings }: Field, files: Map<string, Layer[]>): Promise<Field> {
  const layers = files.get(path) ??
    await readLayers({ ...file, name: relative(".", path), folder: dirname(path) }, findings);
  files.set(path, layers);
  return new Field([], layers, findings).get("services");
}
