/**
 * The durable machine for system upgrades: it writes the ledger and runs the effects of the transition table.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { type Ledger, statusOfRun } from "../../contracts/updater/ledger.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { Logger } from "../../lib/log.ts";
import { DurableMachine, type MachineOptions } from "../machine/durable_machine.ts";
import type { SystemEffect, SystemEvent } from "./events.ts";
import type { LedgerStore } from "./ledger_store.ts";
import type { StepContext } from "./step_context.ts";
import { executeStep } from "./steps.ts";
import { type BootFacts, recoverRun, upgradeTransition } from "./transitions.ts";

export interface SystemMachineOptions extends MachineOptions<Ledger> {
  readonly store: Pick<LedgerStore, "store" | "reserveComplete" | "refillReserve">;
  readonly context: StepContext;
  readonly boot: BootFacts;
  readonly clock: Pick<Clock, "nowMs">;
  readonly log: Logger;
}

export class SystemUpgradeMachine extends DurableMachine<Ledger, SystemEvent, SystemEffect> {
  protected override readonly transition = upgradeTransition;
  readonly #options: SystemMachineOptions;

  constructor(options: SystemMachineOptions) {
    super(options, options.clock);
    this.#options = options;
  }

  /**
   * Records the end of a system upgrade from an earlier boot. This must finish before the updater is READY, so that no
   * client sees that upgrade as still in progress.
   *
   * @returns a function that starts the remaining work
   */
  recover(): Promise<() => void> {
    const { boot, clock } = this.#options;
    return this.resume(recoverRun(this.record, boot, clock.nowMs()));
  }

  protected override persist(next: Ledger): Promise<void> {
    return this.#options.store.store(next);
  }

  protected override onChange({ run: previous }: Ledger): void {
    const { run } = this.record;
    if (run === null || (run.phase === previous?.phase && run.step === previous.step)) return;
    const { phase, attemptId, reason, error } = statusOfRun(run);
    const step = run.step === "none" ? undefined : run.step;
    this.#options.log.info("system upgrade phase", defined({ phase, attemptId, step, reason, error }));
  }

  protected override execute(effect: SystemEffect, signal: AbortSignal): Promise<SystemEvent> {
    this.#options.log.debug("system upgrade step", { effect: effect.kind });
    return executeStep(this.#options.context, effect, signal);
  }
}
