/**
 * Decides when a deployment's status shows a pull's progress. Each report costs about a kilobyte on the link that the
 * pull needs, so reports become rarer as the pull goes on.
 *
 * @module
 */
import type { Clock } from "../../../lib/deadline.ts";
import type { PullProgress } from "../../podman/port.ts";

/**
 * The delay from a pull's first bytes to its first report, in ms. A pull that finishes sooner sends no report. The
 * delay doubles after each report.
 */
export const PULL_REPORT_MIN_MS = 5_000;
/** The longest time between two reports of a pull's progress, in ms. */
export const PULL_REPORT_MAX_MS = 5 * 60_000;

interface Report {
  latest: PullProgress;
  shown?: PullProgress;
  /** How long to wait after the next progress report before sending another, in ms. */
  pauseMs: number;
  dueMs: number;
}

export class PullReports {
  readonly #clock: Clock;
  readonly #onReport: () => void;
  /** The progress of each pull, keyed by image reference. */
  readonly #reports = new Map<string, Report>();
  #news = new Set<string>();

  constructor(clock: Clock, onReport: () => void) {
    this.#clock = clock;
    this.#onReport = onReport;
  }

  /** The download progress to show for an image. It stays available while a failed pull waits for its retry. */
  progressOf(image: string): PullProgress | undefined {
    return this.#reports.get(image)?.shown;
  }

  recordProgress(image: string, latest: PullProgress): void {
    const nowMs = this.#clock.monotonicMs();
    const report = this.#reports.get(image) ??
      { latest, pauseMs: 2 * PULL_REPORT_MIN_MS, dueMs: nowMs + PULL_REPORT_MIN_MS };
    this.#reports.set(image, report);
    report.latest = latest;
    // The download is complete, so it is reported at once. Otherwise an older figure would show while Podman unpacks
    // the image.
    const isLast = report.shown !== undefined && latest.receivedBytes === latest.totalBytes;
    if (nowMs < report.dueMs && !isLast) return;
    report.shown = latest;
    report.dueMs = nowMs + report.pauseMs;
    report.pauseMs = Math.min(PULL_REPORT_MAX_MS, 2 * report.pauseMs);
    this.#news.add(image);
    this.#onReport();
  }

  /** The images whose reported progress has changed since the last call. */
  takeNews(): ReadonlySet<string> {
    const news = this.#news;
    this.#news = new Set();
    return news;
  }

  /**
   * Records a failed image pull. Shows the latest byte count, which costs no extra report because the agent reports the
   * failure anyway. Also resets the throttling of reports, so that the retry's progress shows at once.
   */
  recordFailure(image: string): void {
    const report = this.#reports.get(image);
    if (report === undefined) return;
    report.shown = report.latest;
    report.dueMs = 0;
    report.pauseMs = PULL_REPORT_MIN_MS;
  }

  /** Forgets the pull progress of each image for which `matches` returns false. */
  keepOnly(matches: (image: string) => boolean): void {
    for (const image of this.#reports.keys()) if (!matches(image)) this.#reports.delete(image);
  }
}
