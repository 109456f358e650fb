/**
 * The agent's side of the updater socket: the client, the monitor that polls it, and the reasons why an attempt may
 * have to wait.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceHold, DeviceInfo } from "../../contracts/devices/device.ts";
import type { DeferReason } from "../../contracts/devices/device_blockers.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import type { Inventory } from "../../contracts/devices/inventory.ts";
import { CLOCK_EARLIEST_MS, SOCKET_STATUS_TIMEOUT_MS, SOCKET_WATCH_MS } from "../../contracts/core/limits.ts";
import { type MachineReadings, machineResponse } from "../../contracts/devices/machine_health.ts";
import { REBOOT_REQUEST, REBOOT_V1, type RebootAttempt } from "../../contracts/updater/reboot.ts";
import {
  UPDATER_PROTOCOL,
  type UpdaterRefusal,
  type UpdaterResponse,
  updaterResponse,
  type UpdaterState,
} from "../../contracts/updater/updater_protocol.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import type { Blockers } from "../reporting/heartbeat.ts";

/** One request and its response on the updater's socket. */
type Exchange = (document: unknown, timeoutMs: number, signal: AbortSignal) => Promise<unknown>;

export interface UpdaterClient {
  /** The memory and temperature readings that came with the last {@link status}. Undefined with an older updater. */
  readonly machine?: MachineReadings | undefined;
  /**
   * Has the updater read the machine now. Unlike {@link status}, this does not affect {@link untilChange}.
   *
   * @throws {FleetError} if the updater is unreachable
   */
  readMachine?(timeoutMs: number, signal: AbortSignal): Promise<MachineReadings | undefined>;
  /**
   * Reads the updater's state.
   *
   * @throws {FleetError} transient if the updater is unreachable or refuses; `E_DECODE` if the response is invalid
   */
  status(timeoutMs: number, signal: AbortSignal): Promise<UpdaterState>;
  /**
   * Waits until the updater's state changes from the last {@link status}, or the updater disconnects. It can resolve
   * early: older updaters, for example, answer at once. Never rejects.
   */
  untilChange(signal: AbortSignal): Promise<void>;
  /**
   * Sends an agent upgrade attempt to the updater. Resolves when the attempt has finished, or immediately if it is
   * refused or has run before. Closing the connection cancels nothing.
   *
   * @throws {FleetError} like {@link status}; the attempt may still run
   */
  upgrade(document: unknown, timeoutMs: number, signal: AbortSignal): Promise<UpdaterResponse>;
  /**
   * Asks the updater to end an attempt that is still downloading.
   *
   * The withdrawal is sent as a field of the `status` request. An older updater ignores the unknown field and continues
   * the attempt, whereas it would refuse an unknown request.
   *
   * @throws {FleetError} like {@link status}
   */
  withdraw(attemptId: string, signal: AbortSignal): Promise<void>;
  /** Sends a system upgrade attempt to the updater. Resolves as soon as the updater has durably accepted it. */
  systemUpgrade(document: unknown, timeoutMs: number, signal: AbortSignal): Promise<UpdaterResponse>;
  /**
   * Asks for a reboot, and resolves once the updater has accepted or refused. If the updater accepted, `state.reboot`
   * in the response identifies this request.
   */
  reboot(attempt: RebootAttempt, signal: AbortSignal): Promise<UpdaterResponse>;
}

function refusalError({ code, message }: UpdaterRefusal): FleetError {
  return new FleetError(`Cannot read the updater's state: ${message}`, {
    code,
    retry: "transient",
    failureClass: "environment",
  });
}

/**
 * Creates a client for the updater's socket.
 *
 * @param agentVersion Sent with each upgrade request, so the updater knows which agent version is up and running
 */
