/**
 * Root's way out of `rollback-failed`, inside the live updater: select a binary, start it, and lift the quarantine only
 * after its READY (`Fleet agent upgrades`, Recovery; DESIGN 5, Repair). Root may as well step in while a switch or a rollback
 * does not come to its end.
 *
 * @module
 */
import { binaryPath, type ManagedPaths } from "../../contracts/managed_paths.ts";
import type { UpdaterState } from "../../contracts/updater_protocol.ts";
import { bounded } from "../../contracts/formats.ts";
import type { LinkedFileSystem } from "../../lib/durable/file_system.ts";
import { refuse } from "../agent_upgrade/admission.ts";
import { isRepeated, publicPhase, type UpdaterRecord } from "../agent_upgrade/record.ts";
import type { Interpreter } from "../agent_upgrade/interpreter.ts";
import type { ServiceManager } from "../agent_upgrade/ports.ts";
import { selectedBinary } from "../agent_upgrade/selected_binary.ts";
import { installedBinaries } from "./installed_binaries.ts";
import type { RepairReport, RepairRequest, RepairResponse } from "./repair_protocol.ts";

/** What the service works with. */
export interface RepairServiceOptions {
  readonly interpreter: Interpreter;
  readonly services: ServiceManager;
  readonly fs: LinkedFileSystem;
  readonly paths: ManagedPaths;
  /** The updater's state, as its socket shows it. */
  readonly state: () => Promise<UpdaterState>;
}

/** Answers the requests of the repair socket. */
export class RepairService {
  readonly #options: RepairServiceOptions;
  #repairing = false;

  constructor(options: RepairServiceOptions) {
    this.#options = options;
  }

  /**
   * Answers one request.
   *
   * @param request The request
   */
  async handle(request: RepairRequest): Promise<RepairResponse> {
    if (request.request === "show") return { ok: true, report: await this.#report() };
    if (this.#repairing) return refused("another repair is under way");
    this.#repairing = true;
    try {
      return await this.#select(request.version);
    } finally {
      this.#repairing = false;
    }
  }

  async #select(version: string): Promise<RepairResponse> {
    const { interpreter, fs, paths } = this.#options;
    const path = binaryPath(paths, version);
    if ((await fs.stat(path))?.kind !== "file") {
      return refused(`version ${version} is not installed: ${path} is not there`);
    }
    if (!await interpreter.repair(path)) {
      const { transaction } = interpreter.record;
      const why = transaction === null ? "there was no upgrade yet" : `the last upgrade is ${publicPhase(transaction)}`;
      return refused(`there is nothing to repair: ${why}, and the agent runs on`);
    }
    const waiting = new AbortController();
    // A binary that its surroundings keep from READY is tried again without end, and nobody waits for that.
    await Promise.race([interpreter.settled(), interpreter.until(isTriedAgain, waiting.signal)]);
    waiting.abort();
    const { transaction } = interpreter.record;
    if (transaction?.phase === "failed" && transaction.step === "none") {
      return { ok: true, report: await this.#report() };
    }
    const why = transaction?.detail ?? "the updater is stopping";
    if (!isTriedAgain(interpreter.record)) return refused(`version ${version} did not start: ${why}`);
    return refused(
      `version ${version} is not ready yet, and is tried again until it is or another is selected: ${why}`,
    );
  }

  async #report(): Promise<RepairReport> {
    const { services, fs, paths, state } = this.#options;
    const service = await services.show();
    const selection = await selectedBinary(fs, paths);
    return {
      state: await state(),
      ...("path" in selection ? { selectedPath: selection.path } : {}),
      ...await installedBinaries(fs, paths),
      service: {
        unit: services.unit,
        active: service.active,
        restarts: service.restarts,
        ...(service.statusText === undefined ? {} : { statusText: bounded(service.statusText) }),
      },
    };
  }
}

function isTriedAgain({ transaction }: UpdaterRecord): boolean {
  return transaction !== null && isRepeated({ ...transaction, phase: publicPhase(transaction) });
}

function refused(message: string): RepairResponse {
  return { ok: false, error: refuse("E_REQUEST_INVALID", bounded(message), "internal") };
}
