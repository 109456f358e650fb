/**
 * Lends the agent's reserved disk space to Podman for one operation (step) at a time, while the disk is full.
 *
 * A loan freezes the containers, because an application that keeps writing would use up the freed space. It frees only
 * what one step needs, and takes back the unused space before the containers resume. If an administrator's first try to
 * free the disk fails, some reserve is thus left for the next try.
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
 * The longest time that containers stay frozen while a Podman operation uses reserved disk space, in ms. The second try
 * gets twice this time, and so on. An overlapping retry can extend it to {@link SHARED_FREEZE_MAX_MS}. The limit breaks
 * a deadlock: a health check in a frozen container holds Podman's lock on that container, and the operation could be
 * waiting for that lock.
 */
export const FREEZE_MAX_MS = 5_000;
/**
 * The maximum number of tries of an operation on a full disk. A slow operation can fail because the containers resume
 * and use up the freed space. Each retry keeps them frozen for longer.
 */
const TRIES_MAX = 3;
/** The longest time that containers stay frozen without a break, in ms, however many loans overlap. */
const SHARED_FREEZE_MAX_MS = TRIES_MAX * FREEZE_MAX_MS;
/**
 * The maximum number of tries to unfreeze the containers after the last loan has ended. On a machine that cannot freeze
 * containers, every try fails.
 */
export const THAW_TRIES_MAX = 10;
const HALF_RESERVE: Room = { bytes: RESERVE.bytes / 2, inodes: RESERVE.inodes / 2 };

export interface LoanTerms {
  /**
   * Set for an operation that could repeat without end, such as starting a container that keeps crashing. Such
   * operations get only half of the reserved disk space. The rest is saved for a deployment change that frees the disk.
   */
  readonly isRoutine?: boolean;
  /**
   * Set for the start of a container, which is tried again after any refusal on a full disk. The new container is not
   * frozen, so it can take the last space before Podman has recorded the start. The runtime may also still have the
   * container's previous run, which Podman had no room to clean up. Podman removes that run when it refuses a start.
   */
  readonly isStart?: boolean;
  /**
   * Leaves the freed disk space available if the operation succeeds (`on-success`) or fails (`on-failure`). By default,
   * the agent reserves the space again after the operation.
   */
  readonly leavesRoom?: "on-success" | "on-failure";
  /** The free room that the operation needs. Defaults to {@link STEP_ROOM}. */
  readonly room?: Room;
}

/** Runs `step`. If the disk is full, some of the agent's reserved disk space is freed for the duration of the step. */
export type WithRoom = <T>(step: () => Promise<T>, terms?: LoanTerms) => Promise<T>;

/** One operation's use of the reserved space. */
interface Loan {
  /** Whether the containers may have resumed during the loan, and used up its space. */
  hasThawedEarly: boolean;
  /** Set until a retry has had its longer freeze, which the timers of other loans must not cut short. */
  holdsFreeze: boolean;
}

interface ReserveLoansOptions {
  readonly reserve: DiskReserve;
  readonly freezer: ContainerFreezer;
  readonly clock: Clock;
  readonly log: Logger;
}

export class ReserveLoans implements AsyncDisposable {
  readonly #options: ReserveLoansOptions;
  /**
   * Serializes resizing the reserved space and freezing or thawing containers. The operations that use the freed space
   * run outside this lock, so they may overlap or be nested.
   */
  readonly #mutex = new Mutex();
  readonly #loans = new Set<Loan>();
  /** How much disk space to leave free when the reserve is refilled. That happens once no operation is using it. */
  #leftFree = NO_ROOM;
  /**
   * How many more times to try unfreezing the containers; above 0 while they may be frozen. It starts at 1, because the
   * previous agent process may have died while they were frozen.
   */
  #thawTriesLeft = 1;
  /** Cancels the timer that enforces {@link SHARED_FREEZE_MAX_MS}. It is set from a freeze until the next thaw. */
  #freezeLimit: AbortController | undefined;
  #hasLent = false;
  #isDisposed = false;

  constructor(options: ReserveLoansOptions) {
    this.#options = options;
  }

  get isDiskFull(): boolean {
    return this.#loans.size > 0 || isFull(this.#options.reserve.free());
  }

  /**
   * Whether the agent would now free reserved disk space for an operation. That requires a full disk, and a reserve
   * larger than `kept`.
   */
  async wouldLend(kept = NO_ROOM, room = STEP_ROOM): Promise<boolean> {
    const { reserve } = this.#options;
    const lacksRoom = this.isDiskFull || isFull(reserve.free(), room);
    return lacksRoom && (await reserve.measure()).bytes > kept.bytes;
  }

  /** Sets disk space aside for a future full disk, or tops that reserve up, if there is room. */
  refill(storageRoot: string): Promise<void> {
    return this.#mutex.runExclusive(() => this.#options.reserve.refill(storageRoot));
  }

