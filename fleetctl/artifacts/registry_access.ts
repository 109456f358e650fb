/**
 * Resolves a registry's CA file and login. Flags override the environment. Passwords come from a file or the
 * environment, never from the command line, which other users can see.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { readToEnd } from "../../lib/byte_io.ts";
import { SECRET_FILE_MAX_BYTES } from "../../lib/config/read_config.ts";
import { decodeWrittenSecret, decodeWrittenText } from "../../lib/config/written_text.ts";
import {
  CredentialHelperError,
  hasCredentialHelper,
  loginOf,
  type RegistryLogin,
} from "../../lib/oci/registry_auth.ts";
import { inputError } from "../../lib/program.ts";
import type { Environment } from "../connection/settings.ts";
import { HintedError } from "../errors.ts";

const HELPER_HINT = "fleetctl does not run credential helpers; pass --registry-user with --registry-password-file";
const REFUSED_LOGIN_HINT = "check that the password has not expired, and that the user may pull and push there";
const NO_LOGIN_HINT = "to push, pass --registry-user with --registry-password-file, or --registry-auth-file";

/** The `--registry-*` options. Each one overrides its environment variable. */
export interface RegistryFlags {
  readonly registryCaFile?: string;
  readonly registryUser?: string;
  readonly registryPasswordFile?: string;
  readonly registryAuthFile?: string;
}

export interface RegistryAccess {
  readonly caFile?: string;
  readonly login?: RegistryLogin;
}

/** The result of the search for a login. */
interface LoginChoice {
  readonly login?: RegistryLogin;
  /** What to tell the user if the registry refuses access. */
  readonly hint: string;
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
 * Resolves the CA file and the login for a registry's host, and runs `work` with them. If the registry refuses access,
 * the error's hint depends on where the login came from.
 *
 * @throws {FleetError} `E_USAGE`, and whatever `work` throws
 */
export async function withRegistryAccess<T>(
  flags: RegistryFlags,
  environment: Environment,
  host: string,
  work: (access: RegistryAccess) => Promise<T>,
): Promise<T> {
  const caFile = registryCaFile(flags.registryCaFile, environment);
  const { hint, login } = await chooseLogin(flags, environment, host);
  try {
    return await work(defined({ caFile, login }));
  } catch (error) {
    if (error instanceof HintedError || !isFleetError(error, "E_FETCH_LOGIN")) throw error;
    throw new HintedError(error, hint);
  }
}

async function chooseLogin(flags: RegistryFlags, environment: Environment, host: string): Promise<LoginChoice> {
  const setting = (flag: string | undefined, name: string) => (flag ?? environment(name)) || undefined;
  const user = setting(flags.registryUser, "FLEETCTL_REGISTRY_USER");
  const passwordFile = setting(flags.registryPasswordFile, "FLEETCTL_REGISTRY_PASSWORD_FILE");
  const authFile = setting(flags.registryAuthFile, "FLEETCTL_REGISTRY_AUTH_FILE");
  if (user !== undefined) {
    const password = passwordFile === undefined
      ? environment("FLEETCTL_REGISTRY_PASSWORD")
      : await readSecretFile(passwordFile, decodeWrittenSecret);
    if (password !== undefined && password !== "") return { login: { user, password }, hint: REFUSED_LOGIN_HINT };
    throw inputError("the registry user has no password: use --registry-password-file or FLEETCTL_REGISTRY_PASSWORD");
  }
  if (passwordFile !== undefined) throw inputError("the registry password has no user: use --registry-user");
  return authFile === undefined ? { hint: NO_LOGIN_HINT } : await chooseStoredLogin(authFile, host);
}

async function chooseStoredLogin(authFile: string, host: string): Promise<LoginChoice> {
  const text = await readSecretFile(authFile, decodeWrittenText);
  let login: RegistryLogin | undefined;
  try {
    login = loginOf(text, host, authFile);
  } catch (error) {
    throw error instanceof CredentialHelperError ? new HintedError(error, HELPER_HINT) : error;
  }
  if (login !== undefined) return { login, hint: REFUSED_LOGIN_HINT };
  // A registry may need no login, so a file without one is no error yet.
  const cure = hasCredentialHelper(text, host)
    ? `, and ${HELPER_HINT}`
    : "; run 'docker login' or 'podman login' first";
  return { hint: `${authFile} has no login for ${host}${cure}` };
}