export function updaterClient(exchange: Exchange, agentVersion?: string): UpdaterClient {
  /**
   * The updater's last state, exactly as received. `untilChange` sends its digest, which the updater compares with its
   * own. Decoding would drop the fields that only a newer updater knows, and the digests would never match.
   */
  let known: unknown = null;
  let machine: MachineReadings | undefined;
  return {
    get machine() {
      return machine;
    },
    async readMachine(timeoutMs, signal) {
      const answer = await exchange({ protocol: UPDATER_PROTOCOL, request: "status" }, timeoutMs, signal);
      return machineResponse(answer, "").machine;
    },
    async status(timeoutMs, signal) {
      const answer = await exchange({ protocol: UPDATER_PROTOCOL, request: "status" }, timeoutMs, signal);
      const response = updaterResponse(answer, "");
      if (!response.ok) throw refusalError(response.error);
      known = (answer as { state: unknown }).state;
      machine = machineResponse(answer, "").machine;
      return response.state;
    },
    async untilChange(signal) {
      try {
        const request = { protocol: UPDATER_PROTOCOL, request: "status", knownDigest: canonicalDigest(known) };
        await exchange(request, SOCKET_WATCH_MS + SOCKET_STATUS_TIMEOUT_MS, signal);
      } catch {
        // Ignore the error. If the updater is broken, the next status request fails too and reports it.
      }
    },
    async upgrade(document, timeoutMs, signal) {
      const request = { protocol: UPDATER_PROTOCOL, request: "upgrade", attempt: document, agentVersion };
      return updaterResponse(await exchange(request, timeoutMs, signal), "");
    },
    async withdraw(attemptId, signal) {
      const request = { protocol: UPDATER_PROTOCOL, request: "status", withdraw: attemptId };
      const response = updaterResponse(await exchange(request, SOCKET_STATUS_TIMEOUT_MS, signal), "");
      if (!response.ok) throw refusalError(response.error);
    },
    async reboot({ attemptId, bootId }, signal) {
      const request = { protocol: UPDATER_PROTOCOL, request: REBOOT_REQUEST, attemptId, bootId };
      return updaterResponse(await exchange(request, SOCKET_STATUS_TIMEOUT_MS, signal), "");
    },
    async systemUpgrade(document, timeoutMs, signal) {
      const request = { protocol: UPDATER_PROTOCOL, request: "system-upgrade", attempt: document };
      return updaterResponse(await exchange(request, timeoutMs, signal), "");
    },
  };
}

/**
 * Whether this agent was started by an upgrade that the updater may still roll back. False if the updater does not
 * answer.
 */
export async function isCandidate(client: Pick<UpdaterClient, "status">, signal: AbortSignal): Promise<boolean> {
  try {
    return (await client.status(SOCKET_STATUS_TIMEOUT_MS, signal)).transaction?.phase === "activating";
  } catch (error) {
    if (!isFleetError(error) && !signal.aborted) throw error;
    return false;
  }
}

interface UpdaterMonitorOptions {
  readonly client: UpdaterClient;
  readonly clock: Clock;
  readonly log: Logger;
  readonly blockers: Blockers;
  /** How long the updater must be unreachable before that is reported. */
  readonly awayAfterMs: number;
  /** Called when {@link UpdaterMonitor.mayRollBack} becomes false. */
  readonly onSettled?: () => void;
}

type UpdaterSummary = NonNullable<DeviceInfo["updater"]>;

/** Reads the updater's state, and reports any problem that would block an upgrade. */
export class UpdaterMonitor {
  readonly #options: UpdaterMonitorOptions;
  #summary: UpdaterSummary | undefined;
  #hold: DeviceHold | undefined;
  #inventory: Inventory | undefined;
  #answeredMs: number;
  #mayRollBack = true;

  constructor(options: UpdaterMonitorOptions) {
    this.#options = options;
    this.#answeredMs = options.clock.monotonicMs();
  }

  /**
   * The updater's version and capabilities, which the agent reports to the control plane. Undefined once the updater
   * has been unreachable for `awayAfterMs`.
   */
  get summary(): UpdaterSummary | undefined {
    return this.#summary;
  }

  /**
   * The hold with which an administrator has suspended changes to this device. The last known hold still applies while
   * the updater is unreachable, because that administrator might also have stopped the updater.
   */
  get hold(): DeviceHold | undefined {
    return this.#hold;
  }

  /** Whether the updater may still replace this agent by the previous one. True until the updater has said otherwise. */
  get mayRollBack(): boolean {
    return this.#mayRollBack;
  }

  get inventory(): Inventory | undefined {
    return this.#inventory;
  }

  /**
   * The updater's latest readings of the machine. Undefined once the updater is unreachable, because nothing would
   * renew the readings.
   */
  get machine(): MachineReadings | undefined {
    return this.#summary && this.#options.client.machine;
  }

