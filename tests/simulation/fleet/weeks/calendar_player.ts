/**
 * Plays a calendar against the real operator and `fleetctl`, ships good versions meanwhile, and compares what
 * `fleetctl status` calls urgent with what has really happened.
 *
 * To save CPU, an operator runs only in the minutes after something has happened, and the clock jumps over the rest.
 * The status is read just before every event, because a finding about a lasting state is then at its most urgent.
 *
 * @module
 */
import { assert } from "@std/assert";
import { settle } from "../../../../testing/fakes/fake_clock.ts";
import { BUILDS, type Kind, specOf } from "../changes.ts";
import type { Dice } from "../dice.ts";
import type { Machine } from "../machine.ts";
import type { Stage } from "../stage.ts";
import { tellStory } from "../story.ts";
import type { World } from "../world.ts";
import { type Calendar, DAY, HOUR, includes, type Mishap, type PlannedDevice } from "./calendars.ts";

const MINUTE_MS = 60_000;
/** For how many minutes an operator runs after an event: until silence shows, and at most until the next event. */
const WATCH_MIN = 3;
const WATCH_MAX = 8;
/** The status is also read this many minutes after each event, when every delay of a finding has passed. */
const READ_AFTER = 20;
/** The longest time between two readings, in minutes. */
const READ_EVERY = 4 * HOUR;
/** For how many minutes after an outage the status may stay urgent. A hold does so for half an hour. */
const CALM_AFTER = 40;

/** What a calendar has shown. A page is a reading that is urgent when the one before it was not. */
export interface Score {
  readings: number;
  versions: number;
  /** How many versions reached most devices before the next one came. */
  spread: number;
  outages: number;
  /** False pages in the calendar's unusual periods. */
  acceptedPages: number;
  /** One line for each other reading that is falsely urgent, or that misses an outage. */
  readonly faults: string[];
}

/** Plays the first days of a calendar. The seed decides the calendar's details, and when versions are shipped. */
export async function playCalendar(seed: number, plan: (dice: Dice) => Calendar, days: number): Promise<Score> {
  let score: Score | undefined;
  const { failure } = await tellStory(seed, async (stage) => {
    score = await new CalendarPlayer(stage, plan(stage.dice), days).play();
  });
  if (score === undefined) throw failure;
  return score;
}

class CalendarPlayer {
  readonly #world: World;
  readonly #calendar: Calendar;
  readonly #startMs: number;
  readonly #end: number;
  /** What is shipped at which minute. */
  readonly #shipments = new Map<number, Kind>([[0, "deployment"]]);
  readonly #shipped = new Map<Kind, number>();
  readonly #machines = new Map<PlannedDevice, Machine>();
  readonly #powered = new Set<Machine>();
  readonly #score: Score = { readings: 0, versions: 0, spread: 0, outages: 0, acceptedPages: 0, faults: [] };
  #wasUrgent = false;

  constructor({ dice, world }: Stage, calendar: Calendar, days: number) {
    this.#world = world;
    this.#calendar = calendar;
    this.#startMs = world.nowMs() + MINUTE_MS;
    this.#end = days * DAY;
    for (let day = 1; day < days - 2; day += 2 + dice.below(3)) {
      this.#shipments.set(day * DAY + (8 + dice.below(15)) * HOUR, dice.chance(0.2) ? "release" : "deployment");
    }
  }

