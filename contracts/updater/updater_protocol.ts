/**
 * The protocol of the updater's Unix socket. Each connection carries one request: the client writes a JSON document and
 * shuts down its sending side; the server replies with a JSON document and closes.
 * `docs/reference/wire/updater-socket.md` describes it for other languages.
 *
 * @module
 */
import {
  AGENT_UPGRADE_SCHEMA,
  type AgentUpgradeAttempt,
  agentUpgradeAttempt,
  type AgentUpgradeStatus,
  agentUpgradeStatus,
  UPGRADE_PHASES,
  type UpgradePhase,
} from "../releases/agent_upgrade.ts";
import {
  decodeError,
  type Decoder,
  flag,
  integer,
  list,
  nullable,
  object,
  oneOf,
  oneOfOr,
  optional,
} from "../core/codec.ts";
import { defined } from "../core/defined.ts";
import { type DeviceHold, deviceHold } from "../devices/device.ts";
import { FAILURE_CLASSES, type FailureClass } from "../core/errors.ts";
import { absolutePath, detail, instant, reason, sha256Hex, shortText, uuid, version } from "../core/formats.ts";
import { type Inventory, inventory } from "../devices/inventory.ts";
import { CAPABILITIES_MAX } from "../core/limits.ts";
import {
  SYSTEM_UPGRADE_SCHEMA,
  type SystemUpgradeAttempt,
  systemUpgradeAttempt,
  type SystemUpgradeStatus,
  systemUpgradeStatus,
} from "./system_upgrade.ts";
import { settingsText, type UndoneSettings, undoneSettings } from "../devices/settings.ts";
import { type UpgradeTrial, upgradeTrial } from "../devices/upgrade_trial.ts";

/** Version of the protocol. */
export const UPDATER_PROTOCOL = 1;

/** The capability of an updater that was installed with a shutdown script that waits for a container's long stop. */
export const LONG_STOPS_V1 = "LongStopsV1";

/** The phases of an agent upgrade, as the updater's journal records them. */
export const DURABLE_PHASES = [
  "preparing",
  "activating",
  "committed",
  "rolling-back",
  "failed",
  "rollback-failed",
] as const;
/** One of {@link DURABLE_PHASES}. */
export type DurablePhase = (typeof DURABLE_PHASES)[number];

/**
 * The reason that a repair records when it replaces a corrupt journal with a placeholder. The history of earlier agent
 * upgrades is then lost.
 */
export const JOURNAL_CORRUPT = "JournalCorrupt";

/**
 * The codes of a refused request, and how a client should react.
 *
 * - `E_REQUEST_TOO_LARGE`, `E_REQUEST_TIMEOUT`, `E_RESPONSE_TIMEOUT`, `E_TOO_MANY_CLIENTS`: A limit was exceeded. Wait
 *   a second or more before you retry.
 * - `E_REQUEST_INVALID`: The request is not one valid document.
 * - `E_BUSY`, `E_QUARANTINED`, `E_ON_HOLD`: Poll `busy`, `quarantined` or `hold`, and then send the latest attempt.
 * - `E_NO_RESERVE`: There is no disk space for the journal's reserve. Retry later.
 * - `E_STOPPING`: The updater is stopping, and recovers any running attempt at its next start.
 * - `E_CLOCK_INSANE`, `E_LEDGER_FULL`, `E_LEDGER_CORRUPT`: The clock is implausible, or the ledger is full of unexpired
 *   attempts or needs repair. Retry until `expiresAt`.
 * - `E_UUID_REUSED`, `E_WRONG_DEVICE`, `E_WRONG_ARCH`, `E_UNSUPPORTED_SCHEME`, `E_VERSION_SELECTED`, `E_LINK_UNUSABLE`,
 *   `E_EXPIRED`, `E_LEDGER_LOST`, `E_UNSUPPORTED_OPERATION`: Report the attempt as `failed`, with the corresponding
 *   reason.
 * - `E_WRONG_BOOT`: The boot that the request names is over. Do not ask again.
 * - `E_INTERNAL`: See the updater's log.
 */
export const UPDATER_ERROR_CODES = [
  "E_REQUEST_TOO_LARGE",
  "E_REQUEST_TIMEOUT",
  "E_REQUEST_INVALID",
  "E_RESPONSE_TIMEOUT",
  "E_TOO_MANY_CLIENTS",
  "E_BUSY",
  "E_QUARANTINED",
  "E_ON_HOLD",
  "E_NO_RESERVE",
  "E_UUID_REUSED",
  "E_WRONG_DEVICE",
  "E_WRONG_BOOT",
  "E_WRONG_ARCH",
  "E_UNSUPPORTED_SCHEME",
  "E_VERSION_SELECTED",
  "E_LINK_UNUSABLE",
  "E_STOPPING",
  "E_EXPIRED",
  "E_CLOCK_INSANE",
  "E_LEDGER_FULL",
  "E_LEDGER_CORRUPT",
  "E_LEDGER_LOST",
  "E_UNSUPPORTED_OPERATION",
  "E_INTERNAL",
] as const;
/** One of {@link UPDATER_ERROR_CODES}. */
export type UpdaterErrorCode = (typeof UPDATER_ERROR_CODES)[number];

