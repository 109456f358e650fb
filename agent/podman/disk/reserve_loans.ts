/**
 * Lends the reserved disk space to Podman for one step at a time, while the disk is full.
 *
 * An application that keeps writing would take whatever the reserve frees, and the first thing that an administrator
 * tries may not fix the problem. So a loan freezes the containers, frees only what one step needs, and takes back what
 * the step has left before the containers resume.
 *
 * @module
 */
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { Mutex } from "../../../lib/mutex.ts";
import type { ContainerFreezer } from "./container_freezer.ts";
import { type DiskReserve, NO_ROOM, RESERVE } from "./disk_reserve.ts";
import { isFull, type Room, STEP_ROOM } from "./disk_space.ts";
import { isOtherRefusal } from "../engine_error.ts";

/**
 * How long a step's first try may keep the containers frozen, in ms. The step may be waiting for one of them: a health
 * check that begins in a frozen container holds Podman's lock on that container.
 */
export const FREEZE_MAX_MS = 5_000;
/** How often a step is tried if the thawed containers take its room. Each try keeps them frozen for longer. */
const TRIES_MAX = 3;
/** How often a thaw is tried. It needs a limit, because every thaw fails on a machine that cannot freeze containers. */
export const THAW_TRIES_MAX = 10;
const HALF_RESERVE: Room = { bytes: RESERVE.bytes / 2, inodes: RESERVE.inodes / 2 };

export interface LoanTerms {
  /**
   * Set for a step that may repeat without end, such as a start in a crash loop. Such a step leaves half of the reserve
   * for the change that frees the disk.
   */
  readonly isRoutine?: boolean;
  /** In which cases the lent space stays free after the step. By default, the reserve takes the space back. */
  readonly leavesRoom?: "always" | "on-failure";
}

/** Runs a step, with a loan if the disk is full. */
export type WithRoom = <T>(step: () => Promise<T>, terms?: LoanTerms) => Promise<T>;

interface ReserveLoansOptions {
  readonly reserve: DiskReserve;
  readonly freezer: ContainerFreezer;
  readonly clock: Clock;
  readonly log: Logger;
}

export class ReserveLoans implements AsyncDisposable {
  readonly #options: ReserveLoansOptions;
  /** Guards the reserve and the freezer. Steps run outside it, so they may overlap or contain one another. */
  readonly #mutex = new Mutex();
  #borrowers = 0;
  /** What stays free when the last borrower has finished. */
  #leftFree = NO_ROOM;
  /**
   * How many more times to try thawing; above 0 while containers may be frozen. It starts at 1, because the previous
   * agent may have died during a loan.
   */
  #thawTriesLeft = 1;
  #hasLent = false;
  #isDisposed = false;

  constructor(options: ReserveLoansOptions) {
    this.#options = options;
  }

  get isDiskFull(): boolean {
    return this.#borrowers > 0 || isFull(this.#options.reserve.free());
  }

  /** Whether the disk is full, and the reserve holds more than it has to keep. */
  async wouldLend(kept = NO_ROOM): Promise<boolean> {
    return this.isDiskFull && (await this.#options.reserve.measure()).bytes > kept.bytes;
  }

  /** Creates or refills the reserve, if there is room. */
  refill(storageRoot: string): Promise<void> {
    return this.#mutex.runExclusive(() => this.#options.reserve.refill(storageRoot));
  }

  /** Repeats a thaw that has failed. It does nothing during a loan, or if the last thaw has worked. */
  retryThaw(): Promise<void> {
    return this.#mutex.runExclusive(async () => {
      if (this.#borrowers === 0) await this.#thaw();
    });
  }

  /**
   * Thaws the containers and ends all lending. The agent may exit during a step, and an older agent would not thaw
   * them.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#isDisposed = true;
    await this.#mutex.runExclusive(async () => {
      if (this.#hasLent) await this.#thaw();
    });
  }

  /** Runs a step, with a loan if the disk is full. The step also runs if nothing is left to lend. */
  async withRoom<T>(step: () => Promise<T>, terms: LoanTerms = {}): Promise<T> {
    for (let tries = 1;; tries++) {
      if (!await this.#mutex.runExclusive(() => this.#lend(terms))) return await step();
      const ended = new AbortController();
      const thaw = () => this.#mutex.runExclusive(() => this.#thaw());
      this.#options.clock.sleep(tries * FREEZE_MAX_MS, ended.signal).then(thaw, () => {});
      try {
        return await step();
      } catch (error) {
        if (terms.leavesRoom === "on-failure") this.#leftFree = STEP_ROOM;
        const hasLostRoom = this.#thawTriesLeft < THAW_TRIES_MAX && isOtherRefusal(error);
        if (!hasLostRoom || tries === TRIES_MAX) throw error;
      } finally {
        ended.abort();
        await this.#mutex.runExclusive(() => this.#takeBack());
      }
    }
  }

  /** Runs a step that may work on a full disk, and repeats it with a loan if Podman refuses it there. */
  async retryWithRoom<T>(step: () => Promise<T>, terms?: LoanTerms): Promise<T> {
    try {
      return await step();
    } catch (error) {
      if (!isOtherRefusal(error) || !this.isDiskFull) throw error;
      return await this.withRoom(step, terms);
    }
  }

  /**
   * Freezes the containers and frees part of the reserve, if the disk is full and there is something to lend.
   *
   * @returns whether a loan was made
   */
  async #lend({ isRoutine, leavesRoom }: LoanTerms): Promise<boolean> {
    const { freezer, log, reserve } = this.#options;
    if (this.#borrowers === 0) await this.#thaw();
    const kept = isRoutine ? HALF_RESERVE : NO_ROOM;
    if (this.#isDisposed || !await this.wouldLend(kept)) return false;
    log.state("reserve", "the disk is full, so Podman gets reserved space while the containers pause", {}, "warn");
    this.#hasLent = true;
    this.#thawTriesLeft = THAW_TRIES_MAX;
    await freezer.freeze();
    if (this.#borrowers++ === 0) this.#leftFree = reserve.free();
    if (leavesRoom === "always") this.#leftFree = STEP_ROOM;
    await reserve.shrink(STEP_ROOM, kept);
    return true;
  }

  async #takeBack(): Promise<void> {
    if (--this.#borrowers > 0) return;
    await this.#options.reserve.grow(this.#leftFree);
    await this.#thaw();
  }

  async #thaw(): Promise<void> {
    if (this.#thawTriesLeft === 0) return;
    this.#thawTriesLeft--;
    if (await this.#options.freezer.thaw()) this.#thawTriesLeft = 0;
  }
}
