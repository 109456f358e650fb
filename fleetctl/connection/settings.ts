/**
 * Resolves the NATS servers and login, and the cluster. Options override environment variables, which override the
 * configuration file. An empty variable counts as unset. Secrets are read only from files, because other users can see
 * command lines, and child processes inherit variables.
 *
 * @module
 */
import { dirname, resolve } from "node:path";
import { type Decoded, list, object, optional, text } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText } from "../../contracts/core/errors.ts";
import {
  ARTIFACT_URL_MAX_CHARS,
  NATS_CONNECT_TIMEOUT_MS,
  PATH_MAX_CHARS,
  SHORT_TEXT_MAX_CHARS,
} from "../../contracts/core/limits.ts";
import { described } from "../../contracts/core/schema.ts";
import { type ClusterAccess, defaultKubeconfigs, readKubeconfig } from "../../fleet/stores/kubernetes/kubeconfig.ts";
import { type BusAuth, NATS_SERVERS_MAX } from "../../lib/bus/nats_settings.ts";
import { readConfig } from "../../lib/config/read_config.ts";
import { inputError } from "../../lib/program.ts";
import { DEFAULT_FOLDER } from "../nats/plan.ts";

export const DEFAULT_SERVER = "nats://127.0.0.1:4222";

const path = text({ what: "a path", maxChars: PATH_MAX_CHARS });

export const connectionConfig = object({
  servers: described(
    `The NATS servers. Default ${DEFAULT_SERVER}.`,
    optional(list(text({ what: "a NATS URL", maxChars: ARTIFACT_URL_MAX_CHARS }), NATS_SERVERS_MAX, 1)),
  ),
  user: described(
    "The user to log in as. It needs passwordFile.",
    optional(text({ what: "a user", maxChars: SHORT_TEXT_MAX_CHARS })),
  ),
  passwordFile: described("A file with the user's password.", optional(path)),
  tokenFile: described("A file with a token to log in with.", optional(path)),
  credentialsFile: described("A NATS credentials file to log in with: a user's JWT and nkey seed.", optional(path)),
  caFile: described(
    "CA certificates (PEM) in addition to the system's. Setting it makes TLS mandatory.",
    optional(path),
  ),
  kubeconfig: described("A kubeconfig file, if the resources are in Kubernetes.", optional(path)),
  context: described(
    "A context of the kubeconfig. Default: its current one.",
    optional(text({ what: "a context", maxChars: SHORT_TEXT_MAX_CHARS })),
  ),
  namespace: described(
    "The fleet's namespace in Kubernetes. Default: that of the context.",
    optional(text({ what: "a namespace", maxChars: SHORT_TEXT_MAX_CHARS })),
  ),
});

export type ConnectionConfig = Decoded<typeof connectionConfig>;

export interface ConnectionFlags extends Omit<ConnectionConfig, "servers"> {
  readonly servers: readonly string[];
  readonly configFile?: string;
  readonly timeoutSeconds?: number;
}

export interface ConnectionSettings {
  readonly servers: readonly string[];
  /** Which source supplied `servers`, such as `--server` or `FLEETCTL_SERVERS`. Error messages name it. */
  readonly serversFrom: string;
  readonly auth: BusAuth;
  readonly caFile?: string;
  readonly timeoutMs: number;
  /** Set if the resources are in Kubernetes. */
  readonly cluster?: ClusterAccess;
  /**
   * An administrator's configuration file that was found on this machine but not used. If the connection fails, the
   * error message advises using this file.
   */
  readonly unusedConfig?: string;
}

export type Environment = (name: string) => string | undefined;

const SECRET_FIELDS = ["passwordFile", "tokenFile", "credentialsFile"] as const;

const LOGIN_NAMES = {
  user: { option: "--user", variable: "FLEETCTL_USER" },
  passwordFile: { option: "--password-file", variable: "FLEETCTL_PASSWORD_FILE" },
  tokenFile: { option: "--token-file", variable: "FLEETCTL_TOKEN_FILE" },
  credentialsFile: { option: "--creds-file", variable: "FLEETCTL_CREDS_FILE" },
};

/**
 * Resolves the connection settings, and checks that their files are readable. Without any settings, it uses an
 * administrator's configuration from the control plane's folder, if that is readable.
 *
 * @throws {FleetError} `E_CONFIG` for an invalid configuration file, `E_USAGE` for anything else
 */
