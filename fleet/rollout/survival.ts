/**
 * Dying after success counts: devices that fall silent or keep restarting soon after a change hold its rollout, unless
 * those that have not had the change do the same. Times are the broker's.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import type { RolloutRecord } from "../../contracts/rollout.ts";
import { CLOCK_STEP_MIN_MS } from "../clock_step.ts";
import { BRAKE_FAILURES_MIN, brakeApplies } from "./brake.ts";
import { deathOf, type Life, type Peers, SOON_AFTER_MS, type Symptom, SYMPTOMS } from "./survival_index.ts";

/** The change is to blame if the share of its devices in trouble is more than this many times that of the others. */
const UNLIKE_FACTOR = 2;

/**
 * How old deaths may be to begin a hold, in ms. A container's trouble is dated by its change, so this is where "soon
 * after" ends for it. Silence may have had the excuse of an outage for a night.
 */
const NEWS_FOR_MS: Readonly<Record<Symptom, number>> = { DevicesRestarting: SOON_AFTER_MS, DevicesSilent: 86_400_000 };

export interface SurvivalFacts {
  readonly nowMs: number;
  /** See `Change`. */
  readonly content: string;
  readonly title: string;
  readonly peers: readonly Peers[];
  /** A device's life as it is now, which `peers` may not show yet. */
  readonly lifeOf: (deviceId: string) => Life | undefined;
  /** How far apart two devices can turn silent if one outage hits both. */
  readonly spreadMs: number;
}

export interface Survival extends Pick<RolloutRecord, "dying" | "doubtedAt"> {
  readonly hold?: { readonly reason: Symptom; readonly message: string; readonly device: string };
}

export function isDyingHold(hold: { readonly reason: string } | undefined): boolean {
  return SYMPTOMS.some((symptom) => symptom === hold?.reason);
}

/**
 * The `content` of a new record. Earlier deaths must not stall a change that goes back: the few devices that still run
 * that content are just those that fell silent on it.
 */
export function contentAfter(
  earlier: RolloutRecord | undefined,
  name: string,
  nowMs: number,
): { name: string; since?: string } {
  if (earlier === undefined) return { name };
  const isRetry = earlier.content?.name === name;
  return defined({ name, since: isRetry ? countedSince(earlier) : new Date(nowMs).toISOString() });
}

function countedSince({ content, proceededAt }: RolloutRecord): string | undefined {
  return proceededAt ?? content?.since;
}

/** @returns undefined if this operator lags behind the devices, and must leave the record as it is */
export function judgeSurvival(record: RolloutRecord, facts: SurvivalFacts): Survival | undefined {
  const { content, lifeOf, nowMs, peers, spreadMs } = facts;
  const isDead = (id: string) => {
    const life = lifeOf(id);
    return life?.content === content && deathOf(life) !== undefined;
  };
  // A hold names the last device that was counted. An operator that has counted that one has counted the others too.
  const named = isDyingHold(record.hold) ? record.hold?.device : undefined;
  const witness = named !== undefined && isDead(named) ? named : undefined;
  const isCounted = (id: string) => peers.some(({ dead }) => SYMPTOMS.some((symptom) => dead[symptom].ids.has(id)));
  if (witness !== undefined && !isCounted(witness)) return undefined;

  const since = countedSince(record);
  // Deaths are counted by the second, and a container's is dated by its entry, which may follow within that second.
  const fromMs = since === undefined ? 0 : Math.floor(Date.parse(since) / 1_000) * 1_000;
  const [loss] = [...losses(record, fromMs, facts).take(1)];
  if (loss === undefined) return fewDying(peers.filter((group) => group.content === content), fromMs);
  const device = witness ?? loss.changed.flatMap(({ dead }) => [...dead[loss.symptom].ids]).at(-1) ?? "";
  if (!isDead(device)) return undefined;
  // When an outage begins or ends, either group may show it first.
  const { doubtedAt = new Date(nowMs).toISOString() } = record;
  const mayBeOutage = loss.symptom === "DevicesSilent" && loss.others.size > 0 && named === undefined;
  if (mayBeOutage && nowMs - Date.parse(doubtedAt) < spreadMs) return { dying: loss.dead, doubtedAt };
  return { dying: loss.dead, hold: { reason: loss.symptom, message: lossText(loss, facts.title), device } };
}

/** How many devices that have not had the change can be compared, and how many of them have the symptom. */
interface Others {
  readonly size: number;
  readonly hit: number;
}

/** Deaths that are more than bad luck, and that the other devices do not share. */
interface Loss {
  readonly symptom: Symptom;
  /** Undefined for the whole fleet. */
  readonly cohort: string | undefined;
  /** The devices that have had the change. */
  readonly changed: readonly Peers[];
  readonly dead: number;
  readonly others: Others;
}

