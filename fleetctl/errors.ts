/**
 * Defines the exit codes of `fleetctl`, and explains errors to the user with hints.
 *
 * @module
 */
import { errorText, FleetError, isFleetError } from "../contracts/core/errors.ts";
import { joined } from "../fleet/display/format.ts";
import { BusConnectError, type ConnectStep, ServerFullError, ServerStorageError } from "../lib/bus/bus_error.ts";
import type { BusAuth } from "../lib/bus/nats_settings.ts";
import { ReadOnlyError } from "../lib/bus/read_only.ts";
import { isCertificateError } from "../lib/http/fetch_error.ts";
import { EXIT_CODES } from "../lib/program.ts";
import { shell } from "../lib/shell_command.ts";
import { type ConnectionSettings, secretFileOf } from "./connection/settings.ts";

/** The exit codes of `fleetctl`. A code never changes its meaning. */
export const EXIT = {
  ok: 0,
  error: 1,
  usage: 2,
  notFound: 3,
  conflict: 4,
  unreachable: 5,
  refused: 6,
  badDocument: 7,
  artifactRefused: 8,
  blocked: 9,
  unfinished: 10,
  urgent: 11,
  killed: 12,
  defect: EXIT_CODES.internal,
  // 130 and 141 are the codes that a shell reports for a process killed by SIGINT or SIGPIPE.
  interrupted: 130,
  outputClosed: 141,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

export const EXIT_MEANINGS: readonly (readonly [ExitCode, string])[] = [
  [EXIT.ok, "success"],
  [EXIT.error, "any other failure, or a declined confirmation"],
  [EXIT.usage, "invalid command line or configuration"],
  [EXIT.notFound, "resource not found"],
  [EXIT.conflict, "conflict with a concurrent change, or with an existing name, version or tag; nothing to undo"],
  [
    EXIT.unreachable,
    "NATS, Kubernetes, a registry or a device is unreachable, or the fleet's buckets do not exist yet",
  ],
  [EXIT.refused, "login refused or permission denied"],
  [EXIT.badDocument, "invalid manifest; nothing was applied"],
  [
    EXIT.artifactRefused,
    "a device would reject the artifact, or a registry or web server lacks an artifact or image, or refuses to store it",
  ],
  [EXIT.blocked, "a release or deployment is held, paused or stuck, or a task has ended without meeting the condition"],
  [EXIT.unfinished, "a wait timed out, or a rollout, revocation, replacement or server migration is unfinished"],
  [EXIT.urgent, "status found something that needs a person now"],
  [EXIT.killed, "an export wrote its archive, but had to kill a container that writes to the volumes"],
  [EXIT.defect, "internal error (a bug in fleetctl)"],
  [EXIT.interrupted, "interrupted (143 for SIGTERM, 129 for SIGHUP)"],
  [EXIT.outputClosed, "the output pipe was closed"],
];

/** An error with its own hint, which replaces the usual hints for its code. */
export class HintedError extends FleetError {
  readonly hint: string;

  constructor(cause: FleetError, hint: string) {
    super(cause.message, { code: cause.code, retry: cause.retry, failureClass: cause.failureClass, cause });
    this.hint = hint;
  }
}

/** Advice after an error. It has two wordings if a page of the dashboard takes the place of a command. */
type Hint = string | { readonly inShell: string; readonly onPage: string };

const CHECK_STATE: Hint = {
  inShell: "check the current state with 'fleetctl get' before you try again",
  onPage: "check the current state on the resource's page before you try again",
};
const CONNECTION_LOST: Hint = {
  inShell: "the connection was lost; use 'fleetctl get' to see what took effect before you retry",
  onPage: "the connection was lost; open the resource's page to see what took effect before you retry",
};
const SERVER_SLOW = "the server did not answer in time; try again in a minute, and check its load and its log";

const BY_CODE: Readonly<Record<string, readonly [exitCode: ExitCode, ...hints: Hint[]]>> = {
  E_USAGE: [EXIT.usage],
  E_CONFIG: [EXIT.usage],
  E_NOT_FOUND: [EXIT.notFound],
  E_CONFLICT: [EXIT.conflict, CHECK_STATE],
  E_STATE: [EXIT.conflict],
  E_ZITADEL_UNREACHABLE: [EXIT.unreachable],
  E_ZITADEL_LOGIN: [EXIT.refused, "the token's user needs the manager role Org User Manager"],
  E_DEVICE_OFFLINE: [EXIT.unreachable],
  E_LOGS_OFF: [EXIT.refused],
  E_SUPPORT_OFF: [EXIT.refused],
  E_MANIFEST: [EXIT.badDocument],
  E_OUTPUT_CLOSED: [EXIT.outputClosed],
  E_STORE_MALFORMED: [
    EXIT.error,
    "apply a corrected manifest; if that fails too, remove it with 'fleetctl delete' first",
  ],
  E_STORE_AUTH: [EXIT.refused, "check the login and the namespace: kubectl auth can-i --list"],
  E_STORE_NOT_INSTALLED: [EXIT.unreachable, "install the namespace and the CRDs: kubectl apply -k deploy/kubernetes"],
  E_STORE_REFUSED: [EXIT.error, "if the API server does not know a field, apply the CRDs of this version"],
  E_STORE_UNREACHABLE: [EXIT.unreachable, "check that kubectl reaches the cluster with the same kubeconfig"],
  E_STORE_UNKNOWN_OUTCOME: [EXIT.unreachable, CONNECTION_LOST],

  E_BUS_CONFIG: [EXIT.usage],
  E_BUS_AUTH: [EXIT.refused],
  E_BUS_CLOSED: [EXIT.unreachable],
  E_BUS_SERVER_TOO_OLD: [EXIT.unreachable],
  E_BUS_UNREACHABLE: [EXIT.unreachable, CONNECTION_LOST],
  E_BUS_UNKNOWN_OUTCOME: [
    EXIT.unreachable,
    CONNECTION_LOST,
    "if reads work and writes keep failing, check that the NATS server's disk is not full, then restart the server",
  ],
  E_BUS_TIMEOUT: [EXIT.unreachable, SERVER_SLOW],
  E_BUS_SNAPSHOT_INCOMPLETE: [EXIT.unreachable, SERVER_SLOW],
  E_BUS_NO_BUCKET: [
    EXIT.unreachable,
    "fleet-operator creates the buckets; start it against this server",
    "if it is already running, your login may lack read permission; use a fleet administrator's login",
  ],
  E_RESTORING: [
    EXIT.unreachable,
    "if it was interrupted, repeat 'install.sh --restore', or run 'fleetctl nats restore --replace'",
  ],
  E_BUS_NO_LEADER: [
    EXIT.unreachable,
    "the NATS cluster is electing a leader, or this server is cut off from the others; try again in a minute",
    "if it fails again, check that most servers run and reach each other, and that fleetctl has all their URLs",
    "if only device-heartbeat has no leader, start all servers, and then run 'fleetctl nats heartbeats disk'",
  ],
  E_BUS_FULL: [
    EXIT.error,
    "the bucket is full; raise fleetSize in fleet-operator's configuration and restart it",
    "undo and delete enlarge it by themselves, if your login may update streams and the server has room",
  ],

  E_TAG_TAKEN: [EXIT.conflict, "use another tag; --force moves this one, but breaks every release that refers to it"],
  E_FETCH_URL: [EXIT.usage],
  E_FETCH_CA_FILE: [EXIT.usage],
  E_FETCH_LOGIN: [
    EXIT.refused,
    "for 'artifact inspect', allow anonymous pulls of the agent, which devices pull without a login",
  ],
};

/**
 * Returns the message, the hints and the exit code for an error. `settings` is undefined if the error came before the
 * connection settings were resolved.
 *
 * @param isPage Whether a page of the dashboard shows the hints
 */
export function explainError(error: unknown, settings?: ConnectionSettings, isPage = false) {
  const readOnly = readOnlyCause(error);
  if (readOnly !== undefined) return { message: readOnly.message, hints: [], exitCode: EXIT.refused };
  const message = errorText(error);
  if (!isFleetError(error)) return { message, hints: [], exitCode: EXIT.error };
  const [exitCode, ...hints] = BY_CODE[error.code] ?? [otherExitCode(error)];
  if (error instanceof HintedError) return { message, hints: [error.hint], exitCode };
  if (settings?.unusedConfig !== undefined && (error instanceof BusConnectError || error.code === "E_BUS_AUTH")) {
    const hint =
      `this machine has a control plane; as root, run: ${shell`export FLEETCTL_CONFIG=${settings.unusedConfig}`}`;
    return {
      message: "Cannot connect: FLEETCTL_CONFIG is not set, and no server or login is given",
      hints: [hint],
      exitCode,
    };
  }
  const worded = hints.map((hint) => typeof hint === "string" ? hint : isPage ? hint.onPage : hint.inShell);
  return { message, hints: connectionHints(error, settings) ?? worded, exitCode };
}

/**
 * Finds a `ReadOnlyError` in an error's chain of causes. It matters more than the errors that wrap it, because the only
 * fix is to log in with write access.
 */
function readOnlyCause(error: unknown): ReadOnlyError | undefined {
  if (error instanceof ReadOnlyError) return error;
  return error instanceof Error ? readOnlyCause(error.cause) : undefined;
}

function otherExitCode({ code, failureClass }: FleetError): ExitCode {
  if (!code.startsWith("E_FETCH_")) return EXIT.error;
  return failureClass === "environment" ? EXIT.unreachable : EXIT.artifactRefused;
}

function connectionHints(error: FleetError, settings: ConnectionSettings | undefined): string[] | undefined {
  if (isCertificateError(error)) {
    return ["if the registry or web server uses a private CA, pass it with --registry-ca-file"];
  }
  if (error.code === "E_FETCH_TLS") {
    return ["the registry or web server must use HTTPS; check that this port does not serve plain HTTP"];
  }
  if (error instanceof ServerStorageError) {
    return error.isDiskFull
      ? ["free space on the disk of the NATS server's store_dir, or enlarge that disk"]
      : ["the NATS server cannot store more; check its log, its disk and JetStream's limits in its configuration"];
  }
  if (error instanceof ServerFullError) {
    return ["raise max_connections in the server's configuration; 'fleetctl nats init' derives it from --fleet-size"];
  }
  if (error.code === "E_BUS_AUTH") return [loginHint(settings?.auth ?? { kind: "none" })];
  if (!(error instanceof BusConnectError) || error.code !== "E_BUS_UNREACHABLE") return undefined;
  if (settings === undefined) return [];
  const { servers, serversFrom, timeoutMs } = settings;
  return [
    `tried ${servers.join(", ")} (from ${serversFrom}) with a timeout of ${timeoutMs / 1_000} s`,
    ...(serversFrom === "the default" ? ["to use another server, pass --server or set FLEETCTL_SERVERS"] : []),
    STEP_HINTS[error.step](settings),
  ];
}

const STEP_HINTS: Readonly<Record<ConnectStep, (settings: ConnectionSettings) => string>> = {
  dns: () => "check the host name, and that this machine can resolve it: getent hosts NAME",
  network: () => "check that nats-server is running there, and that no firewall blocks the port",
  proxy: () => "check https_proxy, or add the server to no_proxy to connect directly",
  websocket: () => "check the URL's port and path, and that a reverse proxy passes WebSocket upgrades on to NATS",
  tls: ({ caFile }) =>
    caFile === undefined
      ? "if the server uses a private CA, pass it with --ca-file"
      : `check that the server's certificate is signed by a CA in ${caFile}, matches the host name and has not expired`,
  nats: () => "the port is open, but the NATS handshake did not complete; check the port and the server's health",
};

function loginHint(auth: BusAuth): string {
  if (auth.kind === "none") return "no login was given; pass --user and --password-file, --token-file or --creds-file";
  const user = auth.kind === "password" ? `user ${auth.user} with ` : "";
  return `tried ${user}the ${joined([auth.kind, secretFileOf(auth)], " in ")}; check the login and its permissions`;
}