export async function resolveConnection(
  flags: ConnectionFlags,
  environment: Environment,
  controlFolder = DEFAULT_FOLDER,
): Promise<ConnectionSettings> {
  const file = configFileOf(flags, environment);
  const config = file === undefined ? null : await loadConfig(file);
  const settings = connectionSettings(flags, environment, config);
  // Check now that the login's secret file and the CA file are readable. A missing file would later look like a refused
  // login.
  for (const path of [secretFileOf(settings.auth), settings.caFile].filter((path) => path !== undefined)) {
    try {
      (await Deno.open(path, { read: true })).close();
    } catch (error) {
      throw inputError(`Cannot read ${path}: ${errorText(error)}`, error);
    }
  }
  const cluster = await clusterOf(flags, environment, config);
  const isBare = config === null && settings.serversFrom === "the default" && settings.auth.kind === "none";
  const adminConfig = isBare ? await adminConfigIn(controlFolder) : undefined;
  const hasOtherSettings = cluster !== undefined || settings.caFile !== undefined;
  if (adminConfig !== undefined && !hasOtherSettings && await isReadable(adminConfig)) {
    return await resolveConnection({ ...flags, configFile: adminConfig }, environment);
  }
  return { ...settings, ...defined({ cluster, unusedConfig: adminConfig }) };
}

function isReadable(path: string): Promise<boolean> {
  return Deno.readFile(path).then(() => true, () => false);
}

/**
 * Finds an administrator's `fleetctl.json` on the control plane's machine. If there are several administrators, it
 * picks the one named `admin`. If none has that name, the returned path contains the placeholder `NAME`. Picking an
 * arbitrary administrator could record the user's changes under somebody else's login.
 */
async function adminConfigIn(controlFolder: string): Promise<string | undefined> {
  const fileOf = (name: string) => `${controlFolder}/admins/${name}/fleetctl.json`;
  try {
    const entries = await Array.fromAsync(Deno.readDir(`${controlFolder}/admins`));
    const names = entries.filter(({ isDirectory }) => isDirectory).map(({ name }) => name);
    if (names.length > 1) return fileOf(names.includes("admin") ? "admin" : "NAME");
    return names[0] && fileOf(names[0]);
  } catch (error) {
    // Only root can list the `admins` folder. Other users get a path with a placeholder for the name.
    return error instanceof Deno.errors.PermissionDenied ? fileOf("NAME") : undefined;
  }
}

/**
 * Reads the Kubernetes server and login from a kubeconfig, if fleetctl was given a kubeconfig, context or namespace.
 * `KUBECONFIG` alone selects no cluster: it is set on many machines whose fleet uses the embedded store.
 */
async function clusterOf(flags: ConnectionFlags, environment: Environment, config: ConnectionConfig | null) {
  const [file, context, namespace] = (["kubeconfig", "context", "namespace"] as const).map((name) =>
    flags[name] ?? (environment(`FLEETCTL_${name.toUpperCase()}`) || config?.[name])
  );
  if ((file ?? context ?? namespace) === undefined) return undefined;
  return await readKubeconfig(file ? [file] : await defaultKubeconfigs(environment), { context, namespace });
}

export function configFileOf(flags: ConnectionFlags, environment: Environment): string | undefined {
  return flags.configFile ?? (environment("FLEETCTL_CONFIG") || undefined);
}

/** Reads a configuration file. Its paths are relative to the file, so that it works in any working directory. */
async function loadConfig(file: string): Promise<ConnectionConfig> {
  const config = { ...await readConfig(file, connectionConfig) };
  for (const field of [...SECRET_FIELDS, "caFile", "kubeconfig"] as const) {
    if (config[field] !== undefined) config[field] = resolve(dirname(file), config[field]);
  }
  return config;
}

export function secretFileOf(auth: BusAuth): string | undefined {
  if (auth.kind === "none" || auth.kind === "token-source" || auth.kind === "key") return undefined;
  const secret = auth.kind === "password" ? auth.password : auth.kind === "token" ? auth.token : auth.credentials;
  return "file" in secret ? secret.file : undefined;
}

/**
 * Combines options, environment variables and the configuration file, in that order of precedence.
 *
 * @throws {FleetError} `E_USAGE` if the settings contradict each other, or a URL contains a secret
 */
