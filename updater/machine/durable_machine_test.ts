import { assert, assertEquals, assertRejects } from "@std/assert";
import { DurableMachine, type TransitionResult } from "./durable_machine.ts";

type SetTo = { readonly value: number };

/** Counts down to zero. The effect of record `n` is `n`, and its result sets the record to `n - 1`. */
class Countdown extends DurableMachine<number, SetTo, number> {
  readonly trace: string[] = [];
  readonly fatal: unknown[];
  /** The record that the disk rejects. */
  unwritable?: number;
  /** The effect that ignores its signal and runs until it is released. */
  slow?: number;
  readonly reached = Promise.withResolvers<void>();
  readonly released = Promise.withResolvers<void>();

  constructor() {
    const fatal: unknown[] = [];
    super({ record: 0, onFatal: (error) => fatal.push(error) }, { nowMs: () => 0 });
    this.fatal = fatal;
  }

  jumpTo(value: number): Promise<boolean> {
    return this.preempt({ value }, async () => this.released.resolve());
  }

  recover(): Promise<() => void> {
    return this.resume({ record: 2, effect: 2 }, (effect) => effect === 2);
  }

  protected override transition(_: number, { value }: SetTo): TransitionResult<number, number> {
    return { record: value, effect: value > 0 ? value : undefined };
  }

  protected override async persist(next: number): Promise<void> {
    await Promise.resolve();
    if (next === this.unwritable) throw new Error("disk failure");
    this.trace.push(`store ${next}`);
  }

  protected override async execute(effect: number): Promise<SetTo> {
    this.trace.push(`run ${effect}`);
    if (effect === this.slow) {
      this.reached.resolve();
      await this.released.promise;
    }
    return { value: effect - 1 };
  }

  protected override onChange(): void {}
}

async function stuckAt(value: number): Promise<Countdown> {
  const machine = new Countdown();
  machine.slow = value;
  await machine.dispatch({ value });
  await machine.reached.promise;
  return machine;
}

Deno.test("each record is stored before its effect runs, and an unchanged record is not stored", async () => {
  const machine = new Countdown();
  await machine.dispatch({ value: 0 });
  await machine.dispatch({ value: 2 });
  await machine.until((record) => record === 0, new AbortController().signal);
  assertEquals(machine.trace, ["store 2", "run 2", "store 1", "run 1", "store 0"]);
});

Deno.test("a failed write rejects a dispatch, is fatal after an effect, and never releases the effect", async () => {
  const machine = new Countdown();
  machine.unwritable = 1;
  await assertRejects(() => machine.dispatch({ value: 1 }), Error, "disk failure");
  assertEquals([machine.record, machine.trace, machine.fatal], [0, [], []]);
  await machine.dispatch({ value: 2 });
  await machine.settled();
  assertEquals([machine.record, machine.trace, machine.fatal.length], [2, ["store 2", "run 2"], 1]);
});

Deno.test("stopping ends every wait and discards the result of the effect in progress", async () => {
  const machine = await stuckAt(2);
  await machine.until(() => false, AbortSignal.abort());
  const waiting = machine.until(() => false, new AbortController().signal);
  const stopped = machine.stop();
  await waiting;
  machine.released.resolve();
  await stopped;
  assertEquals([machine.trace, machine.fatal], [["store 2", "run 2"], []]);
});

Deno.test("preemption discards the old effect's result, even one that arrives during the commit", async () => {
  for (const arrivesEarly of [false, true]) {
    const machine = await stuckAt(9);
    const jumped = machine.jumpTo(1);
    if (arrivesEarly) machine.released.resolve();
    assert(await jumped);
    await machine.settled();
    assertEquals(machine.trace, ["store 9", "run 9", "store 1", "run 1", "store 0"]);
  }
});

Deno.test("a preemption that has no effect or cannot be stored disturbs nothing", async () => {
  const machine = await stuckAt(1);
  machine.unwritable = 5;
  assertEquals(await machine.jumpTo(0), false);
  await assertRejects(() => machine.jumpTo(5));
  machine.released.resolve();
  await machine.settled();
  assertEquals(machine.trace, ["store 1", "run 1", "store 0"]);
});

Deno.test("recovery runs urgent effects at once and the others on request", async () => {
  const machine = new Countdown();
  const proceed = await machine.recover();
  await machine.settled();
  assertEquals(machine.trace, ["store 2", "run 2", "store 1"]);
  proceed();
  await machine.settled();
  assertEquals(machine.record, 0);
});
