/**
 * Handles the terminal for `fleetctl`: it prints coloured text, notes and progress, and asks questions.
 *
 * @module
 */
import { FleetError } from "../../contracts/core/errors.ts";
import type { Tone } from "../../fleet/display/blocks.ts";
import { duration } from "../../fleet/display/format.ts";
import { printable } from "../../lib/printable.ts";
import { inputError } from "../../lib/program.ts";
import { wrapLines } from "./wrap.ts";

/** How long `fleetctl` works before it shows progress, in ms. */
const PROGRESS_AFTER_MS = 2_000;

export type Paint = (text: string, tone: Tone | undefined) => string;

const CODES: Readonly<Record<Tone, number>> = { good: 32, busy: 33, bad: 31, faint: 2, strong: 1 };

export const plainPaint: Paint = (text) => text;

/** Colours text with ANSI codes. It uses the terminal's own palette, which suits the terminal's background. */
export const ansiPaint: Paint = (text, tone) =>
  tone === undefined || text === "" ? text : `\u001b[${CODES[tone]}m${text}\u001b[0m`;

/** The standard streams, as commands use them. Writing to a closed output throws `E_OUTPUT_CLOSED`. */
export interface Terminal {
  /** Writes results to standard output. */
  out(text: string): Promise<void>;
  /** Writes errors, warnings and progress to standard error. */
  err(text: string): Promise<void>;
  /** The screen's width in characters. Null for a pipe or a file, where nothing is wrapped or left out. */
  readonly width: number | null;
  readonly paint: Paint;
  readonly errIsTerminal: boolean;
  readonly canAsk: boolean;
  /** Asks a yes-or-no question. Null if there is no terminal to ask on. Anything but a clear yes is a no. */
  confirm(question: string): Promise<boolean | null>;
  /** Reads one line without showing it. Absent if standard input is no terminal. */
  readonly askHidden?: ((question: string) => Promise<Uint8Array>) | undefined;
}

interface Sink {
  write(bytes: Uint8Array): Promise<number>;
  isTerminal(): boolean;
}

/** Returns the terminal of this process. Any non-empty `NO_COLOR` turns colours off (no-color.org). */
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
    askHidden: Deno.stdin.isTerminal() ? askHidden : undefined,
  };
}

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

async function askHidden(question: string): Promise<Uint8Array> {
  // Raw mode hides what the user types. It also turns off the editing keys and Ctrl-C, so the loop below handles those.
  Deno.stdin.setRaw(true);
  try {
    await writeAll(Deno.stderr, `${question} `);
    const [decoder, buffer] = [new TextDecoder(), new Uint8Array(4_096)];
    let typed: string[] = [];
    for (;;) {
      const length = await Deno.stdin.read(buffer);
      const keys = length === null ? "\n" : decoder.decode(buffer.subarray(0, length), { stream: true });
      if (/[\r\n][^\r\n]/.test(keys)) throw inputError("Cannot take several lines at a prompt: pass --from-file");
      for (const key of keys) {
        if (key === "\x03") throw new FleetError("Nothing was changed", { code: "E_NOT_CONFIRMED" });
        if ("\r\n\x04".includes(key)) return new TextEncoder().encode(typed.join(""));
        if (key === "\x15") typed = [];
        else if (key === "\x7f" || key === "\b") typed.pop();
        else typed.push(key);
      }
    }
  } finally {
    Deno.stdin.setRaw(false);
    await writeAll(Deno.stderr, "\n");
  }
}

function consoleWidth(): number | null {
  try {
    const { columns } = Deno.consoleSize();
    return columns > 0 ? columns : null;
  } catch {
    // Some terminals do not report a size.
    return null;
  }
}

async function writeAll(sink: Sink, text: string): Promise<void> {
  let rest = new TextEncoder().encode(text);
  try {
    while (rest.byteLength > 0) rest = rest.subarray(await sink.write(rest));
  } catch (error) {
    if (error instanceof Deno.errors.BrokenPipe) {
      throw new FleetError("Cannot write: the output is closed", {
        code: "E_OUTPUT_CLOSED",
        cause: error,
      });
    }
    throw error;
  }
}

/** Prints prose to standard output, wrapped between words on a terminal. Use `terminal.out` for data. */
export function say(terminal: Terminal, text: string): Promise<void> {
  return terminal.out(wrapLines(text, terminal.width));
}

/** Prints prose to standard error, wrapped between words on a terminal. */
export function sayAside(terminal: Terminal, text: string): Promise<void> {
  return terminal.err(wrapLines(text, terminal.errIsTerminal ? terminal.width : null));
}

/** Prints one message to standard error, escaping control characters. */
export function note(terminal: Terminal, text: string): Promise<void> {
  return sayAside(terminal, `fleetctl: ${printable(text)}\n`);
}

interface ProgressPace {
  readonly afterMs: number;
  readonly everyMs: number;
  /** The time between progress lines when standard error is not a terminal, in ms. It replaces `everyMs` then. */
  readonly everyInLogMs: number;
}

const PACE: ProgressPace = { afterMs: PROGRESS_AFTER_MS, everyMs: 1_000, everyInLogMs: 10_000 };
const CLEAR_LINE = "\r\u001b[K";

/** Reports progress, such as `120 of 400 documents`. */
export type ProgressReporter = (detail: string) => void;

/** Erases the terminal's progress line, calls `print`, and redraws the line. `print` must write whole lines. */
type Aside = (print: () => unknown) => Promise<void>;

/** If the work takes long, shows `what` (such as `reading devices`) and the elapsed time on standard error. */
export async function withProgress<T>(
  terminal: Pick<Terminal, "err" | "errIsTerminal">,
  what: string,
  work: (report: ProgressReporter, aside: Aside) => Promise<T>,
  pace: ProgressPace = PACE,
): Promise<T> {
  const startMs = performance.now();
  const { errIsTerminal: live } = terminal;
  let detail = "";
  let shown: Promise<void> | undefined;
  let isAside = false;
  // Ignore write errors, so that a closed standard error does not make the command fail.
  const write = (text: string) => terminal.err(text).catch(() => {});
  const show = () => {
    const text = `fleetctl: ${what}${detail === "" ? "" : `, ${detail}`} (${duration(performance.now() - startMs)})`;
    if (!isAside) shown = write(live ? `${CLEAR_LINE}${text}` : `${text}\n`);
    else shown ??= Promise.resolve();
  };
  const erase = async () => {
    await shown;
    if (live && shown !== undefined) await write(CLEAR_LINE);
  };
  const aside: Aside = async (print) => {
    isAside = live;
    try {
      await erase();
      await print();
    } finally {
      isAside = false;
    }
    if (live && shown !== undefined) show();
  };
  let timer = setTimeout(function tick() {
    show();
    timer = setTimeout(tick, live ? pace.everyMs : pace.everyInLogMs);
  }, pace.afterMs);
  try {
    return await work((text) => detail = text, aside);
  } finally {
    clearTimeout(timer);
    await erase();
  }
}
