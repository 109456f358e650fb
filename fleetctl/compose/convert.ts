/**
 * Converts a Compose project to a `FleetDeployment`. The modules of this folder only translate. The decoder that
 * `apply` uses decides whether the result is valid.
 *
 * Compose's reference implementation would have to be installed, and its output has lost the line numbers that our
 * messages name. So this folder reads the format itself, and a test compares the two on generated projects.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { labels } from "../../contracts/core/formats.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { procBindWarning } from "../../fleet/deployments/proc_bind.ts";
import { decodeManifest } from "../manifest/decode_manifest.ts";
import { isDefault } from "./defaults.ts";
import { checkSecretKey, environmentOf, type SecretOptions, type ServiceVariable, variablesOf } from "./environment.ts";
import type { Field } from "./field.ts";
import { type Finding, isWaived } from "./findings.ts";
import { EXTENSION_KEY, requireCheckouts, withContainerFields } from "./manifest_fields.ts";
import { convertMounts, mountsOf } from "./mounts.ts";
import { checkNetworks, containerNameOf, linksOf, networkOf } from "./network.ts";
import { fitFiles } from "./packing.ts";
import { withSecrets } from "./password_variables.ts";
import { notePing } from "./ping.ts";
import { PrivatePasswords } from "./private_passwords.ts";
import { healthCheckOf, initOf, lifecycleOf, programOf, resourcesOf, rightsOf } from "./process.ts";
import { type ProjectOptions, readProject } from "./project.ts";
import { withRunnableScripts } from "./read_only_root.ts";
import { reportAtRolloutKey, rolloutSettingsOf } from "./rollout_settings.ts";
import { secretFilesOf } from "./secret_files.ts";
import { parseBoolean } from "./units.ts";
import { reportUnread } from "./unsupported.ts";
import { textOf } from "./values.ts";

export interface ConvertOptions extends ProjectOptions, Partial<SecretOptions> {
  readonly waive?: readonly string[];
  /** The user's home folder. It serves only to find the files of secrets, which must stay out of the manifest. */
  readonly home?: string | undefined;
}

const CONDITIONS = new Map([
  ["service_started", undefined],
  ["service_healthy", "healthy"],
  ["service_completed_successfully", "completed"],
]);
/**
 * The meaning of Compose's short syntax, `depends_on: [db]`. If an override file uses that syntax, these defaults
 * replace the condition that an earlier file set.
 */
const PLAIN_DEPENDENCY = { condition: "service_started", required: true };

/**
 * Converts a Compose project to a manifest. Do not use the manifest if `findings` contains an error, or an unsupported
 * setting that the user has not agreed to drop.
 */
export async function convertCompose(options: ConvertOptions): Promise<{ manifest: unknown; findings: Finding[] }> {
  const findings: Finding[] = [];
  const { root, services: selected } = await readProject(options, findings);
  const { waive = [] } = options;
  const services = selected.filter((service) => isKept(service, waive));
  const settings = rolloutSettingsOf(root, options.group);
  const secretOptions = { ...options, group: settings.allowedGroups };
  const mounts = services.map(mountsOf);
  const secretFiles = await secretFilesOf(root, mounts.flat().some(({ kind }) => kind === "local"), options.home);
  const context = {
    deployment: options.name,
    root,
    mounts: mounts.flat(),
    secretFiles,
    shipped: [],
    folders: new Map(),
    checkouts: new Map(),
  };
  requireCheckouts(root);
  const containers = [];
  const variables: ServiceVariable[] = [];
  for (const [index, service] of services.entries()) {
    for (const variable of await variablesOf(service, root, secretOptions, secretFiles)) variables.push(variable);
    const container = {
      name: containerNameOf(service.key),
      ...programOf(service),
      // These two are filled in below, once the passwords of all services are known.
      env: {},
      secrets: [],
      ...networkOf(service, services),
      dependsOn: dependenciesOf(service, services, root),
      init: initOf(service, waive),
      ...lifecycleOf(service, waive),
      ...resourcesOf(service, waive),
      ...rightsOf(service),
      labels: labelsOf(service),
      ...await convertMounts(service, mounts[index] ?? [], context),
    };
    notePing(container, service);
    containers.push(withRunnableScripts(container, service));
  }
  const jobs = jobNames(containers.flatMap(({ dependsOn }) => dependsOn));
  for (const service of services) if (!jobs.has(containerNameOf(service.key))) noteMissingHealthCheck(service);
  for (const [index, container] of containers.entries()) {
    const warning = procBindWarning(container);
    if (warning !== undefined) services[index]?.get("cap_add").warning(warning);
  }
  for (const key of options.secret?.keys() ?? []) checkSecretKey(key, services, variables, root);
  const passwords = new PrivatePasswords(root, waive);
  await passwords.survey(variables.map(({ value }) => value));
  const decided = await withSecrets(variables, passwords, secretOptions);
  for (const [index, service] of services.entries()) {
    Object.assign(containers[index] ?? {}, environmentOf(service, root, decided, secretOptions));
  }
  checkNetworks(root.get("networks"), services);
  for (const section of ["volumes", "configs", "secrets"]) root.get(section).markUnusedHandled();
  const converted = fitFiles(containers.map(pruneEmpty), [...context.checkouts.values()]);
  const extended = services.map((service, index) => withContainerFields(converted[index] ?? {}, service));
  reportUnread(root);
  await passwords.refuseInFields();
  await passwords.refuseInFiles(context.shipped);

  const manifest = {
    apiVersion: API_VERSION,
    kind: "FleetDeployment",
    metadata: { name: options.name },
    spec: { ...settings, podmanV0: { containers: extended } },
  };
  // Skip validation if the conversion has already found an error, so that the same problem is not reported twice. Skip
  // it also for a refused password, which the decoder might quote.
  const isRefused = (finding: Finding) => "passwordNames" in finding && !isWaived(finding, waive);
  if (!findings.some((finding) => finding.kind === "error" || isRefused(finding))) validate(manifest, services, root);
  return { manifest, findings };
}