const REQUESTS = ["status", "upgrade", "system-upgrade"] as const;

const statusRequest = object({
  protocol: integer(1),
  request: oneOf(["status"]),
  knownDigest: optional(sha256Hex),
  withdraw: optional(uuid),
});
const systemUpgradeRequest = object({
  protocol: integer(1),
  request: oneOf(["system-upgrade"]),
  attempt: systemUpgradeAttempt,
});
const upgradeRequest = object({
  protocol: integer(1),
  request: oneOf(["upgrade"]),
  attempt: agentUpgradeAttempt,
  /** Version compiled into the requesting agent, which is READY. */
  agentVersion: optional(version),
});

/**
 * A request to the updater. A request for an agent or system upgrade has the upgrade's description twice: decoded in
 * `attempt`, and as received in `document`, because the digest covers the whole document.
 */
export type UpdaterRequest =
  | {
    readonly request: "status";
    /** Digest of the updater's state as the client last saw it. If set, the response waits until the state changes. */
    readonly knownDigest?: string;
    /** UUID of an attempt that is no longer wanted. If the attempt is still downloading, it ends as `Withdrawn`. */
    readonly withdraw?: string;
  }
  | {
    readonly request: "upgrade";
    readonly attempt: AgentUpgradeAttempt;
    readonly document: unknown;
    /** Version of the requesting agent, if it sent one. */
    readonly agentVersion?: string;
  }
  | {
    readonly request: "system-upgrade";
    readonly attempt: SystemUpgradeAttempt;
    readonly document: unknown;
  };

/** Decodes a request to the updater. For an upgrade, it also keeps the request's `attempt` member as received. */
export const updaterRequest: Decoder<UpdaterRequest> = (value: unknown, path: string): UpdaterRequest => {
  const kind = object({ protocol: integer(1), request: oneOf(REQUESTS) })(value, path);
  if (kind.protocol !== UPDATER_PROTOCOL) {
    throw decodeError("protocol", `is ${kind.protocol}, this updater speaks ${UPDATER_PROTOCOL}`);
  }
  if (kind.request === "status") {
    const { request, knownDigest, withdraw } = statusRequest(value, path);
    return defined({ request, knownDigest, withdraw });
  }
  if (kind.request === "system-upgrade") {
    const { request, attempt } = systemUpgradeRequest(value, path);
    checkSchema(attempt.schema, SYSTEM_UPGRADE_SCHEMA);
    return { request, attempt, document: attemptDocument(value) };
  }
  const { request, attempt, agentVersion } = upgradeRequest(value, path);
  checkSchema(attempt.schema, AGENT_UPGRADE_SCHEMA);
  return {
    request,
    attempt,
    document: attemptDocument(value),
    ...(agentVersion === undefined ? {} : { agentVersion }),
  };
};

function attemptDocument(request: unknown): unknown {
  return (request as { attempt: unknown }).attempt;
}

/**
 * Refuses an upgrade request whose `attempt` has a newer schema than this updater knows. Adding members needs no new
 * schema, so a newer one means that the updater would misread the document.
 */
function checkSchema(schema: number, newest: number): void {
  if (schema > newest) throw decodeError("attempt.schema", `is ${schema}, this updater reads up to ${newest}`);
}

/** Decodes the part of the journal that a starting agent needs. */
const transactionView: Decoder<TransactionView> = object({
  phase: oneOf(DURABLE_PHASES),
  attemptId: uuid,
  attemptDigest: sha256Hex,
  targetVersion: version,
  targetPath: absolutePath,
  previousPath: absolutePath,
  status: agentUpgradeStatus,
});
/** The part of the journal that a starting agent needs. */
export type TransactionView = {
  /** The phase in the journal. */
  readonly phase: DurablePhase;
  /** The attempt's id. */
  readonly attemptId: string;
  /** The attempt's digest. */
  readonly attemptDigest: string;
  /** During `activating`, a starting agent must have this version. */
  readonly targetVersion: string;
  /** The target version's binary. */
  readonly targetPath: string;
  /** The binary that a rollback restores. */
  readonly previousPath: string;
  /** The upgrade's status, which the agent copies into NATS. */
  readonly status: AgentUpgradeStatus;
};

