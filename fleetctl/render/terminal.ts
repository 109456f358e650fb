/**
 * Colours, by meaning. Whether there are any is decided once, where the output is known.
 *
 * @module
 */
import { FleetError } from "../../contracts/errors.ts";
import { PROGRESS_AFTER_MS } from "../../contracts/limits.ts";
import { duration } from "../../fleet/display/format.ts";

/** What a text is, for the eye. */
export type Tone = "good" | "busy" | "bad" | "faint" | "strong";

/** Puts a tone on a text; the identity when there are no colours. */
export type Paint = (text: string, tone: Tone | undefined) => string;

const CODES: Readonly<Record<Tone, number>> = { good: 32, busy: 33, bad: 31, faint: 2, strong: 1 };

/** No colours: pipes, files, `NO_COLOR`. */
export const plainPaint: Paint = (text) => text;

/** ANSI colours from the terminal's own palette, so that they fit its background. */
export const ansiPaint: Paint = (text, tone) =>
  tone === undefined || text === "" ? text : `\u001b[${CODES[tone]}m${text}\u001b[0m`;

/** The two outputs of a command. Writes end in order; a closed output is `E_OUTPUT_CLOSED`. */
export interface Terminal {
  /** Results. */
  out(text: string): Promise<void>;
  /** Errors, warnings and progress. */
  err(text: string): Promise<void>;
  /** Columns of the terminal that shows the results; null for a pipe or a file, where nothing is cut. */
  readonly width: number | null;
  /** Colours of the results. */
  readonly paint: Paint;
  /** Whether a person watches the errors as they come. */
  readonly errIsTerminal: boolean;
  /** Whether there is a person to ask. */
  readonly canAsk: boolean;
  /** Asks a person; null when there is nobody to ask. Only a plain yes is one. */
  confirm(question: string): Promise<boolean | null>;
}

interface Sink {
  write(bytes: Uint8Array): Promise<number>;
  isTerminal(): boolean;
}

/** The standard outputs of this process. `NO_COLOR` turns colours off, whatever its value (no-color.org). */
export function processTerminal(environment: (name: string) => string | undefined): Terminal {
  const isTerminal = Deno.stdout.isTerminal();
  const colorless = (environment("NO_COLOR") ?? "") !== "" || environment("TERM") === "dumb";
  return {
    out: (text) => writeAll(Deno.stdout, text),
    err: (text) => writeAll(Deno.stderr, text),
    width: isTerminal ? consoleWidth() : null,
    paint: isTerminal && !colorless ? ansiPaint : plainPaint,
    errIsTerminal: Deno.stderr.isTerminal(),
    canAsk: canAsk(),
    confirm,
  };
}

/** Bytes of an answer that are read: a word. */
const ANSWER_MAX_BYTES = 64;

function canAsk(): boolean {
  return Deno.stdin.isTerminal() && Deno.stderr.isTerminal();
}

async function confirm(question: string): Promise<boolean | null> {
  if (!canAsk()) return null;
  await writeAll(Deno.stderr, `${question} [y/N] `);
  const buffer = new Uint8Array(ANSWER_MAX_BYTES);
  const length = await Deno.stdin.read(buffer) ?? 0;
  return /^y(?:es)?$/i.test(new TextDecoder().decode(buffer.subarray(0, length)).trim());
}

function consoleWidth(): number | null {
  try {
    const { columns } = Deno.consoleSize();
    return columns > 0 ? columns : null;
  } catch {
    // A terminal that does not tell its size.
    return null;
  }
}

async function writeAll(sink: Sink, text: string): Promise<void> {
  let rest = new TextEncoder().encode(text);
  try {
    while (rest.byteLength > 0) rest = rest.subarray(await sink.write(rest));
  } catch (error) {
    if (error instanceof Deno.errors.BrokenPipe) {
      throw new FleetError("Cannot write: nobody reads the output any more", {
        code: "E_OUTPUT_CLOSED",
        cause: error,
      });
    }
    throw error;
  }
}

/** When progress is shown. */
export interface ProgressPace {
  /** Before the first line, in ms. */
  readonly afterMs: number;
  /** Between two lines on a terminal, in ms. */
  readonly everyMs: number;
  /** Between two lines elsewhere, in ms: a log wants few. */
  readonly everyInLogMs: number;
}

const PACE: ProgressPace = { afterMs: PROGRESS_AFTER_MS, everyMs: 1_000, everyInLogMs: 10_000 };
const CLEAR_LINE = "\r\u001b[K";

/** Says how far the work has come: `120 of 400 documents`. */
export type Report = (detail: string) => void;

/**
 * Runs work and shows on the error output that it goes on, if it takes long.
 *
 * @param terminal Where to show it
 * @param what What is done: `reading devices`
 * @param work The work; it may report how far it has come
 * @param pace When to show it. Default after 2 s
 */
export async function withProgress<T>(
  terminal: Pick<Terminal, "err" | "errIsTerminal">,
  what: string,
  work: (report: Report) => Promise<T>,
  pace: ProgressPace = PACE,
): Promise<T> {
  const startMs = performance.now();
  const { errIsTerminal: live } = terminal;
  let detail = "";
  let shown: Promise<void> | undefined;
  const show = () => {
    const text = `fleetctl: ${what}${detail === "" ? "" : `, ${detail}`} (${duration(performance.now() - startMs)})`;
    // Progress that nobody can read must not end the work.
    shown = terminal.err(live ? `${CLEAR_LINE}${text}` : `${text}\n`).catch(() => {});
  };
  let timer = setTimeout(function tick() {
    show();
    timer = setTimeout(tick, live ? pace.everyMs : pace.everyInLogMs);
  }, pace.afterMs);
  try {
    return await work((text) => detail = text);
  } finally {
    clearTimeout(timer);
    if (shown !== undefined) {
      await shown;
      if (live) await terminal.err(CLEAR_LINE).catch(() => {});
    }
  }
}