export function connectionSettings(
  flags: ConnectionFlags,
  environment: Environment,
  config: ConnectionConfig | null,
): ConnectionSettings {
  return defined({
    ...serversOf(flags, environment, config),
    auth: authOf(loginSources(flags, environment, config)),
    caFile: flags.caFile ?? (environment("FLEETCTL_CA_FILE") || config?.caFile),
    timeoutMs: flags.timeoutSeconds === undefined ? NATS_CONNECT_TIMEOUT_MS : flags.timeoutSeconds * 1_000,
  });
}

function serversOf(flags: ConnectionFlags, environment: Environment, config: ConnectionConfig | null) {
  if (flags.servers.length > 0) return parseServers(flags.servers, "--server");
  const variable = environment("FLEETCTL_SERVERS");
  if (variable) return parseServers([variable], "FLEETCTL_SERVERS");
  if (config?.servers !== undefined) return parseServers(config.servers, "the configuration file");
  return parseServers([DEFAULT_SERVER], "the default");
}

export function parseServers(lists: readonly string[], from: string) {
  const servers = lists.flatMap((item) => item.split(/[\s,]+/)).filter(Boolean).map((item) => serverUrl(item, from));
  if (servers.length === 0 || servers.length > NATS_SERVERS_MAX) {
    throw inputError(`${from}: expected 1 to ${NATS_SERVERS_MAX} servers, got ${servers.length}`);
  }
  return { servers, serversFrom: from };
}

/**
 * Validates a server's URL, and adds `nats://` to a bare `host` or `host:port`. Errors never quote the value, which
 * might contain a password.
 */
function serverUrl(server: string, from: string): string {
  const full = server.includes("://") ? server : `nats://${server}`;
  const url = URL.parse(full);
  if (url === null) throw inputError(`${from}: expected a NATS URL such as ${DEFAULT_SERVER}`);
  if (url.username !== "" || url.password !== "") {
    throw inputError(
      `${from}: must not contain a user or password, which others could read; use --user and --password-file`,
    );
  }
  if (["nats:", "tls:", "wss:"].includes(url.protocol)) return full;
  throw inputError(`${from}: expected nats://, tls:// or wss://, got ${url.protocol}//`);
}

/**
 * Looks up a login setting in one source: the options, the environment or the configuration file. `name` is what that
 * source calls the setting, such as `--user` or `FLEETCTL_USER`.
 */
type LoginSource = (field: keyof typeof LOGIN_NAMES) => { name: string; value: string | undefined };

/** The sources of a login, in their order of precedence. */
function loginSources(
  flags: ConnectionFlags,
  environment: Environment,
  config: ConnectionConfig | null,
): LoginSource[] {
  return [
    (field) => ({ name: LOGIN_NAMES[field].option, value: flags[field] }),
    (field) => ({ name: LOGIN_NAMES[field].variable, value: environment(LOGIN_NAMES[field].variable) }),
    (field) => ({ name: field, value: config?.[field] }),
  ];
}

/**
 * Finds out whose password the login has. A user in a weaker source than the password's does not count, because it
 * comes with a password of its own. Returns null for a login without a password.
 */
export async function passwordOwner(
  flags: ConnectionFlags,
  environment: Environment,
): Promise<{ readonly user: string | undefined } | null> {
  const file = configFileOf(flags, environment);
  const config = file === undefined ? null : await loadConfig(file);
  let user: string | undefined;
  for (const source of loginSources(flags, environment, config)) {
    user ??= source("user").value || undefined;
    if (source("passwordFile").value) return { user };
    if (SECRET_FIELDS.some((field) => source(field).value)) return null;
  }
  return null;
}

/**
 * Chooses the login. The first source that has a secret decides the login method. The user name may come from any
 * source.
 */
function authOf(sources: readonly LoginSource[]): BusAuth {
  const user = sources.map((source) => source("user")).find(({ value }) => value);
  for (const source of sources) {
    const [secret, other] = SECRET_FIELDS.map((field) => ({ field, ...source(field) })).filter(({ value }) => value);
    if (secret?.value === undefined) continue;
    if (other !== undefined) throw inputError(`${secret.name} and ${other.name} cannot be used together`);
    const file = secret.value;
    if (secret.field === "tokenFile") return { kind: "token", token: { file } };
    if (secret.field === "credentialsFile") return { kind: "credentials", credentials: { file } };
    if (user?.value === undefined) throw inputError(`${secret.name} requires a user: add --user`);
    return { kind: "password", user: user.value, password: { file } };
  }
  if (user !== undefined) throw inputError(`${user.name} requires a password: add --password-file`);
  return { kind: "none" };
}