  /**
   * Reads the updater's state. Also refreshes {@link summary} and the reported problems that block upgrades.
   *
   * @throws {FleetError} like {@link UpdaterClient.status}
   */
  async ask(signal: AbortSignal): Promise<UpdaterState> {
    const { blockers, client, clock, log } = this.#options;
    const state = await client.status(SOCKET_STATUS_TIMEOUT_MS, signal);
    this.#answeredMs = clock.monotonicMs();
    const { updaterVersion: version, packageProblem, settingsProblem, undoneSettings, upgradeTrial } = state;
    const capabilities = state.capabilities.map((name) => name === REBOOT_REQUEST ? REBOOT_V1 : name);
    this.#summary = defined({
      version,
      releaseNumber: state.releaseNumber,
      capabilities,
      packageProblem,
      undoneSettings,
      settingsProblem,
      upgradeTrial,
    });
    this.#hold = state.hold;
    this.#inventory = state.inventory;
    const phase = state.transaction?.phase;
    if (this.#mayRollBack && phase !== "activating" && phase !== "rolling-back") {
      this.#mayRollBack = false;
      this.#options.onSettled?.();
    }
    blockers.set("updater", state.quarantined ? "refuses every attempt until root repairs the device" : null);
    blockers.set("ledger", state.ledgerProblem ?? null);
    blockers.set("link", state.linkProblem ?? null);
    blockers.set("updater's journal", state.journalProblem ?? null);
    log.state("updater", "the updater is reachable", this.#summary);
    return state;
  }

  /** Like {@link ask}, but returns null on failure. Throws only if the signal aborts. */
  async poll(signal: AbortSignal): Promise<UpdaterState | null> {
    try {
      return await this.ask(signal);
    } catch (error) {
      signal.throwIfAborted();
      if (!isFleetError(error)) throw error;
      this.#reportUnreachable(errorText(error));
      return null;
    }
  }

  /** Waits for the updater's state to change. A long wait does not make the updater count as unreachable. */
  async untilChange(signal: AbortSignal): Promise<void> {
    await this.#options.client.untilChange(signal);
    this.#answeredMs = this.#options.clock.monotonicMs();
  }

  /** Reports the updater as unreachable, but only after `awayAfterMs`, so that a mere restart is not reported. */
  #reportUnreachable(why: string): void {
    const { awayAfterMs, blockers, clock, log } = this.#options;
    if (clock.monotonicMs() - this.#answeredMs < awayAfterMs) return;
    this.#summary = undefined;
    blockers.set("updater", why);
    log.state("updater", "the updater is unreachable", { error: why }, "warn");
  }
}

/** Why an attempt cannot run now. `detail` stays the same while the cause lasts, so that it is logged only once. */
export interface Deferral {
  readonly kind: "defer";
  readonly reason: DeferReason;
  readonly detail: string;
}

export function defer(reason: DeferReason, detail: string): Deferral {
  return { kind: "defer", reason, detail };
}

export const DEFERRALS = {
  notReady: defer("AgentNotReady", "the agent is still starting"),
  unavailable: defer("UpdaterUnavailable", "the updater cannot be reached"),
  busy: defer("UpdaterBusy", "another attempt is in progress"),
  quarantined: defer("UpdaterQuarantined", "root must repair the device first"),
  onHold: defer("OnHold", "root has put the device on hold"),
  wrongAnswer: defer("UpdaterRefused", "the updater answered for another attempt"),
};

/**
 * Turns a failed request to the updater into a reason to retry later. The updater might have accepted the attempt
 * despite the error. If so, the next poll shows the attempt.
 */
export function errorDeferral(error: unknown): Deferral {
  return defer(isFleetError(error, "E_DECODE") ? "UpdaterRefused" : "UpdaterUnavailable", errorText(error));
}

export interface DeviceTime {
  readonly nowMs: number;
  /** Device clock minus server clock; null if unknown. */
  readonly clockSkewMs: number | null;
}

/** Postpones an attempt if the device's clock was never set. A clock that has merely drifted is no reason to wait. */
export function clockDeferral(nowMs: number): Deferral | undefined {
  if (nowMs >= CLOCK_EARLIEST_MS) return undefined;
  const earliest = new Date(CLOCK_EARLIEST_MS).toISOString();
  return defer("ClockInsane", `the clock has never been set: it is before ${earliest}`);
}
