/**
 * Lets the agent follow the fleet to a new server. The agent polls for new server addresses and CAs, and tests them on
 * a second connection. It adopts them only if they lead to the same fleet. The main connection stays open, and uses the
 * new settings when it next reconnects.
 *
 * The test proves only that one of the new addresses works.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes, SERVER_MOVE_KEY } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { errorText, FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { serverSettings } from "../../contracts/devices/resume_mark.ts";
import type { ServerMove } from "../../contracts/devices/server_move.ts";
import type { Endpoints } from "../../lib/bus/nats_settings.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import type { Logger } from "../../lib/log.ts";
import type { Rereads } from "../reporting/rereads.ts";
import type { OrderGuard } from "../reporting/rewind_guard.ts";
import { type AddressBook, afterMove, endpointsOf } from "./address_book.ts";

/**
 * The agent polls NATS for announced server addresses. This is its longest wait after a failure, in polling intervals:
 * - If the new addresses keep failing, the agent waits up to this long between test connections. A test costs forty
 *   times the traffic of a poll.
 * - If the server denies a poll, the agent waits this long, because the server logs each denial.
 */
const READS_PER_RETRY_MAX = 6;

export interface MovePorts {
  readonly book: AddressBook;
  /** Opens a second connection with the agent's login, trying each server once. */
  readonly connect: (endpoints: Endpoints, signal: AbortSignal) => Promise<Bus>;
}

interface MoveFollowerOptions extends MovePorts {
  readonly bus: Bus;
  readonly guard: OrderGuard;
  readonly log: Logger;
  readonly rereads: Pick<Rereads, "pause">;
  /**
   * Called with the reason why the agent cannot switch to the new server addresses, or with null if there is no
   * problem.
   */
  readonly onProblem: (problem: string | null) => void;
  readonly onAdopted: () => void;
}

export class MoveFollower {
  readonly #options: MoveFollowerOptions;
  #bucket: KvBucket | undefined;
  #failed: { readonly generation: number; readonly tries: number; readsLeft: number } | undefined;

  constructor(options: MoveFollowerOptions) {
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { log, rereads } = this.#options;
    while (!signal.aborted) {
      let intervals = 1;
      try {
        await this.#follow(signal);
      } catch (error) {
        if (!isFleetError(error)) throw error;
        // Poll less often if the settings bucket is missing, as on a server that an older Harmony Fleet set up. Do the
        // same if the server denies the read, because it logs each denial.
        if (error.code === "E_BUS_NO_BUCKET" || error.code === "E_BUS_AUTH") intervals = READS_PER_RETRY_MAX;
        log.state("move", "cannot look for new server addresses", { error: errorText(error) }, "debug");
      }
      await rereads.pause(intervals, signal);
    }
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { book, bus, guard, log, onAdopted, onProblem } = this.#options;
    const admission = await guard.admit();
    if (admission === null) return onProblem(null);
    const move = await readMove(this.#bucket ??= await bus.bucket(BUCKETS.settings));
    if (move === null || move.generation <= book.adopted.generation) return onProblem(null);
    const { generation, servers, withdraw } = move;
    const failed = this.#failed?.generation === generation ? this.#failed : undefined;
    if (failed !== undefined && --failed.readsLeft > 0) return;
    await admission.accept({ id: `move ${generation}` });
    const adopted = afterMove(book.adopted, move);
    const endpoints = endpointsOf(book.nats, adopted);
    try {
      await this.#try({ ...endpoints, servers: servers ?? endpoints.servers }, generation, signal);
      await book.save(adopted);
    } catch (error) {
      if (!isFleetError(error)) throw error;
      const tries = (failed?.tries ?? 0) + 1;
      this.#failed = { generation, tries, readsLeft: Math.min(tries, READS_PER_RETRY_MAX) };
      if (tries === 1) {
        log.warn("keeping the present server addresses", { servers, withdraw, error: errorText(error) });
      }
      return onProblem(errorText(error));
    }
    bus.setEndpoints?.(endpoints);
    log.info("adopted new server addresses", { generation, servers, withdraw });
    onProblem(null);
    onAdopted();
  }

  /**
   * Tests the new server addresses: connects to them, and checks that the server there stores the announcement of the
   * address change. A successful login is not enough, because a server could have the fleet's keys without its data.
   */
  async #try(endpoints: Endpoints, generation: number, signal: AbortSignal): Promise<void> {
    const second = await this.#options.connect(endpoints, signal);
    try {
      const seen = await readMove(await second.bucket(BUCKETS.settings));
      if (seen !== null && seen.generation >= generation) return;
      throw new FleetError("Cannot use the new address: its server does not know of this move", { code: "E_STATE" });
    } finally {
      await second.close();
    }
  }
}

async function readMove(bucket: KvBucket): Promise<ServerMove | null> {
  const entry = await bucket.get(SERVER_MOVE_KEY);
  return entry && (decodeBytes(serverSettings, entry.value, documentMaxBytes(bucket.name)).move ?? null);
}