/** Decodes the updater's state, returned for `status` and at the end of `upgrade`. */
export const updaterState: Decoder<UpdaterState> = object({
  updaterVersion: version,
  releaseNumber: optional(integer(1)),
  capabilities: list(shortText, CAPABILITIES_MAX),
  busy: flag,
  quarantined: flag,
  transaction: nullable(transactionView),
  systemUpgrade: optional(systemUpgradeStatus),
  reboot: optional(object({ attemptId: uuid, error: optional(detail) })),
  ledgerProblem: optional(detail),
  linkProblem: optional(detail),
  journalProblem: optional(detail),
  packageProblem: optional(detail),
  undoneSettings: optional(undoneSettings),
  settingsProblem: optional(settingsText),
  upgradeTrial: optional(upgradeTrial),
  hold: optional(deviceHold),
  inventory: optional(inventory),
});
/** The updater's state. */
export type UpdaterState = {
  /** The updater's own version. */
  readonly updaterVersion: string;
  /** Which release of Harmony Fleet the updater is from, whatever its version: 6 for 0.6. Absent before that. */
  readonly releaseNumber?: number;
  /** What this updater can do: `https`, `oci`, `AptFullUpgradeV1`, `system-reboot`, `LongStopsV1`. */
  readonly capabilities: string[];
  /** Whether a new agent or system upgrade would be refused as busy. */
  readonly busy: boolean;
  /** Whether every new attempt is refused until root repairs the device. */
  readonly quarantined: boolean;
  /** The running or last agent upgrade. Null if there has been none. */
  readonly transaction: TransactionView | null;
  /**
   * The current or most recently accepted system upgrade; absent if there was none or the updater does not support
   * them.
   */
  readonly systemUpgrade?: SystemUpgradeStatus;
  /** The last reboot that this updater process accepted for a task. It is under way unless it has an `error`. */
  readonly reboot?: {
    /** The reboot's attempt id. */
    readonly attemptId: string;
    /** Why it failed. */
    readonly error?: string;
  };
  /** Why the ledger cannot be trusted. System upgrades are refused until root repairs it. */
  readonly ledgerProblem?: string;
  /** Why no attempt can begin until root corrects the link that selects the agent. */
  readonly linkProblem?: string;
  /** Why no attempt can begin until the journal can be written again, as on a disk that went read-only. */
  readonly journalProblem?: string;
  /** Why the installed updater package has not replaced this updater. Blocks nothing. */
  readonly packageProblem?: string;
  /** The installed version of the settings package, if the device has undone it. */
  readonly undoneSettings?: UndoneSettings;
  /** Why a grant or another part of the settings could not be applied. */
  readonly settingsProblem?: string;
  /** Present if the trial of system upgrades is turned on. */
  readonly upgradeTrial?: UpgradeTrial;
  /** Set by `fleet-updater hold`. No agent upgrade, system upgrade or reboot begins while it is in force. */
  readonly hold?: DeviceHold;
  /** The part of the inventory that only root can read; absent for older updaters. */
  readonly inventory?: Inventory;
};

/** Decodes a refusal. */
export const updaterRefusal: Decoder<UpdaterRefusal> = object({
  code: oneOfOr(UPDATER_ERROR_CODES, "E_INTERNAL"),
  message: detail,
  field: optional(shortText),
  failureClass: oneOfOr(FAILURE_CLASSES, "internal"),
  retryable: flag,
});
/** The updater's refusal of a request. */
export type UpdaterRefusal = {
  /** Why the updater refused. */
  readonly code: UpdaterErrorCode;
  /** A one-line explanation for people. */
  readonly message: string;
  /** The dotted path of the invalid field. */
  readonly field?: string;
  /** The class to report if the attempt fails for this reason. */
  readonly failureClass: FailureClass;
  /** Whether the same request may succeed later. */
  readonly retryable: boolean;
};

/** Decodes the outcome of an earlier agent upgrade. */
export const attemptOutcome: Decoder<AttemptOutcome> = object({
  attemptId: uuid,
  attemptDigest: sha256Hex,
  phase: oneOf(UPGRADE_PHASES),
  reason: optional(reason),
  at: instant,
});
/** The outcome of an earlier agent upgrade. */
export type AttemptOutcome = {
  /** The attempt's id. */
  readonly attemptId: string;
  /** The attempt's digest. */
  readonly attemptDigest: string;
  /** `complete`, `failed` or `rollback-failed`. */
  readonly phase: UpgradePhase;
  /** Why it ended so. */
  readonly reason?: string;
  /** When it ended. */
  readonly at: string;
};

const responseHeader = object({ protocol: integer(1), ok: flag });
const success = object({
  state: updaterState,
  /** In the response to `upgrade`: the attempt's outcome. */
  outcome: optional(attemptOutcome),
  /**
   * In the response to `system-upgrade`: the attempt's status, whether it is just accepted, in progress or long
   * finished.
   */
  systemUpgrade: optional(systemUpgradeStatus),
});
const failure = object({ error: updaterRefusal });

/** The updater's response: either its state, with the outcome of an upgrade if one was requested, or a refusal. */
export type UpdaterResponse =
  | {
    readonly ok: true;
    readonly state: UpdaterState;
    readonly outcome?: AttemptOutcome;
    readonly systemUpgrade?: SystemUpgradeStatus;
  }
  | { readonly ok: false; readonly error: UpdaterRefusal };

/** Decodes a response. */
export const updaterResponse: Decoder<UpdaterResponse> = (value: unknown, path: string): UpdaterResponse => {
  const { ok } = responseHeader(value, path);
  return ok ? { ok, ...success(value, path) } : { ok, error: failure(value, path).error };
};

/**
 * Converts a response to its wire document.
 *
 * @param response The response
 */
export function encodeUpdaterResponse(response: UpdaterResponse): Record<string, unknown> {
  return { protocol: UPDATER_PROTOCOL, ...response };
}
