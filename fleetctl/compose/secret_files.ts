/**
 * Finds the files that hold the values of a Compose project's `secrets`, so that none of them enters the manifest.
 *
 * @module
 */
import { join, posix, relative, resolve } from "node:path";
import { Field } from "./field.ts";
import type { Finding } from "./findings.ts";
import { isWithin } from "./nested_mounts.ts";

export interface SecretFile {
  /** The secret's key under the top-level `secrets`. */
  readonly key: string;
  /** The file's path as the Compose file has it. */
  readonly shown: string;
  /** The file's absolute path, without links. */
  readonly realPath: string;
}

/** A secret's file in a mount. */
export interface MountedSecret extends SecretFile {
  /** The file's path, relative to the mount. Empty if the whole mount is secret. */
  readonly inner: string;
}

/**
 * Lists the secrets whose files exist on this machine, including secrets that no service uses.
 *
 * @param hasLocalMounts Whether any service mounts a path of the project
 * @param home The user's home folder
 */
export async function secretFilesOf(root: Field, hasLocalMounts: boolean, home?: string): Promise<SecretFile[]> {
  // The manifest needs none of these paths, so a problem with one, such as an unset variable, must not be an error.
  const problems: Finding[] = [];
  const files: SecretFile[] = [];
  for (const declaration of new Field([], root.layers, problems).get("secrets").members()) {
    const field = declaration.get("file");
    if (!field.isSet) continue;
    const problemsBefore = problems.length;
    const shown = field.text() ?? "";
    const hasUnsetVariable = problems.length > problemsBefore;
    const { folder } = field.file;
    const realPaths = await realSecretPaths(possiblePaths(shown, hasUnsetVariable, folder, home), folder);
    files.push(...realPaths.map((realPath) => ({ key: declaration.key, shown, realPath })));
    const isUncertain = hasUnsetVariable || (shown.startsWith("~") && realPaths.length === 0);
    if (isUncertain && hasLocalMounts) root.get("secrets").note("unlocatedSecret", declaration.key);
  }
  return files;
}

/** The absolute paths that a secret's `file` can mean on this machine. */
function possiblePaths(file: string, hasUnsetVariable: boolean, folder: string, home = folder): string[] {
  if (file.startsWith("~/")) return [join(home, file.slice(1))];
  // Compose takes `${PWD}` and `${HOME}` from the shell. A conversion does not, so only the rest of the path is left.
  if (hasUnsetVariable && file.startsWith("/")) return [file, join(folder, file), join(home, file)];
  return [resolve(folder, file)];
}

/** Resolves the links of those paths that exist and can be a secret of the project in `folder`. */
async function realSecretPaths(paths: readonly string[], folder: string): Promise<string[]> {
  const project = await Deno.realPath(folder);
  const realPaths = new Set(await Promise.all(paths.map(realPathOf)));
  // An unset variable can reduce `./${NAME}` to the project's folder, which is no secret.
  return [...realPaths].filter((path) => path !== undefined).filter((path) => !isWithin(project, path));
}

/** Returns the secrets that copying the file or folder at `path` would reveal. */
export async function secretsAt(path: string, secrets: readonly SecretFile[]): Promise<MountedSecret[]> {
  const source = await realPathOf(path);
  if (source === undefined) return [];
  return secrets.flatMap((secret) => {
    if (isWithin(source, secret.realPath)) return [{ ...secret, inner: "" }];
    return isWithin(secret.realPath, source) ? [{ ...secret, inner: relative(source, secret.realPath) }] : [];
  });
}

/** Resolves a path's links. Undefined if the path cannot be reached, in which case nothing there can be copied. */
function realPathOf(path: string): Promise<string | undefined> {
  return Deno.realPath(path).catch(() => undefined);
}

/** Refuses a mount whose service would miss a secret's file, because it does not get the secret in the file's place. */
export function requireSecretTargets(
  mount: { readonly field: Field; readonly target: string },
  service: Field,
  secrets: readonly MountedSecret[],
): void {
  const keyAt = new Map(service.get("secrets").items().map((item) => [secretTarget(item), secretSource(item)]));
  for (const { inner, key, shown } of secrets) {
    const target = posix.join(mount.target, inner);
    // Several secrets can name one file, and any of them will do.
    if (secrets.some((other) => other.inner === inner && other.key === keyAt.get(target))) continue;
    mount.field.error(
      `${shown} holds the secret ${key}, and manifests are not secret; add '{source: ${key}, target: ${target}}' to ` +
        `the secrets of ${service.key}, or keep the file out of this mount`,
    );
  }
}

/** The key of the secret that an item of a service's `secrets` names. */
export function secretSource(item: Field): string {
  return (item.isMapping ? item.get("source") : item).text() ?? "";
}

/** The path in the container at which an item of a service's `secrets` appears. */
export function secretTarget(item: Field): string {
  const target = item.isMapping ? item.get("target").text() : undefined;
  return posix.resolve("/run/secrets", target ?? secretSource(item));
}