function* losses({ hold, proceededAt }: RolloutRecord, fromMs: number, facts: SurvivalFacts): Generator<Loss> {
  const { content, nowMs, peers, spreadMs } = facts;
  const allChanged = peers.filter((group) => group.content === content);
  const allOthers = peers.filter((group) => group.content !== content);
  // A death that lies ahead is from before the broker's clock was set back, so whoever proceeded has accepted it.
  const untilMs = proceededAt === undefined || isDyingHold(hold) ? Infinity : nowMs + CLOCK_STEP_MIN_MS;
  for (const symptom of SYMPTOMS) {
    // As with the brake, the survivors of one cohort must not hide the deaths in another.
    for (const cohort of [undefined, ...allChanged.map((group) => group.cohort).sort()]) {
      const belongs = (group: Peers) => cohort === undefined || group.cohort === cohort;
      const changed = allChanged.filter(belongs);
      const countFrom = (atMs: number) => sum(changed, ({ dead }) => dead[symptom].times.countFrom(atMs));
      const deadFrom = (atMs: number) => countFrom(atMs) - countFrom(Math.max(atMs, untilMs));
      const areMany = (dead: number) => brakeApplies({ failed: dead, ended: sum(changed, ({ size }) => size) });
      // Nearly every step ends here, without having counted anything.
      if (!areMany(sum(changed, ({ dead }) => dead[symptom].times.size))) continue;
      const dead = deadFrom(fromMs);
      const isNews = deadFrom(nowMs - NEWS_FOR_MS[symptom]) >= BRAKE_FAILURES_MIN;
      if (!areMany(dead) || !(isNews || isDyingHold(hold))) continue;
      const loss = { symptom, cohort, changed };
      const compared = allOthers.some(belongs) ? allOthers.filter(belongs) : allOthers;
      const isUnlike = ({ hit, size }: Others) =>
        size === 0 || dead * size > UNLIKE_FACTOR * hit * sum(changed, (group) => group.size);
      if (symptom === "DevicesRestarting") {
        const others = { size: sum(compared, (group) => group.online), hit: sum(compared, (g) => g.restarting) };
        if (isUnlike(others)) yield { ...loss, dead, others };
        continue;
      }
      const times = changed.map((group) => group.dead[symptom].times).filter(({ size }) => size > 0);
      const firstMs = Math.max(fromMs, Math.min(...times.map(({ firstMs = 0 }) => firstMs)));
      const lastMs = Math.max(...times.map(({ lastMs = 0 }) => lastMs));
      const others = silentAmong(compared, firstMs - spreadMs - lagMs(changed), lastMs + spreadMs + lagMs(compared));
      if (isUnlike(others)) yield { ...loss, dead, others };
      // An outage excuses no death that came after it.
      const afterMs = Math.max(fromMs, ...compared.map(({ silent }) => (silent.lastMs ?? 0) + spreadMs));
      const later = deadFrom(afterMs);
      if (areMany(later)) yield { ...loss, dead: later, others: silentAmong(compared, afterMs, Infinity) };
    }
  }
}

/** How much later than usual an outage may have shown on these devices, because some were quiet. */
function lagMs(peers: readonly Peers[]): number {
  return Math.max(0, ...peers.map(({ extraSilences }) => extraSilences.lastMs ?? 0));
}

/** Compares the devices that were online at `fromMs`. One that fell silent after `toMs` has outlived the others. */
function silentAmong(peers: readonly Peers[], fromMs: number, toMs: number): Others {
  const silentFrom = (atMs: number) => sum(peers, ({ silent }) => silent.countFrom(atMs));
  const since = silentFrom(fromMs);
  return { size: sum(peers, ({ online }) => online) + since, hit: since - silentFrom(toMs) };
}

/** One or two dead devices hold nothing. But if they are most of those that took the change, it has not succeeded. */
function fewDying(changed: readonly Peers[], fromMs: number): Survival {
  const size = sum(changed, (group) => group.size);
  if (size >= 2 * BRAKE_FAILURES_MIN) return {};
  const dying = sum(changed, ({ dead }) => sum(SYMPTOMS, (symptom) => dead[symptom].times.countFrom(fromMs)));
  return dying < BRAKE_FAILURES_MIN && 2 * dying > size ? { dying } : {};
}

function lossText({ changed, cohort, dead, others, symptom }: Loss, title: string): string {
  const devices = `${dead} of ${sum(changed, ({ size }) => size)} ${cohort === undefined ? "" : `${cohort} `}devices`;
  const trouble = symptom === "DevicesSilent" ? "fell silent soon after they took" : "keep restarting or failing on";
  const comparison = others.size === 0
    ? "no device without it is there to compare"
    : `${others.hit} of the ${others.size} without it ${symptom === "DevicesSilent" ? "did" : "do"}`;
  return `${devices} ${trouble} ${title}; ${comparison}`;
}

function sum<T>(items: readonly T[], figure: (item: T) => number): number {
  return items.reduce((total, item) => total + figure(item), 0);
}
