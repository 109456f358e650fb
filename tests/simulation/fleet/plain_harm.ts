/**
 * When a bad change has harmed so many devices, for so long, that anybody would have noticed. It goes by what the flaw
 * really did, and by the numbers that the manual promises.
 *
 * @module
 */
import { type Flaw, harms, type Kind } from "./changes.ts";
import type { Machine } from "./machine.ts";
import type { Truth } from "./truth.ts";
import type { World } from "./world.ts";

/** Fewer harmed devices may be bad luck. */
export const HARMED_MIN = 3;
/** Silence takes 132 s to show, and as long again to tell from an outage. */
export const SILENCE_NOTICED_WITHIN_S = 300;
/** An agent looks at its containers once a minute. */
const CHECK_INTERVAL_MS = 60_000;

/** How soon an operator must notice a flaw, in seconds. An agent's own crashes may show only after the fourth. */
export function noticedWithinS(kind: Kind, { afterS, symptom }: Flaw): number {
  if (symptom !== "crashes") return SILENCE_NOTICED_WITHIN_S;
  return kind === "release" ? 120 + 4 * afterS : 120;
}

/** Whether the present content must be held by now. */
export function isPlainlyBad(world: World, truth: Truth, kind: Kind): boolean {
  const [flaw, wish] = [truth.flawOf(kind), truth.wishes[kind]];
  if (flaw === undefined || wish === undefined) return false;
  const targets = truth.targets(kind);
  const started = truth.startedSince(kind, 0).filter((machine) => targets.includes(machine));
  const victims = flaw.symptom === "crashes"
    ? started.filter((machine) => hasPlainlyCrashed(world, truth, machine, kind))
    : started.filter((machine) => plainlySilencing(world, truth, machine) === wish.content);
  if (victims.length < HARMED_MIN || 10 * victims.length <= started.length) return false;
  if (flaw.symptom === "crashes") return true;
  if (isHiddenByOutage(world, truth, started, wish.sinceMs)) return false;
  const areMostOf = (machines: readonly Machine[]) => 2 * victims.length > machines.length;
  // Nobody can tell a flaw that silences one site from a power cut there. If the whole site is dark and the change runs
  // elsewhere, that holds even for a site with most of the changed devices.
  const sites = new Set(victims.map(({ traits }) => traits.site));
  const isSiteDark = sites.size === 1 && !targets.some(({ isOnline, traits }) => isOnline && sites.has(traits.site));
  if (areMostOf(started) && !(isSiteDark && started.some(({ isOnline }) => isOnline))) return true;
  const bySite = Math.max(...Map.groupBy(victims, ({ traits }) => traits.site).values().map(({ length }) => length));
  if (bySite >= HARMED_MIN && victims.length - bySite < HARMED_MIN) return false;
  const waiting = targets.filter((machine) => machine.isOnline && !started.includes(machine));
  return 10 * waiting.length > targets.length ||
    areMostOf(started.filter((machine) => harms({ ...flaw, spares: [] }, machine)));
}

/** The content that has kept a device silent for so long that it must have been missed. */
export function plainlySilencing(world: World, truth: Truth, machine: Machine): number | undefined {
  const [kind, silence] = [machine.silencedBy, truth.ongoing(machine, "silence")];
  // A metered device at rest is missed much later.
  if (kind === undefined || silence?.cause !== kind || machine.pace.intervalMs !== undefined) return undefined;
  // A restore forgets what a silent device has installed since the backup.
  if (truth.restoredAtMs >= (machine.changed[kind]?.fromMs ?? 0)) return undefined;
  const forMs = world.nowMs() - Math.max(silence.fromMs, truth.watchedSinceMs, truth.unattendedUntilMs);
  return forMs >= SILENCE_NOTICED_WITHIN_S * 1_000 ? machine.runs[kind]?.content : undefined;
}

/** Whether a device that was well before has crashed with the present content, in plain view of an operator. */
function hasPlainlyCrashed(world: World, truth: Truth, machine: Machine, kind: Kind): boolean {
  const [flaw, wish] = [truth.flawOf(kind), truth.wishes[kind]];
  const start = truth.starts.findLast((one) => one.machine === machine && one.kind === kind);
  // Whoever retries asks for new attempts.
  if (flaw === undefined || start === undefined || start.revision !== wish?.revision) return false;
  if (!machine.isOnline || start.wasFailing || (kind === "deployment" && machine.isUnhealthy)) return false;
  const fromMs = Math.max(start.atMs, machine.contact.sinceMs, truth.unattendedUntilMs);
  const untilMs = world.nowMs() - noticedWithinS(kind, flaw) * 1_000;
  const crashes = machine.crashes.filter(({ atMs, content }) =>
    content === wish.content && atMs >= fromMs && atMs <= untilMs
  );
  return crashes.some(({ atMs }) => kind === "release" || !isLostWithAgent(machine, atMs));
}

/**
 * Whether a container's crash at `crashedAtMs` went unreported because the agent itself crashed before its next check.
 * The next agent process counts only the restarts since its own first check as recent.
 */
function isLostWithAgent({ crashes, workload }: Machine, crashedAtMs: number): boolean {
  const isBeforeCheck = (atMs: number) => atMs >= crashedAtMs && atMs < crashedAtMs + CHECK_INTERVAL_MS;
  if (workload.failureReportsMs.some(isBeforeCheck)) return false;
  return crashes.some(({ atMs, kind }) => kind === "release" && isBeforeCheck(atMs));
}

/** Whether a device without the change has fallen silent meanwhile too, for whatever reason. */
function isHiddenByOutage(world: World, truth: Truth, started: readonly Machine[], changedAtMs: number): boolean {
  const noticedMs = SILENCE_NOTICED_WITHIN_S * 1_000;
  // To an operator that has just started, an earlier outage shows only now.
  const sinceMs = truth.watchedSinceMs > changedAtMs ? 0 : changedAtMs - noticedMs / 2;
  return truth.troubles.some(({ fromMs, machine, symptom, untilMs = Infinity }) =>
    symptom === "silence" && !started.includes(machine) && fromMs >= sinceMs && untilMs > world.nowMs() - noticedMs
  );
}
