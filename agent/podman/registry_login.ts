/**
 * The login of a private registry, which stands on the device and goes to Podman with each pull of an image from there.
 *
 * @module
 */
import { REGISTRY_AUTH_MAX_BYTES } from "../../contracts/limits.ts";
import { MODE_WORLD_ANY, readGuardedFile } from "../../lib/config/read_config.ts";
import { loginOf } from "../../lib/oci/registry_auth.ts";

/**
 * The headers of a request to Podman that pulls an image; none where the file has no login for its registry.
 *
 * @param path The file, as `podman login --authfile` writes it
 * @param image A reference with its registry
 * @throws {FleetError} when the file cannot be read, or its login not be used; no message holds a secret
 */
export async function registryLogin(path: string, image: string): Promise<Record<string, string>> {
  const guard = { what: "the logins of registries", maxBytes: REGISTRY_AUTH_MAX_BYTES, forbiddenMode: MODE_WORLD_ANY };
  const text = new TextDecoder().decode(await readGuardedFile(path, guard));
  const login = loginOf(text, image.split("/")[0] ?? "", path);
  if (login === undefined) return {};
  const bytes = new TextEncoder().encode(JSON.stringify({ username: login.user, password: login.password }));
  const base64 = btoa(String.fromCharCode(...bytes));
  return { "x-registry-auth": base64.replaceAll("+", "-").replaceAll("/", "_") };
}
