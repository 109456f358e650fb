/**
 * Three real schedule controllers share a store for years of simulated time. Each request and each reply is a step of its
 * own, which may be delayed for months, lost, or arrive after its operator has crashed. The one limit is the protocol's
 * assumption: a request to create a run arrives within half a claim, or never. `MODEL_SEED` repeats a history.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import type { TaskRun } from "../../../contracts/tasks/task_run.ts";
import type { TaskSchedule, TaskScheduleSpec } from "../../../contracts/tasks/task_schedule.ts";
import { RUN_CLAIM_MS } from "../../../fleet/schedules/schedule_plan.ts";
import { TICK_LATE_MAX_MS, Ticks } from "../../../fleet/schedules/ticks.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { silentLogger } from "../../../lib/log.ts";
import type { Reconcile } from "../../../operator/runtime/work_queue.ts";
import { Schedules } from "../../../operator/schedules/schedules.ts";
import { MemoryBroker } from "../../../testing/fakes/memory_bus.ts";
import { endedStatus, runSpec } from "../../../testing/samples/task_samples.ts";
import { freshSeed, seededRandom } from "../../../testing/seeded_random.ts";

const HOUR_MS = 3_600_000;
const SKEW_MS = 5_000;
const CRASH = new Error("crash");

interface Message {
  readonly expiresAtMs: number;
  readonly deliver: () => Promise<unknown>;
  /** Crashes the operator that waits for it. */
  readonly crash: () => Promise<unknown>;
}

class Model {
  nowMs: number;
  /** The names of all runs ever created. */
  readonly created = new Set<string>();
  readonly #random: () => number;
  readonly #ticks: Ticks;
  readonly #messages = new Set<Message>();
  readonly #operators = [-SKEW_MS, 0, SKEW_MS].map((skewMs) => ({ skewMs, isBusy: false }));
  /** From creation to end. */
  readonly #lifetimes: (readonly [number, number])[] = [];
  #store!: EmbeddedStore;
  #active: TaskRun | null = null;

  constructor(cron: string, startMs: number, seed: number) {
    this.#ticks = new Ticks({ cron });
    this.nowMs = startMs;
    this.#random = seededRandom(seed);
  }

