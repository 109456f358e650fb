/**
 * Six weeks in the life of three kinds of fleet: when their devices are switched on, and what goes wrong. Times are
 * minutes from the start of day 0, which is a Monday, and are multiples of ten.
 *
 * @module
 */
import type { Dice } from "../dice.ts";

export const HOUR = 60;
export const DAY = 24 * HOUR;
export const CALENDAR_DAYS = 42;

/** How long an outage may take to become urgent: the manual's longest delay, and the time to notice the outage. */
const URGENT_AFTER = 20;

export interface Period {
  readonly from: number;
  readonly until: number;
}

export interface PlannedDevice {
  readonly id: string;
  readonly labels: Readonly<Record<string, string>>;
  /** When it is switched on. */
  readonly shifts: readonly Period[];
}

export interface Mishap extends Period {
  readonly title: string;
  /** The devices that lose their network, and those whose application fails its health check. */
  readonly offline?: readonly PlannedDevice[];
  readonly unhealthy?: readonly PlannedDevice[];
  /**
   * From when `fleetctl status` must be urgent. A mishap without this time must wake nobody. With `Infinity`, it may wake
   * somebody, but need not.
   */
  readonly urgentFrom?: number;
}

export interface Calendar {
  readonly devices: readonly PlannedDevice[];
  readonly mishaps: readonly Mishap[];
  /** When a false page is accepted, because nothing can tell the devices' absence from an outage. */
  readonly unusual: readonly Period[];
}

export const CALENDARS = { servers, shops, vehicles };

const DAYS = [...Array(CALENDAR_DAYS).keys()];

export function includes({ from, until }: Period, minute: number): boolean {
  return from <= minute && minute < until;
}

function period(day: number, hour: number, hours: number): Period {
  const from = day * DAY + hour * HOUR;
  return { from, until: from + hours * HOUR };
}

/** The times of a mishap that must become urgent after the usual delay. */
function outage(day: number, hour: number, hours: number) {
  const times = period(day, hour, hours);
  return { ...times, urgentFrom: times.from + URGENT_AFTER };
}

/** Three devices that run day and night. */
function servers(dice: Dice): Calendar {
  const devices = [1, 2, 3].map((number) => ({ id: `server-${number}`, labels: {}, shifts: [period(0, 0, Infinity)] }));
  const mishaps = [1, 11, 21, 31].flatMap((day): Mishap[] => {
    const hour = 2 + dice.below(16);
    const one = dice.some(1, devices);
    return [
      { title: "the network is down", offline: devices, ...outage(day, hour, 4) },
      { title: "the network is down at the same hour again", offline: devices, ...outage(day + 1, hour, 2) },
      { title: "the back end is down", unhealthy: devices, ...outage(day + 3, dice.below(20), 2) },
      { title: "one application fails", unhealthy: one, ...period(day + 4, dice.below(20), 2) },
      { title: "one server is being repaired", offline: one, ...period(day + 4, 23, 26) },
      { title: "the other applications fail", unhealthy: devices, ...outage(day + 5, 1 + dice.below(20), 1) },
    ];
  });
  return { devices, mishaps, unusual: [] };
}