  async play(): Promise<Score> {
    for (const device of this.#calendar.devices) {
      const machine = await this.#world.add(device.id, { build: BUILDS[0], installS: 20 }, device.labels);
      this.#machines.set(device, machine);
    }
    await this.#world.setSecret("--group edge", "first");
    const events = this.#eventMinutes();
    for (const minute of this.#readingMinutes(events)) {
      await this.#jumpTo(minute);
      if (minute > 0) await this.#judgeStatus(minute);
      if (!events.has(minute)) continue;
      this.#switchDevices(minute);
      await this.#ship(minute);
      await this.#watch();
    }
    for (const kind of this.#shipped.keys()) this.#countSpread(kind);
    return this.#score;
  }

  #eventMinutes(): Set<number> {
    const { devices, mishaps } = this.#calendar;
    const periods = [...devices.flatMap(({ shifts }) => shifts), ...mishaps];
    return new Set([...periods.flatMap(({ from, until }) => [from, until]), ...this.#shipments.keys()]);
  }

  #readingMinutes(events: ReadonlySet<number>): number[] {
    const minutes = new Set(events);
    for (const minute of events) {
      // The reading before the next event serves as well, if that event is only a little later.
      if (!events.has(minute + READ_AFTER + 10)) minutes.add(minute + READ_AFTER);
    }
    for (const { urgentFrom = 0, until } of this.#calendar.mishaps) minutes.add(urgentFrom).add(until + CALM_AFTER);
    for (let minute = 0; minute <= this.#end; minute += READ_EVERY) minutes.add(minute);
    return [...minutes].filter((minute) => minute <= this.#end).sort((a, b) => a - b);
  }

  async #jumpTo(minute: number): Promise<void> {
    const world = this.#world;
    // An operator sends its first heartbeat a minute after it starts.
    const aheadMs = this.#startMs + (minute - 1) * MINUTE_MS - world.nowMs();
    assert(aheadMs >= 0, `minute ${minute} is too soon after the event before it`);
    await world.stopOperators();
    await this.#step(aheadMs);
    await world.startOperator();
    await this.#step(MINUTE_MS + 2_000);
  }

  /** Moves the clock, and lets the devices that are switched on act once. */
  async #step(ms: number): Promise<void> {
    await this.#world.clock.advance(ms);
    for (const machine of this.#powered) machine.tick();
    await settle();
    for (const machine of this.#powered) machine.flush();
    await settle();
  }

  /** Lets the operator notice an event, and lets a rollout go as far as it can. */
  async #watch(): Promise<void> {
    for (let minutes = 0; minutes < WATCH_MAX; minutes++) {
      const isRollingOut = this.#powered.values().some((machine) => machine.isOnline && this.#lags(machine));
      if (minutes >= WATCH_MIN && !isRollingOut) break;
      for (const ms of isRollingOut ? [20_000, 20_000, 20_000] : [MINUTE_MS]) await this.#step(ms);
    }
    await this.#world.clock.advance(2_000);
  }

  #lags(machine: Machine): boolean {
    return this.#shipped.entries().some(([kind, content]) =>
      machine.runs[kind]?.content !== content || machine.isBusyWith(kind)
    );
  }

  #switchDevices(minute: number): void {
    const mishaps = this.#calendar.mishaps.filter((mishap) => includes(mishap, minute));
    for (const [device, machine] of this.#machines) {
      machine.hasNetwork = !mishaps.some(({ offline }) => offline?.includes(device));
      machine.isUnhealthy = mishaps.some(({ unhealthy }) => unhealthy?.includes(device));
      if (device.shifts.some((shift) => includes(shift, minute))) this.#powered.add(machine);
      // The machine finishes this reboot when it is next switched on.
      else if (this.#powered.delete(machine)) machine.reboot();
    }
  }

  async #ship(minute: number): Promise<void> {
    const kind = this.#shipments.get(minute);
    if (kind === undefined) return;
    if (this.#shipped.has(kind)) this.#countSpread(kind);
    const content = ++this.#score.versions;
    this.#shipped.set(kind, content);
    await this.#world.command("apply -f -", await this.#world.edited(kind, specOf(kind, content)));
  }

  #countSpread(kind: Kind): void {
    const reached = [...this.#machines.values()].filter(({ runs }) => runs[kind]?.content === this.#shipped.get(kind));
    if (2 * reached.length > this.#machines.size) this.#score.spread++;
  }

  async #judgeStatus(minute: number): Promise<void> {
    const { findings } = await this.#world.status();
    const urgent = findings.filter(({ urgent }) => urgent);
    const outages = this.#calendar.mishaps.filter(({ urgentFrom }) => urgentFrom !== undefined);
    const addFault = (text: string) => {
      const said = findings.map(({ code, urgent, what }) => `${urgent ? "urgent " : ""}${code}: ${what}`);
      this.#score.faults.push(`${timeText(minute)}: ${text} [${said.join("; ")}]`);
    };
    this.#score.readings++;
    this.#score.outages += outages.filter(({ urgentFrom }) => urgentFrom === minute).length;

    const due = outages.find(({ until, urgentFrom = Infinity }) => urgentFrom <= minute && minute <= until);
    if (due !== undefined && urgent.length === 0) addFault(`missed that ${due.title}`);
    if (urgent.length > 0 && !outages.some((outage) => this.#explainsPage(outage, minute))) {
      if (!this.#calendar.unusual.some((period) => includes(period, minute))) addFault("false page");
      else if (!this.#wasUrgent) this.#score.acceptedPages++;
    }
    this.#wasUrgent = urgent.length > 0;
  }

  /** An outage is over once a device that it has hit is switched on and can say so. */
  #explainsPage({ from, offline = [], unhealthy = [], until }: Mishap, minute: number): boolean {
    const laterShifts = [...offline, ...unhealthy].flatMap(({ shifts }) => shifts).filter((shift) =>
      shift.until > until
    );
    const overAt = Math.max(until, Math.min(...laterShifts.map((shift) => shift.from)));
    return from < minute && minute < overAt + CALM_AFTER;
  }
}

/** Such as `day 17 08:20`. */
function timeText(minute: number): string {
  return `day ${Math.floor(minute / DAY)} ${new Date(minute * MINUTE_MS).toISOString().slice(11, 16)}`;
}
