/**
 * Merges several Compose files in the same order as Compose does. For each file, `include` is resolved first and
 * `extends` second. The result then overrides the earlier files.
 *
 * @module
 */
import { dirname, relative, resolve } from "node:path";
import { type ComposeDocument, readDocuments } from "./documents.ts";
import { readVariables } from "./env_files.ts";
import { Field, type Layer } from "./field.ts";
import type { Finding } from "./findings.ts";
import { statIfPresent } from "./local_files.ts";
import { applyResets, type Resets, resetsOfService } from "./resets.ts";
import { reportUnread } from "./unsupported.ts";

/** Maximum length of a chain of `extends`. A longer chain is reported as a cycle. */
const EXTENDS_MAX = 16;
const EXTENDS_KEY: Resets = new Map([["extends", "all"]]);
const REMOTE_REGEXP = /^(?:[a-z]+:\/\/|git@)/;

/**
 * The parts of a Compose project before merging. A layer is what one file defines. Later layers override earlier ones.
 */
export interface ProjectLayers {
  /** The content of each Compose document. */
  readonly layers: readonly Layer[];
  /** The layers of each service, by name. Unlike `layers`, they can include what a service inherits with `extends`. */
  readonly services: ReadonlyMap<string, readonly Layer[]>;
}

/** A Compose file or project in which `extends` looks up the service to inherit from. */
interface Source extends ProjectLayers {
  readonly resets: Resets | undefined;
}

const NOTHING: ProjectLayers = { layers: [], services: new Map() };

/**
 * Merges documents in order, after resolving the `include` and `extends` of each.
 *
 * @param including The paths of the files that include these documents, directly or not. Used to detect cycles
 * @throws {FleetError} `E_USAGE` or `E_MANIFEST` if a file cannot be read at all
 */
export async function mergeDocuments(
  documents: readonly ComposeDocument[],
  findings: Finding[],
  including: readonly string[] = [],
): Promise<ProjectLayers> {
  const inheritance = new Inheritance(findings);
  let merged = NOTHING;
  for (const { layer, resets } of documents) {
    let included = NOTHING;
    for (const item of new Field([], [layer], findings).get("include").items()) {
      // If two included projects define the same value, the one that is included first wins.
      included = mergeLayers(await readIncluded(item, [...including, resolve(layer.file.name)]), included);
    }
    const source = { ...mergeLayers(included, layersOfDocument(layer, findings), resets), resets };
    const services = new Map<string, Layer[]>();
    for (const name of source.services.keys()) services.set(name, await inheritance.layersOf(name, source));
    merged = mergeLayers(merged, { layers: source.layers, services }, resets);
  }
  return merged;
}

function layersOfDocument(document: Layer, findings: Finding[]): ProjectLayers {
  const services = new Field([], [document], findings).get("services").members();
  return { layers: [document], services: new Map(services.map(({ key, layers }) => [key, layers])) };
}

/**
 * Merges two projects, so that the layers of `override` override those of `base`.
 *
 * @param resets The keys that `override` resets, which are removed from `base`
 */
function mergeLayers(base: ProjectLayers, override: ProjectLayers, resets?: Resets): ProjectLayers {
  const services = new Map<string, Layer[]>();
  for (const name of new Set([...base.services.keys(), ...override.services.keys()])) {
    const kept = applyResets(base.services.get(name) ?? [], resetsOfService(resets, name));
    const layers = [...kept, ...override.services.get(name) ?? []];
    layers[0]?.file.budget.spend({ uses: layers.length });
    if (layers.length > 0) services.set(name, layers);
  }
  return { layers: [...applyResets(base.layers, resets), ...override.layers], services };
}

/**
 * Reads the project that an `include` item names. It has its own folder and `.env`, but the variables of the including
 * project take precedence.
 */