/**
 * Whether a service goes into the manifest. Devices cannot run a service that has `build` but no `image`, so it is
 * dropped once the user agrees with `--waive`. Until then it stays, so that its other problems are reported too.
 */
function isKept(service: Field, waivers: readonly string[]): boolean {
  if (!service.get("build").isSet || service.get("image").isSet) return true;
  service.get("build").loss("devices build nothing, so the service would be left out; push an image, and name it");
  if (!isWaived(service.get("build"), waivers)) return true;
  service.markHandled();
  return false;
}

function dependenciesOf(service: Field, services: readonly Field[], root: Field) {
  const links = linksOf(service).map(({ field, name }) => ({ field, name, condition: undefined, isRequired: true }));
  const listed = service.get("depends_on").pairs(/=/, PLAIN_DEPENDENCY).map((field) => {
    if (field.get("restart").read(parseBoolean)) {
      field.get("restart").note("dependencyRestart", `depends on ${field.key}`);
    }
    const condition = field.get("condition").read((name) => {
      if (!CONDITIONS.has(name)) throw new SyntaxError(`must be one of ${[...CONDITIONS.keys()].join(", ")}`);
      return CONDITIONS.get(name);
    });
    return { field, name: field.key, condition, isRequired: field.get("required").read(parseBoolean) ?? true };
  });
  const dependencies = new Map([...links, ...listed].map((dependency) => [dependency.name, dependency]));
  return [...dependencies.values()].flatMap(({ condition, field, isRequired, name }) => {
    const other = services.find(({ key }) => key === name);
    if (other === undefined) {
      if (!isRequired) return [];
      if (root.get("services").get(name).isSet) field.loss(`${name} is left out, so nothing would wait for it`);
      else field.error(`${name} is not a service`);
      return [];
    }
    if (condition === "healthy" && !hasHealthCheck(other)) {
      field.loss(
        `the image's own check is not used, so this would wait only for the start; give ${name} a healthcheck`,
      );
      return { name: containerNameOf(name) };
    }
    return { name: containerNameOf(name), condition };
  });
}

function hasHealthCheck(service: Field): boolean {
  return healthCheckOf(service.get("healthcheck")) !== undefined || service.get(EXTENSION_KEY).get("healthCheck").isSet;
}

/** Points out a service that leaves its health to the image's own check, which Docker would run. */
function noteMissingHealthCheck(service: Field): void {
  if (service.get(EXTENSION_KEY).get("healthCheck").isSet) return;
  const check = service.get("healthcheck");
  if (!check.isSet || isDefault(check)) service.note("noHealthCheck");
}

function labelsOf(service: Field): Record<string, string> {
  const carried = service.get("labels").pairs().filter((field) => {
    if (field.key.startsWith("io.balena.features.")) {
      return field.loss("only balena's supervisor grants this; remove it");
    }
    // A label that is left out may have a password, so the label does not count as read yet.
    return accepts(labels, { [field.key]: textOf(field.trace() ?? []) }) || field.note("invalidLabel", field.key);
  });
  return Object.fromEntries(carried.map((field) => [field.key, field.text() ?? ""]));
}

/** Removes undefined members, empty lists and empty mappings, also from nested mappings. */
function pruneEmpty<T extends object>(value: T): Partial<T> {
  const members = Object.entries(value).flatMap(([key, member]) => {
    const inner = typeof member === "object" && !Array.isArray(member) ? pruneEmpty(member) : member;
    return inner === undefined || typeof inner === "object" && Object.keys(inner).length === 0 ? [] : [[key, inner]];
  });
  return Object.fromEntries(members);
}

function validate(manifest: unknown, services: readonly Field[], root: Field): void {
  if (services.length === 0) return root.get("services").error("none is left to run");
  const decoded = decodeManifest(manifest);
  for (const problem of decoded.ok ? [] : decoded.problems) {
    if (reportAtRolloutKey(problem, root)) continue;
    const [, prefix = "", index, key = ""] = /^(spec\.podmanV0\.containers\[(\d+)\]\.)(\w*)/.exec(problem.path) ?? [];
    const service = services[Number(index)];
    const extension = service?.get(EXTENSION_KEY).get(key);
    const source = extension?.isSet ? extension : service;
    (source ?? root.get("services")).error(`in the manifest, ${problem.message.replace(prefix, "")}`);
  }
}

/** The names of the containers whose completion another container waits for. */
function jobNames(dependencies: ReturnType<typeof dependenciesOf>): Set<string> {
  return new Set(dependencies.filter(({ condition }) => condition === "completed").map(({ name }) => name));
}
