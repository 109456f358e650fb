/**
 * The Prometheus text format, version 0.0.4.
 *
 * @module
 */
import { CALLOUT_COUNTERS, CALLOUT_GAUGES, FLEET_GAUGES, HISTOGRAMS, OPERATOR_GAUGES } from "./catalog.ts";

const PREFIX = "harmony_fleet_";
const GAUGES = { ...FLEET_GAUGES, ...OPERATOR_GAUGES, ...CALLOUT_GAUGES };
const METRICS = { ...GAUGES, ...CALLOUT_COUNTERS, ...HISTOGRAMS };

type Name = keyof typeof METRICS;
type Texts<Labels> = { readonly [Index in keyof Labels]: string };
/** The value of a sample. If it is undefined, the sample is left out. */
type Value = number | boolean | undefined;
/** One data point of a metric: its label values, in the order that `catalog.ts` declares, and its measured value. */
export type Sample<Labels extends readonly string[]> = readonly [labels: Texts<Labels>, value: Value];
type Samples<Labels extends readonly string[]> = Labels extends readonly [] ? Value : readonly Sample<Labels>[];
type SamplesOf<N extends Name> = Samples<(typeof METRICS)[N]["labels"]>;

export function gauge<N extends keyof typeof GAUGES>(name: N, samples: SamplesOf<N>): string {
  return renderFamily(name, "gauge", samples);
}

export function counter<N extends keyof typeof CALLOUT_COUNTERS>(name: N, samples: SamplesOf<N>): string {
  return renderFamily(name, "counter", samples);
}

function renderFamily(name: Name, type: string, samples: readonly Sample<readonly string[]>[] | Value): string {
  const all = typeof samples === "object" ? samples : [[[], samples] as const];
  return renderHeader(name, type) + all.map((sample) => renderSample(name, METRICS[name].labels, sample)).join("");
}

/** A histogram of durations, with one label. */
export class Histogram {
  readonly #name: keyof typeof HISTOGRAMS;
  readonly #boundsS: readonly number[];
  readonly #series = new Map<
    string,
    { readonly buckets: { readonly boundS: number; count: number }[]; sumS: number }
  >();

  constructor(name: keyof typeof HISTOGRAMS, boundsS: readonly number[]) {
    this.#name = name;
    this.#boundsS = [...boundsS, Infinity];
  }

  /**
   * Starts a series at 0 for each label value. If a series only appeared with its first observation, Prometheus's
   * `rate()` would miss that observation.
   */
  declare(...values: string[]): this {
    for (const value of values) {
      this.#series.set(value, { buckets: this.#boundsS.map((boundS) => ({ boundS, count: 0 })), sumS: 0 });
    }
    return this;
  }

  /** Ignores undeclared label values, and negative durations, which come from a clock that was set back. */
  observe(value: string, durationMs: number): void {
    const series = this.#series.get(value);
    const seconds = durationMs / 1_000;
    if (series === undefined || !(seconds >= 0)) return;
    series.sumS += seconds;
    for (const bucket of series.buckets) if (seconds <= bucket.boundS) bucket.count++;
  }

  render(): string {
    const name = this.#name;
    const { labels } = HISTOGRAMS[name];
    let text = renderHeader(name, "histogram");
    for (const [value, { buckets, sumS }] of this.#series) {
      for (const { boundS, count } of buckets) {
        text += renderSample(`${name}_bucket`, [...labels, "le"], [[value, formatFloat(boundS)], count]);
      }
      text += renderSample(`${name}_sum`, labels, [[value], sumS]);
      text += renderSample(`${name}_count`, labels, [[value], buckets.at(-1)?.count]);
    }
    return text;
  }
}

function renderHeader(name: Name, type: string): string {
  return `# HELP ${PREFIX}${name} ${METRICS[name].help}\n# TYPE ${PREFIX}${name} ${type}\n`;
}

function renderSample(name: string, labels: readonly string[], [texts, value]: Sample<readonly string[]>): string {
  if (value === undefined) return "";
  const pairs = texts.map((text, index) => `${labels[index]}="${escapeLabelValue(text)}"`).join();
  return `${PREFIX}${name}${pairs && `{${pairs}}`} ${formatFloat(Number(value))}\n`;
}

function escapeLabelValue(text: string): string {
  return text.replace(/["\\\n]/g, (character) => character === "\n" ? "\\n" : `\\${character}`);
}

function formatFloat(value: number): string {
  return value === Infinity ? "+Inf" : String(value);
}
