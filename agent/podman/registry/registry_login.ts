/**
 * Finds the registry login for an image pull, and encodes it for the request. Podman does not store the login.
 *
 * @module
 */
import { isFleetError } from "../../../contracts/core/errors.ts";
import { registryOf } from "../../../contracts/containers/secrets.ts";
import { MODE_WORLD_ANY, readGuardedFile } from "../../../lib/config/read_config.ts";
import { loginOf, type RegistryLogin } from "../../../lib/oci/registry_auth.ts";
import { engineError } from "../engine_error.ts";

/** Maximum size of the registry credentials file, in bytes. */
const REGISTRY_AUTH_MAX_BYTES = 64 * 1_024;

export function loginHeaders(login: RegistryLogin | undefined): Record<string, string> {
  if (login === undefined) return {};
  const json = new TextEncoder().encode(JSON.stringify({ username: login.user, password: login.password }));
  // Podman needs the padding, which the base64url of `Buffer` leaves out.
  return { "x-registry-auth": json.toBase64({ alphabet: "base64url" }) };
}

/**
 * Looks up the login for an image's registry in the device's credentials file. The file is read for each pull, so that
 * a password can be changed without restarting the agent.
 *
 * @throws {FleetError} `E_ENGINE_PULL` if the file or the login is unusable; messages never contain a secret
 */
export async function storedLogin(path: string | undefined, image: string): Promise<RegistryLogin | undefined> {
  if (path === undefined) return undefined;
  const guard = { what: "the registry auth file", maxBytes: REGISTRY_AUTH_MAX_BYTES, forbiddenMode: MODE_WORLD_ANY };
  try {
    return loginOf(new TextDecoder().decode(await readGuardedFile(path, guard)), registryOf(image), path);
  } catch (error) {
    if (!isFleetError(error)) throw error;
    throw engineError("E_ENGINE_PULL", `Cannot pull ${image}: ${error.message}`, error);
  }
}
