/**
 * Progress curves on a shared time axis. Horizontal positions are percentages, so a chart fits any screen while its
 * text keeps its size. The caption says in words what the picture shows.
 *
 * @module
 */
import { shortWaitingText } from "../../fleet/display/waiting_text.ts";
import type { Activity } from "../../fleet/status/report.ts";
import {
  DAY_MS,
  dayText,
  formatNumber,
  h,
  link,
  type Markup,
  type MarkupContent,
  parseSubject,
  timeText,
} from "./markup.ts";

export type Curve = Omit<Activity, "estimatedEnd" | "commonTrait"> & Partial<Activity> & {
  /** The page that the caption links to. Defaults to the page of the resource whose progress the curve shows. */
  readonly path?: string;
  /** When the rollout or run ended. Undefined while it is under way. */
  readonly endedAt?: string | undefined;
};

// In px: the y positions of the 100% and 0% lines, and the height of the longest failure bar, which hangs below them.
const [TOP, BASE, FAILURES] = [18, 82, 20];
const HEIGHT = BASE + FAILURES + 4;
const MINUTE_MS = 60_000;
const STEPS_MS = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1_440].map((minutes) => minutes * MINUTE_MS);
const TICKS_MAX = 8;

/**
 * A rollout counts as moving for this long after its latest success, in ms. That covers the soak between most waves.
 */
const MOVING_FOR_MS = 60 * MINUTE_MS;

/**
 * Whether a rollout or run has had a recent success, and is neither held nor paused. Otherwise its curve would show no
 * more than the caption does.
 */
export function isMoving({ progress, state }: Curve, nowMs: number): boolean {
  const latest = progress.findLast(({ succeeded }, index) => succeeded > (progress[index - 1]?.succeeded ?? 0));
  return state !== "Held" && state !== "Paused" && nowMs - Date.parse(latest?.at ?? "") <= MOVING_FOR_MS;
}

/** Renders a curve's caption without the chart. */
export function progressLine(curve: Curve, nowMs: number): Markup {
  return h`<figure data-key="${curve.subject}">${caption(curve, nowMs)}</figure>`;
}

class TimeAxis {
  readonly ticks: number[] = [];
  readonly #fromMs: number;
  readonly #toMs: number;

