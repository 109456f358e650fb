/**
 * The root-only repair socket. It selects a binary and starts it, to get out of `rollback-failed`, a switch that never
 * finishes, or an agent that no longer starts. The protocol is private: both ends are the same release.
 *
 * Root can replace an agent whose upgrade has already committed. The updater then records that upgrade as rolled back,
 * in the phase `failed`. Agents of every version can report that phase, and `fleet-operator` remembers that the agent
 * release failed.
 *
 * @module
 */
import {
  decodeBytes,
  type Decoded,
  type Decoder,
  flag,
  integer,
  list,
  object,
  oneOf,
  optional,
} from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import {
  absolutePath,
  type Architecture,
  bounded,
  detail,
  deviceId,
  shortText,
  version,
} from "../../contracts/core/formats.ts";
import { isActive, isRetrying, publicPhase, statusOf, type UpdaterRecord } from "../../contracts/updater/journal.ts";
import { SOCKET_MESSAGE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { binaryPath, type ManagedPaths, versionOfBinary } from "../../contracts/core/managed_paths.ts";
import {
  UPDATER_PROTOCOL,
  type UpdaterErrorCode,
  type UpdaterRefusal,
  updaterRefusal,
  type UpdaterState,
  updaterState,
} from "../../contracts/updater/updater_protocol.ts";
import type { LinkedFileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import { BINARIES_SHOWN_MAX, installedBinaries, installedDigest, selectedBinary } from "../agent_upgrade/binaries.ts";
import type { AgentUpgradeMachine } from "../agent_upgrade/machine.ts";
import type { InstallingUpgrade } from "../agent_upgrade/transitions.ts";
import { refuse } from "../machine/refusal.ts";
import type { ServiceManager } from "../services/service_manager.ts";
import { type RequestServer, type ResponseDocument, serveRequests } from "../socket/request_server.ts";
import { standInAttempt } from "./replace_records.ts";

const selection = object({
  version,
  /**
   * The device's id. `fleet-updater repair` sends it because a joined device keeps its id in the membership file, which
   * the updater service's sandbox hides.
   */
  joinedAs: optional(deviceId),
});
type Selection = Decoded<typeof selection>;

export type RepairRequest = { readonly request: "show" } | { readonly request: "select" } & Selection;

const repairRequest: Decoder<RepairRequest> = (value, path) => {
  const { request } = object({ protocol: integer(1), request: oneOf(["show", "select"]) })(value, path);
  return request === "show" ? { request } : { request, ...selection(value, path) };
};

const repairReport = object({
  state: updaterState,
  /** Absent if the symlink selects no managed binary; `state.linkProblem` says why. */
  selectedPath: optional(absolutePath),
  binaries: list(object({ version, path: absolutePath, sizeBytes: integer(0) }), BINARIES_SHOWN_MAX),
  /** How many installed binaries did not fit in `binaries`. */
  moreBinaries: integer(0),
  service: object({ unit: shortText, active: shortText, restarts: integer(0), statusText: optional(detail) }),
});

export type RepairReport = Decoded<typeof repairReport>;

export type RepairResponse =
  | { readonly ok: true; readonly report: RepairReport }
  | { readonly ok: false; readonly error: UpdaterRefusal };

const success = object({ report: repairReport });
const failure = object({ error: updaterRefusal });

export const repairResponse: Decoder<RepairResponse> = (value, path) => {
  const { ok } = object({ ok: flag })(value, path);
  return ok ? { ok, ...success(value, path) } : { ok, ...failure(value, path) };
};

interface RepairServiceOptions {
  readonly machine: AgentUpgradeMachine;
  readonly services: ServiceManager;
  readonly fs: LinkedFileSystem;
  readonly paths: ManagedPaths;
  readonly deviceId: string;
  readonly arch: Architecture;
  readonly state: () => Promise<UpdaterState>;
}

export class RepairService {
  readonly #options: RepairServiceOptions;
  #repairing = false;

  constructor(options: RepairServiceOptions) {
    this.#options = options;
  }

  async handle(request: RepairRequest): Promise<RepairResponse> {
    if (request.request === "show") return { ok: true, report: await this.#report() };
    if (this.#repairing) return refusalResponse("another repair is under way");
    this.#repairing = true;
    try {
      return await this.#select(request);
    } finally {
      this.#repairing = false;
    }
  }

  async #select({ joinedAs, version }: Selection): Promise<RepairResponse> {
    const { machine, fs, paths } = this.#options;
    const path = binaryPath(paths, version);
    if ((await fs.stat(path))?.kind !== "file") {
      return refusalResponse(`version ${version} is not installed: ${path} does not exist`);
    }
    if (!await machine.repair({ kind: "RepairRequested", path })) {
      const refusal = await this.#abandonAgent(path, joinedAs ?? this.#options.deviceId);
      if (refusal !== undefined) return refusalResponse(refusal);
    }
    const waiting = new AbortController();
    // During an outage, the updater retries starting the agent indefinitely. Answer at the first retry, so that the
    // repair command does not hang.
    await Promise.race([machine.settled(), machine.until(isRetryingStart, waiting.signal)]);
    waiting.abort();
    const { transaction } = machine.record;
    if (transaction?.phase === "failed" && transaction.step === "none") {
      return { ok: true, report: await this.#report() };
    }
    const why = transaction?.detail ?? "the updater is stopping";
    if (!isRetryingStart(machine.record)) return refusalResponse(`version ${version} did not start: ${why}`);
    return refusalResponse(
      `version ${version} is not ready yet; retrying until it is, or until another is selected: ${why}`,
    );
  }

  /**
   * Starts replacing a failing or stopped agent with the binary at `path`, unless an agent upgrade is in progress.
   *
   * @returns the reason for refusing, or undefined if the replacement has started
   */
  async #abandonAgent(path: string, deviceId: string): Promise<string | undefined> {
    const { machine, services, fs, paths } = this.#options;
    const { transaction } = machine.record;
    const { active, restarts } = await services.show();
    // Check the restart counter too: an agent in a crash loop is `active` most of the time if it crashes after READY.
    if (isActive(machine.record) || (active === "active" && restarts === 0)) {
      const why = transaction === null ? "no upgrade has run yet" : `the last upgrade is ${publicPhase(transaction)}`;
      return `there is nothing to repair: ${why}, and the agent was left running`;
    }
    const selected = await selectedBinary(fs, paths);
    if (selected.path === path) {
      return `version ${versionOfBinary(paths, path)} is already selected: choose another, or restart ${services.unit}`;
    }
    const installedBy = await this.#upgradeTo(selected.path, deviceId);
    if (installedBy === undefined) return selected.problem ?? `${selected.path} is not a usable binary`;
    const started = await machine.repair({ kind: "AgentAbandoned", path, installedBy });
    return started ? undefined : "an upgrade has just started; run this again when it has finished";
  }

  /**
   * Returns the upgrade that installed the selected binary. If install.sh or an older upgrade installed it, the upgrade
   * in the journal is not that one, so a stand-in is built from the file.
   */
  async #upgradeTo(
    path: string | undefined,
    deviceId: string,
  ): Promise<InstallingUpgrade | undefined> {
    const { machine: { record: { transaction } }, fs, paths, arch } = this.#options;
    // `path` is undefined if the upgrade's binary was deleted and the symlink dangles. The journal's upgrade is the
    // right one in that case too.
    if (transaction?.phase === "committed" && (path ?? transaction.targetPath) === transaction.targetPath) {
      return transaction;
    }
    if (path === undefined) return undefined;
    const installed = await installedDigest(fs, path, new AbortController().signal);
    if (installed === null || installed.sha256 === "") return undefined;
    const version = versionOfBinary(paths, path);
    const attempt = standInAttempt({ deviceId, arch, version, attemptId: crypto.randomUUID() }, installed);
    return { attempt, digest: canonicalDigest(attempt), targetPath: path };
  }

  async #report(): Promise<RepairReport> {
    const { services, fs, paths, state } = this.#options;
    const { active, restarts, statusText } = await services.show();
    return defined({
      state: await state(),
      selectedPath: (await selectedBinary(fs, paths)).path,
      ...await installedBinaries(fs, paths),
      service: defined({ unit: services.unit, active, restarts, statusText: statusText && bounded(statusText) }),
    });
  }
}

function isRetryingStart({ transaction }: UpdaterRecord): boolean {
  return transaction !== null && isRetrying(statusOf(transaction));
}

function refusalResponse(message: string): RepairResponse {
  return { ok: false, error: refuse("E_REQUEST_INVALID", message, "internal") };
}

/** Only the owner may use the repair socket, because anyone who connects can choose the device's agent. */
const SOCKET_MODE = 0o600;

/** Creates the repair socket and serves it until the signal aborts. */
export function serveRepairSocket(
  path: string,
  service: RepairService,
  log: Logger,
  signal: AbortSignal,
): RequestServer {
  return serveRequests({
    path,
    mode: SOCKET_MODE,
    log,
    signal,
    refuse: refusal,
    answer: async (bytes) => {
      try {
        return document(await service.handle(decodeBytes(repairRequest, bytes, SOCKET_MESSAGE_MAX_BYTES)));
      } catch (error) {
        if (isFleetError(error, "E_DECODE")) return refusal("E_REQUEST_INVALID", errorText(error));
        throw error;
      }
    },
  });
}

function document(response: RepairResponse): ResponseDocument {
  return { protocol: UPDATER_PROTOCOL, ...response };
}

function refusal(code: UpdaterErrorCode, message: string): ResponseDocument {
  return document({ ok: false, error: refuse(code, message) });
}
