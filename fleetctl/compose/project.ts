/**
 * Reads a Compose project: its files, its variables, and the services that its profiles select.
 *
 * @module
 */
import { dirname, resolve } from "node:path";
import { DEPLOYMENT_CONTAINERS_MAX } from "../../contracts/core/limits.ts";
import { Budget, conversionError } from "./budget.ts";
import { type ComposeDocument, readDocuments } from "./documents.ts";
import { flagVariables, readVariables } from "./env_files.ts";
import { Field } from "./field.ts";
import type { Finding } from "./findings.ts";
import { statIfPresent } from "./local_files.ts";
import { mergeDocuments } from "./merge.ts";
import { textOf, valueOf } from "./values.ts";

export interface ProjectOptions {
  readonly name: string;
  /** The Compose files. Later files override earlier ones. */
  readonly files: readonly string[];
  /** The env files. The default is `.env` beside the first Compose file. */
  readonly envFile?: readonly string[];
  /** Variables to use in place of the shell's environment, which `fleetctl` has no permission to read. */
  readonly env?: ReadonlyMap<string, string>;
  readonly profile?: readonly string[];
}

interface Project {
  readonly root: Field;
  /** The services that the profiles select, each merged with the services that it extends. */
  readonly services: readonly Field[];
}

/**
 * Reads and merges a project's files, and selects its services.
 *
 * @throws {FleetError} `E_USAGE` or `E_MANIFEST` if a file cannot be read at all
 */
export async function readProject(options: ProjectOptions, findings: Finding[]): Promise<Project> {
  const [project = ""] = options.files;
  const folder = dirname(resolve(project));
  const budget = new Budget(options.files.join(", "));
  const variables = await readVariables(
    { budget, folder, variables: flagVariables(options.env) },
    options.envFile,
    findings,
  );
  const documents = await readDocuments(options.files, { budget, folder, project, variables }, findings);
  if (!variables.get("COMPOSE_PROJECT_NAME")?.length) {
    variables.set("COMPOSE_PROJECT_NAME", valueOf(projectName(documents, options.name, findings)));
  }
  const merged = await mergeDocuments(documents, findings);
  const root = new Field([], merged.layers, findings);
  // `name` and `include` have been read above, and Compose itself ignores `version`.
  for (const key of ["name", "include", "version"]) root.get(key).markHandled();
  const override = options.files.join().replace(/\.ya?ml$/, ".override$&");
  if (options.files.length === 1 && override !== options.files[0] && await statIfPresent(override)) {
    findings.push({ kind: "note", topic: "unreadOverride", place: override, path: [], message: "" });
  }

  const profiles = options.profile ?? textOf(variables.get("COMPOSE_PROFILES") ?? []).match(/[^\s,]+/g)?.slice() ?? [];
  const all = root.get("services");
  // If an `include` has failed, its error explains the missing services better.
  const hasFailed = findings.some(({ kind, path }) => kind === "error" && path[0] === "include");
  if (all.members().length === 0 && !hasFailed) throw conversionError(`${options.files.join(", ")}: has no services`);
  const services: Field[] = [];
  for (const [name, layers] of merged.services) {
    const service = all.replace(name, layers);
    const own = service.get("profiles").texts();
    if (own.length === 0 || profiles.includes("*") || own.some((name) => profiles.includes(name))) {
      services.push(service);
    } else service.markHandled().note("profile", `--profile ${own[0]}`);
  }
  if (services.length > DEPLOYMENT_CONTAINERS_MAX) {
    throw conversionError(`${all.file.name}: has ${services.length} services, at most ${DEPLOYMENT_CONTAINERS_MAX}`);
  }
  return { root, services };
}

/**
 * Returns the project's name, normalized as in Compose. The default is the deployment's name rather than the folder's,
 * which differs between checkouts.
 */
function projectName(documents: readonly ComposeDocument[], deployment: string, findings: Finding[]): string {
  const written = new Field([], documents.map(({ layer }) => layer), findings).get("name").text() ?? "";
  return written.toLowerCase().replace(/[^\w-]/g, "").replace(/^[_-]+/, "") || deployment;
}
