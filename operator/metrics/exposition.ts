/**
 * The Prometheus text format, version 0.0.4.
 *
 * @module
 */

const PREFIX = "harmony_fleet_";

type Labels = Readonly<Record<string, string>>;
/** A sample without a value is left out. */
export type Sample = readonly [labels: Labels, value: number | boolean | undefined];

export function gauge(name: string, help: string, samples: readonly Sample[] | Sample[1]): string {
  const all = typeof samples === "object" ? samples : [[{}, samples] as const];
  return header(name, help, "gauge") + all.map((sample) => line(name, sample)).join("");
}

export function counter(name: string, help: string, samples: readonly Sample[]): string {
  return header(name, help, "counter") + samples.map((sample) => line(name, sample)).join("");
}

/** A histogram of durations, with one label. */
export class Histogram {
  readonly #name: string;
  readonly #help: string;
  readonly #label: string;
  readonly #boundsS: readonly number[];
  readonly #series = new Map<
    string,
    { readonly buckets: { readonly boundS: number; count: number }[]; sumS: number }
  >();

  constructor(name: string, help: string, label: string, boundsS: readonly number[]) {
    this.#name = name;
    this.#help = help;
    this.#label = label;
    this.#boundsS = [...boundsS, Infinity];
  }

  /** Exports these label values from now on: `rate()` misses the first observation of a series that did not start at 0. */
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
    let text = header(name, this.#help, "histogram");
    for (const [value, { buckets, sumS }] of this.#series) {
      const labels = { [this.#label]: value };
      for (const { boundS, count } of buckets) {
        text += line(`${name}_bucket`, [{ ...labels, le: float(boundS) }, count]);
      }
      text += line(`${name}_sum`, [labels, sumS]) + line(`${name}_count`, [labels, buckets.at(-1)?.count]);
    }
    return text;
  }
}

function header(name: string, help: string, type: string): string {
  return `# HELP ${PREFIX}${name} ${help}\n# TYPE ${PREFIX}${name} ${type}\n`;
}

function line(name: string, [labels, value]: Sample): string {
  if (value === undefined) return "";
  const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`).join();
  return `${PREFIX}${name}${pairs && `{${pairs}}`} ${float(Number(value))}\n`;
}

function escaped(text: string): string {
  return text.replace(/["\\\n]/g, (character) => character === "\n" ? "\\n" : `\\${character}`);
}

function float(value: number): string {
  return value === Infinity ? "+Inf" : String(value);
}