  constructor(curves: readonly Curve[], nowMs: number, pastMaxMs: number) {
    const lastMs = Math.max(...curves.map(({ endedAt }) => endedAt ? Date.parse(endedAt) : nowMs));
    const firstMs = Math.min(lastMs - MINUTE_MS, ...curves.map(({ startedAt }) => Date.parse(startedAt)));
    const pastMs = Math.min(lastMs - firstMs, pastMaxMs);
    const ahead = curves.flatMap(({ deadline, endedAt, estimatedEnd }) => endedAt ? [] : [deadline, estimatedEnd]);
    // Limit how far the axis reaches into the future, so that a distant deadline does not squeeze the past into a
    // corner.
    const futureMs = Math.min(1.5 * pastMs, Math.max(0, ...ahead.map((at) => at ? Date.parse(at) - lastMs : 0)));
    const leastMs = (pastMs + futureMs) / TICKS_MAX;
    const stepMs = STEPS_MS.find((step) => step >= leastMs) ?? Math.ceil(leastMs / DAY_MS) * DAY_MS;
    this.#fromMs = lastMs - pastMs;
    this.#toMs = lastMs + futureMs + (pastMs + futureMs) / 16;
    for (let atMs = Math.ceil(this.#fromMs / stepMs) * stepMs; atMs < this.#toMs; atMs += stepMs) this.ticks.push(atMs);
  }

  /** Returns the horizontal position of a time, in percent. It is outside 0 to 100 for a time that is off the axis. */
  x(at: string | number): number {
    return Math.round(1_000 * (new Date(at).getTime() - this.#fromMs) / (this.#toMs - this.#fromMs)) / 10;
  }
}

/**
 * Renders curves one above another, on a shared time axis.
 *
 * @param pastMaxMs How far back the axis may reach
 */
export function curveChart(curves: readonly Curve[], nowMs: number, pastMaxMs = Infinity): Markup {
  const axis = new TimeAxis(curves, nowMs, pastMaxMs);
  const nowX = curves.some(({ endedAt }) => endedAt === undefined) ? axis.x(nowMs) : Infinity;
  const labels = axis.ticks.map((atMs, index) => {
    const x = axis.x(atMs);
    const style = (index % 2 === 1 || Math.abs(x - nowX) < 12) && "minor";
    const text = atMs % DAY_MS === 0 ? dayText(atMs) : timeText(atMs, atMs);
    return Math.abs(x - nowX) > 5 && h`<text class="${style}" x="${x}%" y="14">${text}</text>`;
  });
  return h`${
    curves.map((curve) =>
      h`<figure data-key="${curve.subject}">${caption(curve, nowMs)}${plot(curve, axis, nowMs)}</figure>`
    )
  }
    <svg class="axis" height="20" aria-hidden="true">
      ${labels}${nowX <= 100 && h`<text class="now" x="${nowX}%" y="14">now</text>`}
    </svg>
    <p class="legend">The curve is the share that succeeded. Bars below it are failures. Times are UTC.</p>`;
}

function caption(
  { endedAt, estimatedEnd, deadline, failed, path: ownPath, state, subject, succeeded, targets, waitingFor }: Curve,
  nowMs: number,
): Markup {
  const { name, word, ...parsed } = parseSubject(subject);
  const path = ownPath ?? parsed.path;
  const isLate = Date.parse(estimatedEnd ?? "") > Date.parse(deadline ?? "");
  return h`<figcaption>
    <span><span class="faint">${word}</span> <b>${link(path, name)}</b> <span class="pill">${state}</span></span>
    <span class="figures">
      <span><b>${Math.floor(100 * succeeded / (targets || 1))}%</b> ${formatNumber(succeeded)} of ${
    formatNumber(targets)
  }</span>
      ${failed > 0 && h`<a class="bad" href="${path}#devices">${formatNumber(failed)} failed</a>`}
      ${estimatedEnd && h`<span>ends ${timeText(estimatedEnd, nowMs)} at this pace</span>`}
      ${waitingFor && h`<span>waits for ${shortWaitingText(waitingFor)}</span>`}
      ${isLate && h`<b class="bad">after its deadline</b>`}
      ${endedAt && h`<span>ended ${timeText(endedAt, nowMs)}</span>`}
    </span>
  </figcaption>`;
}

function plot(curve: Curve, axis: TimeAxis, nowMs: number): Markup {
  const { canariesDoneAt, deadline, endedAt, estimatedEnd, failed, progress, startedAt, succeeded, targets } = curve;
  const y = (count: number) => (BASE - (BASE - TOP) * Math.min(1, count / (targets || 1))).toFixed(1);
  const endX = axis.x(endedAt ?? nowMs);
  let [line, lastX] = [`M${axis.x(startedAt)} ${BASE}`, axis.x(startedAt)];
  for (const point of [...progress, { at: endedAt ?? nowMs, succeeded }]) {
    const x = Math.min(endX, axis.x(point.at));
    // Draw a long gap between two points as a flat line, because progress stood still during it.
    line += `${x - lastX > 5 ? `H${(x - 1).toFixed(1)}` : ""}L${x} ${y(point.succeeded)}`;
    lastX = x;
  }
  // The times of successes may be missing: older operators recorded none, and a large run's times take a moment to
  // read.
  const hasTimes = succeeded === 0 || progress.some((point) => point.succeeded > 0);
  const events = Object.entries({
    "Started": startedAt,
    "canaries passed": canariesDoneAt,
    "first failure": progress.find((point) => point.failed > 0)?.at,
    "deadline": deadline,
  }).flatMap(([what, at]) => at ? `${what} ${timeText(at, nowMs)}` : []);
  const verticalLine = (style: string, x: number) =>
    h`<line class="${style}" x1="${x}%" x2="${x}%" y1="${TOP}" y2="${HEIGHT}"/>`;
  return h`<svg class="plot" height="${HEIGHT}" role="img" aria-label="${events.join(", ")}">
    ${axis.ticks.map((atMs) => verticalLine("grid", axis.x(atMs)))}
    <svg viewBox="0 0 100 ${HEIGHT}" preserveAspectRatio="none">
      <path class="grid" d="M0 ${TOP}H100M0 ${BASE}H100"/>
      ${hasTimes && h`<path class="area" d="${line}V${BASE}Z"/><path class="curve" d="${line}"/>`}
      ${
    estimatedEnd &&
    h`<path class="curve pace" d="M${endX} ${y(succeeded)}L${axis.x(estimatedEnd)} ${y(targets - failed)}"/>`
  }
    </svg>
    ${failureBars(curve, axis)}
    ${canariesDoneAt && marker(axis.x(canariesDoneAt), "canaries passed", TOP - 6)}
    ${
    deadline && !(endedAt && axis.x(deadline) > 100) &&
    marker(axis.x(deadline), `deadline ${timeText(deadline, nowMs)}`, BASE - 6)
  }
    ${!endedAt && [verticalLine("now", endX), h`<circle cx="${endX}%" cy="${y(succeeded)}" r="4"/>`]}
  </svg>`;
}

function failureBars({ progress }: Curve, axis: TimeAxis): MarkupContent {
  const bars = progress.map(({ at, failed }, index) => ({ at, count: failed - (progress[index - 1]?.failed ?? 0) }))
    .filter(({ count }) => count > 0);
  // Scale the bars to at least ten failures, so that a single failure does not get a bar of full height.
  const most = Math.max(10, ...bars.map(({ count }) => count));
  return bars.map(({ at, count }) =>
    h`<rect class="failure" x="${(axis.x(at) - 0.3).toFixed(1)}%" y="${BASE + 3}" width="0.6%" rx="1"
      height="${Math.ceil(4 + (FAILURES - 4) * count / most)}"><title>${count} more had failed by ${at}</title></rect>`
  );
}

function marker(x: number, text: string, y: number): MarkupContent {
  if (x > 100) return h`<text x="100%" y="${y}" text-anchor="end">${text} →</text>`;
  const [dx, anchor] = x > 60 ? [-5, "end"] : [5, "start"];
  return x >= 0 && h`<line class="marker" x1="${x}%" x2="${x}%" y1="2" y2="${BASE}"/>
    <text x="${x}%" dx="${dx}" y="${y}" text-anchor="${anchor}">${text}</text>`;
}