/** Shops with three tills each, which are open from about 8:00 to about 20:00, except on Sundays and on one holiday. */
function shops(dice: Dice, size = 4): Calendar {
  const holiday = 14 + dice.below(6);
  const openDays = DAYS.filter((day) => day % 7 !== 6 && day !== holiday);
  const about = (day: number, hour: number) => day * DAY + hour * HOUR + dice.pick([-20, 0, 20]);
  const sites = Array.from({ length: size }, (_, index) => {
    const site = `shop-${index + 1}`;
    const shifts = openDays.map((day) => ({ from: day === 0 ? 0 : about(day, 8), until: about(day, 20) }));
    return [1, 2, 3].map((number) => ({ id: `${site}-till-${number}`, labels: { site }, shifts }));
  });
  const devices = sites.flat();
  // Closed shops stay silent until they next open.
  const reopening = (closedDay: number) => (openDays.find((day) => day > closedDay) ?? Infinity) * DAY + 9 * HOUR;
  const unusual = [{ from: 0, until: reopening(13) }, { from: holiday * DAY, until: reopening(holiday) }];
  // Tills that are due at 8:20 may be 90 minutes late.
  const morning = (day: number) => ({ ...period(day, 6, 7), urgentFrom: day * DAY + 10 * HOUR + URGENT_AFTER });
  const kinds: ((day: number) => Mishap)[] = [
    (day) => ({ title: "a shop loses its network", offline: dice.pick(sites), ...outage(day, 9 + dice.below(7), 2) }),
    (day) => ({ title: "a shop's tills fail", unhealthy: dice.pick(sites), ...outage(day, 9 + dice.below(7), 2) }),
    (day) => ({ title: "one till is unplugged", offline: dice.some(1, devices), ...period(day, 11, 5) }),
    (day) => ({ title: "the carrier is down", offline: devices, ...outage(day, 9 + dice.below(7), 1) }),
    (day) => ({ title: "a shop does not come back", offline: dice.pick(sites), ...morning(day) }),
    (day) => ({ title: "the back end is down", unhealthy: devices, ...outage(day, 9 + dice.below(7), 1) }),
  ];
  // The usual hours say nothing about a morning on which the shops are overdue already. And after two late mornings on one
  // weekday, a third is usual.
  const isOrdinary = (day: number) => day % 7 !== holiday % 7 && !unusual.some((one) => includes(one, day * DAY));
  const badDays = [3, 4, 8, 10, ...openDays.filter((day) => day % 2 === 0 && isOrdinary(day))];
  const mishaps = badDays.flatMap((day, index) => kinds[index % kinds.length]?.(day) ?? []);
  mishaps.push({ title: "no shop comes back a week after the holiday", offline: devices, ...morning(holiday + 7) });
  const expected = mishaps.map((one) =>
    one.urgentFrom !== undefined && looksWeekly(one, mishaps) ? { ...one, urgentFrom: Infinity } : one
  );
  return { devices, mishaps: expected, unusual };
}

/**
 * Whether every device of this outage has lost its network twice before at about that hour on that weekday. The manual calls
 * such a device off as usual.
 */
function looksWeekly({ from, offline = [] }: Mishap, mishaps: readonly Mishap[]): boolean {
  const alike = mishaps.filter((other) =>
    [1, 2, 3, 4, 5].some((weeks) => Math.abs(from - weeks * 7 * DAY - other.from) <= 90)
  );
  const isUsual = (device: PlannedDevice) => alike.filter((other) => other.offline?.includes(device)).length >= 2;
  return offline.length > 0 && offline.every(isUsual);
}

/** Vehicles with the label `intermittent`, in depots of three. They make two trips on most days, at any hour of daylight. */
function vehicles(dice: Dice, size = 4): Calendar {
  const busyDays = [2, 17, 32];
  const tripsOn = (day: number) => [6, 14].map((hour) => period(day, hour + dice.below(5), dice.pick([0.5, 1, 3])));
  const devices = Array.from({ length: 3 * size }, (_, index) => ({
    id: `van-${index + 1}`,
    labels: { intermittent: "true", site: `depot-${index % size + 1}` },
    shifts: [
      period(0, 0, 2),
      ...busyDays.map((day) => period(day, 9, 5)),
      ...DAYS.filter(() => dice.chance(0.8)).flatMap(tripsOn),
    ],
  }));
  const mishaps = busyDays.flatMap((day): Mishap[] => {
    const blackout = period(day + 2, 12, 4 * 24 + 6);
    return [
      { title: "the back end is down", unhealthy: devices, ...outage(day, 10, 2) },
      {
        title: "no vehicle can connect",
        offline: devices,
        ...blackout,
        urgentFrom: blackout.from + 4 * DAY + URGENT_AFTER,
      },
      { title: "a vehicle is in the workshop", offline: dice.some(1, devices), ...period(day + 4, 0, 9 * 24) },
    ];
  });
  return { devices, mishaps, unusual: [] };
}