async function readIncluded(item: Field, including: readonly string[]): Promise<ProjectLayers> {
  const { file, findings } = item;
  const option = (key: string) => item.isMapping ? item.get(key) : undefined;
  const names = await filesNamedBy(option("path")?.items() ?? [item]);
  const envFiles = option("env_file")?.items() ?? [];
  const envNames = await filesNamedBy(envFiles.filter((field) => field.text() !== "/dev/null"));
  const directory = option("project_directory")?.read((path) => resolve(file.folder, path));
  if (item.isMapping) reportUnread(item);
  if (names === undefined || envNames === undefined) return NOTHING;
  if (names[0] === undefined) return item.error("needs a path") ?? NOTHING;
  if (names.some((name) => including.includes(resolve(name)))) return item.error("leads in a circle") ?? NOTHING;
  const folder = directory ?? dirname(resolve(names[0]));
  const variables = await readVariables({ ...file, folder }, envFiles.length > 0 ? envNames : undefined, findings);
  const documents = await readDocuments(names, { ...file, folder, variables }, findings);
  return await mergeDocuments(documents, findings, including);
}

/** Resolves the file paths in these fields. If a file is missing or remote, reports that and returns undefined. */
async function filesNamedBy(fields: readonly Field[]): Promise<string[] | undefined> {
  const names: string[] = [];
  for (const field of fields) {
    const written = field.text() ?? "";
    if (REMOTE_REGEXP.test(written)) return field.error("is not fetched; download the file, and name its path");
    const name = relative(".", resolve(field.file.folder, written)) || ".";
    if (!(await statIfPresent(name))?.isFile) return field.error(`there is no file ${name}`);
    names.push(name);
  }
  return names;
}

/** Follows `extends` within one project. */
class Inheritance {
  /** The files that have been read so far, by name. */
  readonly #files = new Map<string, Source>();

  constructor(readonly findings: Finding[]) {}

  /**
   * Resolves a service's `extends`. Returns the inherited definitions followed by its own, with the `extends` key
   * removed.
   */
  async layersOf(name: string, source: Source, depth = 0): Promise<Layer[]> {
    const own = source.services.get(name) ?? [];
    const link = new Field(["services", name], own, this.findings).get("extends");
    if (link.layers.length === 0) return [...own];
    const inherited = link.isSet ? await this.#readInherited(link, source, depth) : [];
    const resets = resetsOfService(source.resets, name);
    // `"all"` means that the whole service is tagged `!override`. That drops its earlier definitions, but not what it
    // inherits through its own `extends`.
    return [...applyResets(inherited, resets === "all" ? undefined : resets), ...applyResets(own, EXTENDS_KEY)];
  }

  async #readInherited(link: Field, source: Source, depth: number): Promise<Layer[]> {
    if (depth === EXTENDS_MAX) return link.error("leads in a circle") ?? [];
    const name = (link.isMapping ? link.get("service") : link).text() ?? "";
    const home = link.isMapping && link.get("file").isSet ? await this.#read(link.get("file")) : source;
    if (home === undefined) return [];
    if (home.services.has(name)) return await this.layersOf(name, home, depth + 1);
    const where = home === source ? "this file; name its file too" : "that file";
    return link.error(`names ${JSON.stringify(name)}, which is not a service of ${where}`) ?? [];
  }

  /**
   * Reads the file that `extends.file` names. Its relative paths start in its own folder. As in Compose, its `include`
   * is ignored.
   */
  async #read(field: Field): Promise<Source | undefined> {
    const [name] = await filesNamedBy([field]) ?? [];
    if (name === undefined) return undefined;
    if (this.#files.has(name)) return this.#files.get(name);
    const documents = await readDocuments([name], { ...field.file, folder: dirname(resolve(name)) }, this.findings);
    let source: Source = { ...NOTHING, resets: undefined };
    for (const { layer, resets } of documents) {
      source = { ...mergeLayers(source, layersOfDocument(layer, this.findings), resets), resets };
    }
    this.#files.set(name, source);
    return source;
  }
}
