/**
 * Reads the files that affect Podman's image pulls: logins, certificates and the signature policy. Podman's API does
 * not report them. The agent runs as the same user as Podman, so it reads the files itself for each pull.
 *
 * @module
 */
import { errorText, FleetError } from "../../../contracts/core/errors.ts";
import type { ClientTls } from "../../../lib/http/fetch_run.ts";
import { certificatesIn } from "../../../lib/http/trusted_authorities.ts";
import { loginOf, type RegistryLogin } from "../../../lib/oci/registry_auth.ts";
import { type ImageSource, namespacesOf, type PolicyVerdict, policyVerdict, signaturePolicy } from "./image_sources.ts";

/** The paths of the files that affect a pull. Each list is in the order in which Podman searches. */
export interface PodmanUserFiles {
  readonly authFiles: readonly string[];
  /** The `certs.d` folders, which have a subfolder for each registry. */
  readonly certificateFolders: readonly string[];
  readonly policyFiles: readonly string[];
}

/**
 * Lists the places where Podman looks for its user's files.
 *
 * @param root Prefix of the paths outside the home folder; empty for none
 */
export function podmanUserFiles(root: string, home: string | undefined, uid: number | null): PodmanUserFiles {
  const atHome = (...paths: string[]) => home === undefined ? [] : paths.map((path) => `${home}/${path}`);
  return {
    authFiles: [
      `${root}/run/user/${uid}/containers/auth.json`,
      `${root}/run/containers/${uid}/auth.json`,
      ...atHome(".config/containers/auth.json", ".docker/config.json"),
    ],
    certificateFolders: [
      ...atHome(".config/containers/certs.d"),
      `${root}/etc/containers/certs.d`,
      `${root}/etc/docker/certs.d`,
    ],
    policyFiles: [...atHome(".config/containers/policy.json"), `${root}/etc/containers/policy.json`],
  };
}

/** Reads a path with `read`. Returns undefined if the path is missing or forbidden, since Podman skips it too. */
async function ifPresent<T>(path: string, read: (path: string) => Promise<T>): Promise<T | undefined> {
  try {
    return await read(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || error instanceof Deno.errors.PermissionDenied) return undefined;
    throw unusableFileError(path, errorText(error));
  }
}

function unusableFileError(path: string, problem: string): FleetError {
  return new FleetError(`Cannot use ${path}: ${problem}`, { code: "E_USAGE" });
}

/**
 * Returns the login that `podman login` has stored for a repository. For `registry.example/shop/app`, it searches each
 * file for that name, then for `registry.example/shop`, and then for `registry.example`.
 *
 * @throws {FleetError} `E_USAGE` if a file is malformed, or names a credential helper
 */
export async function userLogin(
  files: PodmanUserFiles,
  source: Pick<ImageSource, "registry" | "repository">,
): Promise<RegistryLogin | undefined> {
  for (const path of files.authFiles) {
    const text = await ifPresent(path, Deno.readTextFile);
    if (text === undefined) continue;
    let login: RegistryLogin | undefined;
    for (const name of namespacesOf(source)) login ??= loginOf(text, name, path);
    // Throw if the registry has a credential helper, which leaves the download to Podman. Podman would use the helper's
    // login instead of a stored one, but the agent does not run helpers. Without that login, the agent could hit a rate
    // limit that does not apply to Podman.
    if (JSON.parse(text)?.credHelpers?.[source.registry] !== undefined) {
      throw unusableFileError(path, `its login for ${source.registry} is stored in a credential helper`);
    }
    if (login !== undefined) return login;
  }
  return undefined;
}

/**
 * The CAs and the client certificate in a registry's folder of containers-certs.d(5).
 *
 * @throws {FleetError} `E_USAGE` if one of its files cannot be read
 */
export async function registryTls(files: PodmanUserFiles, { registry }: ImageSource): Promise<ClientTls> {
  for (const folder of files.certificateFolders.map((parent) => `${parent}/${registry}`)) {
    const names = await ifPresent(folder, (path) => Array.fromAsync(Deno.readDir(path), ({ name }) => name));
    if (names === undefined) continue;
    const read = (name: string) =>
      Deno.readTextFile(`${folder}/${name}`).catch((error) => {
        throw unusableFileError(`${folder}/${name}`, errorText(error));
      });
    const bundles = await Promise.all(names.filter((name) => name.endsWith(".crt")).map(read));
    const caCerts = bundles.flatMap(certificatesIn);
    const client = names.sort().find((name) => name.endsWith(".cert"));
    if (client === undefined) return { caCerts };
    return { caCerts, cert: await read(client), key: await read(client.replace(/cert$/, "key")) };
  }
  return { caCerts: [] };
}

/**
 * Reads what the device's signature policy says about an image.
 *
 * @throws {FleetError} `E_USAGE` if the policy is malformed
 */
export async function readPolicyVerdict(files: PodmanUserFiles, image: string): Promise<PolicyVerdict> {
  const read = async (path: string) => signaturePolicy(JSON.parse(await Deno.readTextFile(path)), "");
  for (const path of files.policyFiles) {
    const policy = await ifPresent(path, read);
    if (policy !== undefined) return policyVerdict(image, policy);
  }
  return "unknown";
}
