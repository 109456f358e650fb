/**
 * Finds the edits of a deployment that its author may not have meant. A pipeline that converts a Compose file at every
 * commit can make them without any change to that file: with a newer `fleetctl`, or in a clone without `.env`.
 *
 * @module
 */
import { posix } from "node:path";
import type { PodmanV0, Volume, WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { entrySchemaOf } from "../../contracts/deployments/entry_schema.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import { counted, someNames } from "../../fleet/display/format.ts";
import { isPlacedOn } from "../../fleet/resources/placement.ts";
import type { SecretCatalog } from "../../fleet/secrets/catalog.ts";
import { filesOf } from "../../lib/packed_files.ts";
import { supportOf } from "./outlook.ts";
import { unsetSecretWarning } from "./unset_secrets.ts";

export interface RiskyEdit {
  readonly warning: string;
  /** Sums the edit up in a few words. Set only if the user must confirm the edit. */
  readonly toConfirm?: string;
  /** The secret that the warning reports as unset. */
  readonly unsetSecret?: string;
}

/** What an edit is judged against. */
export interface Surroundings {
  readonly devices: readonly Device[];
  /** Undefined if the user may not read the secrets. */
  readonly catalog: SecretCatalog | undefined;
}

/** A container after the edit, and its namesake before it. */
interface ContainerEdit {
  readonly was: Partial<WorkloadContainer>;
  readonly will: WorkloadContainer;
}

/** @param stored The containers of the stored deployment. Undefined if the deployment is new */
export function riskyEdits(
  stored: PodmanV0 | undefined,
  spec: FleetDeploymentSpec,
  surroundings: Surroundings,
): RiskyEdit[] {
  const edits = containerEdits(stored, spec.podmanV0);
  return [
    ...mountEdits(stored, spec.podmanV0).flatMap((edit) => [...filesTurnedFolders(edit), ...hiddenWrites(edit)]),
    ...edits.flatMap(lostCopies),
    ...tooOldTargets(edits, spec, surroundings.devices),
    ...edits.flatMap((edit) => unsetSecrets(edit, spec, surroundings)),
    ...unsetSuccessors(stored, spec, surroundings),
    ...edits.flatMap(lostSecrets),
  ];
}

/** Whether {@link riskyEdits} would look at the devices or secrets, which are slow to read in a large fleet. */
export function needsSurroundings(stored: PodmanV0 | undefined, wanted: PodmanV0): boolean {
  return successorSecrets(stored, wanted).length > 0 ||
    containerEdits(stored, wanted).some((edit) => newCheckouts(edit).length + newSecrets(edit).length > 0);
}

function containerEdits(stored: PodmanV0 | undefined, { containers }: PodmanV0): ContainerEdit[] {
  return containers.map((will) => ({ was: stored?.containers.find(({ name }) => name === will.name) ?? {}, will }));
}

/** Pairs each container with its namesake. A new one is paired with each that leaves, because it may be renamed. */
function mountEdits(stored: PodmanV0 | undefined, { containers }: PodmanV0): ContainerEdit[] {
  const earlier = stored?.containers ?? [];
  const leaving = earlier.filter((was) => !containers.some(({ name }) => name === was.name));
  return containers.flatMap((will) => {
    const namesake = earlier.find(({ name }) => name === will.name);
    return (namesake === undefined ? leaving : [namesake]).map((was) => ({ was, will }));
  });
}

function writableFiles({ volumes = [] }: ContainerEdit["was"]): Volume[] {
  return volumes.filter(({ file }) => file !== undefined);
}

/** Finds the files that become folders. The converter takes a missing path for a folder, unless it has an extension. */
function filesTurnedFolders({ was, will }: ContainerEdit): RiskyEdit[] {
  const folders = (will.volumes ?? []).filter(({ checkout, file }) => checkout && file === undefined);
  if (folders.length === 0) return [];
  const files = [...writableFiles(was).map(({ target }) => target), ...copiedPaths(was)];
  return folders.filter(({ target }) => files.includes(target)).map(({ target }) => ({
    warning: `${will.name}: the file ${target} becomes a folder; if it is from a Compose file, the project may lack ` +
      "the file, as a fresh clone does if Git ignores it; put it there, and convert again",
    toConfirm: "a mounted file becomes a folder",
  }));
}

/** Finds the writable files that become copies, as when a Compose mount gets `:ro`. */
function hiddenWrites({ was, will }: ContainerEdit): RiskyEdit[] {
  return writableFiles(was).filter(({ target }) => copiedPaths(will).includes(target)).map(({ source, target }) => ({
    warning: `${will.name}: the writable file ${target} becomes a copy of the shipped file, which hides the devices' ` +
      `edits; they stay in the volume ${source}; to keep using them, mount the file without :ro`,
  }));
}

/** The checkouts at paths where the container had none. */
function newCheckouts({ was, will }: ContainerEdit): Volume[] {
  const checkouts = ({ volumes = [] }: ContainerEdit["was"]) => volumes.filter(({ checkout }) => checkout);
  return checkouts(will).filter(({ target }) => !checkouts(was).some((old) => old.target === target));
}

/** The paths of the container's copied files that a checkout takes over. */
function replacedCopies({ was, will }: ContainerEdit, { target: mount }: Volume): string[] {
  const kept = copiedPaths(will);
  return copiedPaths(was).filter((path) => !kept.includes(path) && `${path}/`.startsWith(posix.join(mount, "/")));
}

function copiedPaths(container: ContainerEdit["was"]): string[] {
  try {
    return filesOf(container).map(({ target }) => target);
  } catch (error) {
    // Kubernetes stores packed files unchecked. No device has run a container whose files cannot be unpacked.
    if (!isFleetError(error)) throw error;
    return [];
  }
}

function lostCopies(edit: ContainerEdit): RiskyEdit[] {
  return newCheckouts(edit).flatMap((volume) => {
    // A copy that becomes a folder has a warning of its own.
    const paths = replacedCopies(edit, volume).filter((path) => volume.file !== undefined || path !== volume.target);
    if (paths.length === 0) return [];
    // The stored deployment does not show whether the file was writable before it became a copy.
    const also = volume.file === undefined
      ? `new volumes lack the image's files in ${volume.target}`
      : "a device that has had this checkout before gets its edits from then back, unless the shipped file has changed";
    const warning =
      `${edit.will.name}: the checkout ${volume.source} replaces ${counted(paths.length, "copied file")} ` +
      `(${someNames(paths)}), so any edits to a copy are lost, unless you fetch them first with 'fleetctl exec'; ` +
      also;
    return { warning, toConfirm: "copied files become a checkout" };
  });
}

/** Counts the targets that are too old for a new writable file, or for a mount that becomes a checkout. */
function tooOldTargets(
  edits: readonly ContainerEdit[],
  spec: FleetDeploymentSpec,
  devices: readonly Device[],
): RiskyEdit[] {
  const mounts = edits.flatMap((edit) =>
    newCheckouts(edit).map((volume) => ({
      volume,
      schema: entrySchemaOf({ containers: [{ name: edit.will.name, image: edit.will.image, volumes: [volume] }] }),
      isConverted: replacedCopies(edit, volume).length > 0 ||
        (edit.was.volumes ?? []).some(({ target }) => target === volume.target),
    }))
  );
  const targets = devices.filter((device) => isPlacedOn({ spec }, device));
  const kinds = [
    ["writable file", "upgrade the agents, or mount each file with :ro", ({ file }: Volume) => file !== undefined],
    ["checkout", "upgrade the agents", ({ file }: Volume) => file === undefined],
  ] as const;
  return kinds.flatMap(([kind, cure, isOfKind]) => {
    const own = mounts.filter(({ volume }) => isOfKind(volume));
    const needed = Math.max(0, ...own.map(({ schema }) => schema));
    const tooOld = targets.filter((device) => (supportOf(device)?.schema ?? needed) < needed);
    if (tooOld.length === 0) return [];
    const names = someNames(tooOld.map(({ metadata }) => metadata.name));
    const paths = someNames([...new Set(own.map(({ volume }) => volume.target))]);
    const warning =
      `the agent is too old for a ${kind} (${paths}) on ${counted(tooOld.length, "target")} (${names}), ` +
      `which will not get this version; ${cure}`;
    return own.some(({ isConverted }) => isConverted) ? { warning, toConfirm: "agents are too old" } : { warning };
  });
}

/** The secrets that take the place of a plain variable. */
function newSecrets({ was: { env = {} }, will: { secrets = [] } }: ContainerEdit) {
  return secrets.filter((secret) => secret.env !== undefined && Object.hasOwn(env, secret.env));
}

function unsetSecrets(edit: ContainerEdit, spec: FleetDeploymentSpec, { catalog, devices }: Surroundings): RiskyEdit[] {
  return newSecrets(edit).flatMap(({ env, name }): RiskyEdit | [] => {
    const change = `${edit.will.name}: the variable ${env} becomes a secret`;
    if (catalog === undefined) return { warning: `${change}; check that ${name} is set, which this login cannot see` };
    const unset = unsetSecretWarning(name, spec, devices, catalog);
    if (unset === undefined) return [];
    const toConfirm = "a variable becomes a secret without a value";
    return { warning: `${change}, but ${unset}`, toConfirm, unsetSecret: name };
  });
}

/**
 * The new secrets of variables that came from another secret. The converter names a secret after a variable or a service,
 * so renaming either one renames the secret. For the same reason, the variable may have been in any container.
 */
function successorSecrets(stored: PodmanV0 | undefined, wanted: PodmanV0): string[] {
  const secretsOf = (workload?: PodmanV0) => workload?.containers.flatMap(({ secrets = [] }) => secrets) ?? [];
  const earlier = secretsOf(stored);
  const successors = secretsOf(wanted).filter(({ env, name }) =>
    env !== undefined && earlier.some((old) => old.env === env) && !earlier.some((old) => old.name === name)
  );
  return [...new Set(successors.map(({ name }) => name))];
}

function unsetSuccessors(
  stored: PodmanV0 | undefined,
  spec: FleetDeploymentSpec,
  { catalog, devices }: Surroundings,
): RiskyEdit[] {
  return successorSecrets(stored, spec.podmanV0).flatMap((name): RiskyEdit | [] => {
    const warning = catalog && unsetSecretWarning(name, spec, devices, catalog);
    return warning === undefined ? [] : { warning, unsetSecret: name };
  });
}

/**
 * Finds the variables that no longer come from a secret. In a clone without `.env`, such a variable is empty, or has the
 * Compose file's sample password. A removed variable needs no confirmation, because that is an everyday edit.
 */
function lostSecrets({ was, will }: ContainerEdit): RiskyEdit[] {
  return (was.secrets ?? []).flatMap(({ env, name }): RiskyEdit | [] => {
    if (env === undefined || will.secrets?.some((secret) => secret.env === env)) return [];
    const value = will.env !== undefined && Object.hasOwn(will.env, env) ? will.env[env] : undefined;
    const cure = `if it is from a Compose file, convert with its .env, or pass --secret ${env}=${name}`;
    if (value === undefined) {
      return { warning: `${will.name}: the variable ${env} no longer comes from the secret ${name}; ${cure}` };
    }
    const result = value === "" ? `the empty variable ${env}` : `the plain variable ${env}`;
    const warning = `${will.name}: the secret ${name} becomes ${result}; ${cure}`;
    return { warning, toConfirm: `a secret becomes ${value === "" ? "an empty" : "a plain"} variable` };
  });
}