  /**
   * Tries again to unfreeze the containers if the last try failed. Does nothing while an operation is using the
   * reserved space, since the containers are then frozen on purpose.
   */
  retryThaw(): Promise<void> {
    return this.#mutex.runExclusive(async () => {
      if (this.#loans.size === 0) await this.#thaw();
    });
  }

  /**
   * Unfreezes the containers, and stops freeing reserved space from now on. An agent that exits during an operation
   * must not leave the containers frozen. If it is being rolled back, the next agent could be too old to unfreeze them.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#isDisposed = true;
    await this.#mutex.runExclusive(async () => {
      if (this.#hasLent) await this.#thaw();
    });
  }

  /**
   * Runs `step`. On a full disk, first freezes the containers and frees some reserved space. The step runs even if no
   * reserved space is left.
   */
  async withRoom<T>(step: () => Promise<T>, terms: LoanTerms = {}): Promise<T> {
    for (let tries = 1;; tries++) {
      await using loan = await this.#borrow(terms, tries);
      try {
        const result = await step();
        if (loan !== undefined && terms.leavesRoom === "on-success") this.#leftFree = STEP_ROOM;
        return result;
      } catch (error) {
        if (loan !== undefined && terms.leavesRoom === "on-failure") this.#leftFree = STEP_ROOM;
        const mayHaveLostRoom = loan?.hasThawedEarly || (terms.isStart && this.isDiskFull);
        if (!mayHaveLostRoom || !isOtherRefusal(error) || tries === TRIES_MAX) throw error;
      }
    }
  }

  /**
   * Begins a loan, which ends when it is disposed. The containers resume after a time that grows with `tries`, even
   * if the loan goes on. Returns undefined if no space was freed.
   */
  async #borrow(terms: LoanTerms, tries: number): Promise<Loan & AsyncDisposable | undefined> {
    const loan = await this.#mutex.runExclusive(() => this.#lend(terms, tries));
    if (loan === undefined) return undefined;
    const ended = new AbortController();
    void this.#thawEvery(tries * FREEZE_MAX_MS, loan, ended.signal);
    const end = () => {
      ended.abort();
      return this.#mutex.runExclusive(() => this.#takeBack(loan));
    };
    return Object.assign(loan, { [Symbol.asyncDispose]: end });
  }

  /**
   * Thaws the containers at intervals, until `ended` aborts. One thaw is not enough for an operation that waits for a
   * frozen container: the thaw can fail, and an overlapping loan can freeze the containers again.
   */
  async #thawEvery(intervalMs: number, loan: Loan, ended: AbortSignal): Promise<void> {
    while (true) {
      await this.#options.clock.sleep(intervalMs, ended).catch(() => {});
      if (ended.aborted) return;
      loan.holdsFreeze = false;
      await this.#mutex.runExclusive(async () => {
        if (![...this.#loans].some((other) => other.holdsFreeze)) await this.#thaw();
      });
    }
  }

  /** Thaws the containers at the shared limit, even if a retry holds the freeze. A running limit is not extended. */
  #limitFreeze(): void {
    if (this.#freezeLimit !== undefined) return;
    this.#freezeLimit = new AbortController();
    const { signal } = this.#freezeLimit;
    const thaw = () =>
      this.#mutex.runExclusive(async () => {
        if (!signal.aborted) await this.#thaw();
      });
    this.#options.clock.sleep(SHARED_FREEZE_MAX_MS, signal).then(thaw, () => {});
  }

  /** Runs `step` without freeing any space. If Podman refuses it and the disk is full, retries with reserved space. */
  async retryWithRoom<T>(step: () => Promise<T>, terms?: LoanTerms): Promise<T> {
    try {
      return await step();
    } catch (error) {
      if (!isOtherRefusal(error) || !this.isDiskFull) throw error;
      return await this.withRoom(step, terms);
    }
  }

  /**
   * Freezes the containers and frees part of the reserve, if the disk is full and enough reserved space is left.
   *
   * @returns the new loan, or undefined if no space was freed
   */
  async #lend({ isRoutine, room = STEP_ROOM }: LoanTerms, tries: number): Promise<Loan | undefined> {
    const { freezer, log, reserve } = this.#options;
    if (this.#loans.size === 0) await this.#thaw();
    const kept = isRoutine ? HALF_RESERVE : NO_ROOM;
    if (this.#isDisposed || !await this.wouldLend(kept, room)) return undefined;
    log.state("reserve", "the disk is full, so Podman gets reserved space while the containers pause", {}, "warn");
    this.#hasLent = true;
    this.#thawTriesLeft = THAW_TRIES_MAX;
    await freezer.freeze();
    this.#limitFreeze();
    if (this.#loans.size === 0) this.#leftFree = reserve.free();
    const loan: Loan = { hasThawedEarly: false, holdsFreeze: tries > 1 };
    this.#loans.add(loan);
    await reserve.shrink(room, kept);
    return loan;
  }

  async #takeBack(loan: Loan): Promise<void> {
    this.#loans.delete(loan);
    if (this.#loans.size > 0) return;
    await this.#options.reserve.grow(this.#leftFree);
    await this.#thaw();
  }

  async #thaw(): Promise<void> {
    this.#freezeLimit?.abort();
    this.#freezeLimit = undefined;
    if (this.#thawTriesLeft === 0) return;
    if (this.#loans.size === 0) this.#thawTriesLeft--;
    for (const loan of this.#loans) loan.hasThawedEarly = true;
    if (await this.#options.freezer.thaw()) this.#thawTriesLeft = 0;
  }
}
