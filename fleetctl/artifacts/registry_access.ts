/**
 * Resolves a registry's CA file and login. Flags override the environment. Passwords come from a file or the
 * environment, never from the command line, which other users can see.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { readToEnd } from "../../lib/byte_io.ts";
import { SECRET_FILE_MAX_BYTES } from "../../lib/config/read_config.ts";
import { decodeWrittenSecret, decodeWrittenText } from "../../lib/config/written_text.ts";
import { loginOf, type RegistryLogin } from "../../lib/oci/registry_auth.ts";
import { inputError } from "../../lib/program.ts";
import type { Environment } from "../connection/settings.ts";

/** The `--registry-*` options. Each one overrides its environment variable. */
interface RegistryFlags {
  readonly caFile?: string;
  readonly user?: string;
  readonly passwordFile?: string;
  readonly authFile?: string;
}

export interface RegistryAccess {
  readonly caFile?: string;
  readonly login?: RegistryLogin;
}

async function readSecretFile(file: string, decode: (bytes: Uint8Array) => string): Promise<string> {
  try {
    using opened = await Deno.open(file, { read: true });
    const bytes = await readToEnd(opened, SECRET_FILE_MAX_BYTES);
    if (bytes === null) throw inputError(`it has more than ${SECRET_FILE_MAX_BYTES} bytes`);
    return decode(bytes);
  } catch (error) {
    throw inputError(`Cannot read ${file}: ${errorText(error)}`, error);
  }
}

export function registryCaFile(flag: string | undefined, environment: Environment): string | undefined {
  return (flag ?? environment("FLEETCTL_REGISTRY_CA_FILE")) || undefined;
}

/**
 * Resolves the CA file and the login for a registry's host.
 *
 * @throws {FleetError} `E_USAGE`
 */
export async function resolveRegistryAccess(
  flags: RegistryFlags,
  environment: Environment,
  host: string,
): Promise<RegistryAccess> {
  const caFile = registryCaFile(flags.caFile, environment);
  return defined({ caFile, login: await resolveLogin(flags, environment, host) });
}

async function resolveLogin(
  flags: RegistryFlags,
  environment: Environment,
  host: string,
): Promise<RegistryLogin | undefined> {
  const setting = (flag: string | undefined, name: string) => (flag ?? environment(name)) || undefined;
  const user = setting(flags.user, "FLEETCTL_REGISTRY_USER");
  const passwordFile = setting(flags.passwordFile, "FLEETCTL_REGISTRY_PASSWORD_FILE");
  const authFile = setting(flags.authFile, "FLEETCTL_REGISTRY_AUTH_FILE");
  if (user !== undefined) {
    const password = passwordFile === undefined
      ? environment("FLEETCTL_REGISTRY_PASSWORD")
      : await readSecretFile(passwordFile, decodeWrittenSecret);
    if (password !== undefined && password !== "") return { user, password };
    throw inputError("the registry user has no password: use --registry-password-file or FLEETCTL_REGISTRY_PASSWORD");
  }
  if (passwordFile !== undefined) throw inputError("the registry password has no user: use --registry-user");
  return authFile === undefined
    ? undefined
    : loginOf(await readSecretFile(authFile, decodeWrittenText), host, authFile);
}