  async run(untilMs: number): Promise<void> {
    const broker = new MemoryBroker();
    for (const spec of BUCKET_SPECS) broker.createBucket(spec, 1_000);
    this.#store = new EmbeddedStore(await broker.connect().bucket(BUCKETS.resources), { nowMs: () => this.nowMs });
    const spec = { schedule: { cron: this.#ticks.cron }, template: runSpec({ deadlineSeconds: 604_800 }) };
    await this.#store.create("TaskSchedule", { name: "s", labels: {}, spec });
    for (let round = 0; this.nowMs < untilMs; round++) {
      if (round % 5 === 0) await this.#calmTick();
      // Some ticks pass with no operator at all.
      do this.nowMs = this.#ticks.after(this.nowMs); while (this.#random() < 0.15);
      for (let step = 0; step < 40; step++) await this.#step();
    }
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items[Math.floor(this.#random() * items.length)];
  }

  async #step(): Promise<unknown> {
    const dice = this.#random() * 100;
    const message = this.#pick([...this.#messages]);
    if (dice < 1) return await this.#change({ suspend: this.#random() < 0.4 });
    if (dice < 3) return await this.#change({ runRequestedAt: new Date(this.nowMs).toISOString() });
    if (dice < 6) return await this.#endRun();
    if (dice < 12) {
      return this.nowMs += this.#pick([1_000, 20_000, 60_000, RUN_CLAIM_MS, RUN_CLAIM_MS, 4 * HOUR_MS]) ?? 0;
    }
    if (dice < 25 || message === undefined) return await this.#startOperator();
    if (dice >= 30) return await this.#deliver(message);
    if (dice < 27) this.#messages.delete(message);
    return await message.crash();
  }

  /** Whatever went before, a tick without faults gets its run. */
  async #calmTick(): Promise<void> {
    const settle = async () => {
      await this.#startOperator(this.#operators.slice(-1));
      for (const message of this.#messages) await this.#deliver(message);
    };
    await this.#change({ suspend: false });
    for (let round = 0; round < 4; round++) {
      await settle();
      await this.#endRun();
      this.nowMs += RUN_CLAIM_MS + 2 * SKEW_MS;
    }
    for (let round = 0; round < 2; round++) {
      await settle();
      await this.#endRun();
    }
    await settle();
    const tickMs = this.#ticks.after(this.nowMs + 2 * SKEW_MS);
    this.nowMs = tickMs + SKEW_MS;
    await settle();
    assertEquals(tickOf(this.#active?.metadata.name ?? ""), tickMs, JSON.stringify(await this.#schedule()));
  }

  #deliver(message: Message): Promise<unknown> {
    this.#messages.delete(message);
    return this.nowMs > message.expiresAtMs ? message.crash() : message.deliver();
  }

  /** Starts a reconcile in an idle operator, and lets it run up to its first request. */
  async #startOperator(among = this.#operators): Promise<void> {
    const operator = this.#pick(among.filter(({ isBusy }) => !isBusy));
    if (operator === undefined) return;
    operator.isBusy = true;
    let paused = Promise.withResolvers<void>();
    let hasEnded = false;
    const resume = async (how: () => void) => {
      if (hasEnded) return;
      paused = Promise.withResolvers();
      how();
      await paused.promise;
    };
    const send = <T>(request: () => Promise<T>, withinMs = Infinity) =>
      new Promise<T>((resolve, reject) => {
        const crash = () => resume(() => reject(CRASH));
        const reply = (result: T) =>
          this.#messages.add({ expiresAtMs: Infinity, crash, deliver: () => resume(() => resolve(result)) });
        this.#messages.add({ expiresAtMs: this.nowMs + withinMs, crash, deliver: () => request().then(reply) });
        paused.resolve();
      });
    const store = this.#store;
    let reconcile: Reconcile | undefined;
    new Schedules({
      store: {
        watch: store.watch.bind(store),
        delete: (...args) => send(() => store.delete(...args)),
        get: (...args) => send(() => store.get(...args)),
        replaceStatus: (...args) => send(() => store.replaceStatus(...args)),
        create: (...args) =>
          send(async () => {
            const written = await store.create(...args);
            if (written.ok) this.#check(written.resource as TaskRun);
            return written;
          }, RUN_CLAIM_MS / 2 - 2 * SKEW_MS),
      },
      time: { nowMs: () => this.nowMs + operator.skewMs },
      foreignWriteSettleMs: 0,
      log: silentLogger,
      inform: () => {},
      queue: (_what, handler) => {
        reconcile = handler;
        return { add() {}, addAfter() {} };
      },
    });
    reconcile?.("s").catch((error) => error === CRASH || paused.reject(error)).then(() => {
      hasEnded = true;
      operator.isBusy = false;
      paused.resolve();
    });
    await paused.promise;
  }

  #check(run: TaskRun): void {
    const { name } = run.metadata;
    assertEquals(this.#active?.metadata.name, undefined, `${name} is a second active run`);
    assert(!this.created.has(name), `${name} was created twice`);
    this.created.add(name);
    this.#active = run;
    if (name.includes("manual")) return;
    const tickMs = tickOf(name);
    assertEquals(this.#ticks.after(tickMs - 1), tickMs, `${name} is not a tick`);
    assert(this.nowMs >= tickMs - SKEW_MS, `${name} is early`);
    assert(this.nowMs <= tickMs + TICK_LATE_MAX_MS + RUN_CLAIM_MS, `${name} is late`);
    assert(!this.#lifetimes.some(([from, to]) => from <= tickMs && tickMs < to - SKEW_MS), `${name} fell into a run`);
  }

  /** Finishes or deletes the active run. A run that is deleted before its schedule records it leaves no trace. */
  async #endRun(): Promise<void> {
    if (this.#active === null) return;
    const { metadata: { creationTimestamp, name, resourceVersion }, spec } = this.#active;
    const fromMs = Date.parse(creationTimestamp);
    this.#lifetimes.push([fromMs, Math.min(this.nowMs, fromMs + spec.deadlineSeconds * 1_000)]);
    this.#active = null;
    const isRecorded = (await this.#schedule()).status?.lastRun?.name === name;
    if (isRecorded && this.#random() < 0.5) await this.#store.delete("TaskRun", name);
    else await this.#store.replaceStatus("TaskRun", name, endedStatus(this.nowMs), resourceVersion);
  }

  async #schedule(): Promise<TaskSchedule> {
    return await this.#store.get("TaskSchedule", "s") as TaskSchedule;
  }

  async #change(members: Partial<TaskScheduleSpec>): Promise<void> {
    await this.#store.changeSpec("TaskSchedule", "s", members, (await this.#schedule()).metadata.resourceVersion);
  }
}

function tickOf(name: string): number {
  return Date.parse(name.slice(-12).replace(/(....)(..)(..)(..)(..)/, "$1-$2-$3T$4:$5Z"));
}

for (
  const [cron, from, until] of [
    ["0 23 * * SAT", "2027-01-01", "2033-01-01"],
    ["30 2 1,28-31 * *", "2027-01-01", "2033-01-01"],
    ["0 0 29 2 *", "2027-01-01", "2405-01-01"],
    ["* * * * *", "2028-02-28", "2028-03-25"],
  ] as const
) {
  Deno.test(`schedule model: "${cron}" until ${until} never has two runs for a tick, nor two active`, async () => {
    const seed = Number(Deno.env.get("MODEL_SEED") ?? freshSeed());
    const model = new Model(cron, Date.parse(from), seed);
    await model.run(Date.parse(until)).catch((cause) => {
      throw new Error(`MODEL_SEED=${seed}, at ${new Date(model.nowMs).toISOString()}`, { cause });
    });
    assert(model.created.size >= 10, `MODEL_SEED=${seed}: only ${model.created.size} runs`);
  });
}
