/**
 * Structured logging: a constant message plus fields.
 *
 * Lines are JSON objects `{"time", "level", "message", …fields}`, or readable text on a terminal. Their size is
 * bounded. Fields named like secrets, and the logins and queries of URLs, are redacted.
 *
 * @module
 */
import { bounded } from "../contracts/core/formats.ts";
import { type Clock, systemClock } from "./deadline.ts";
import { humanLine, jsonLine, LOG_FIELD_MAX_CHARS, sanitizeFields } from "./log_format.ts";
import { withoutUrlSecrets } from "./printable.ts";
import { IS_DENO } from "./runtime.ts";

/**
 * How many keys {@link Logger.state} remembers by default, to suppress repeated lines. The least recently seen key is
 * evicted first.
 */
export const LOG_STATES_MAX = 256;

/** Levels, from least to most severe. */
export const LOG_LEVELS = ["debug", "info", "warn", "error"] as const;
/** One of {@link LOG_LEVELS}. */
export type LogLevel = (typeof LOG_LEVELS)[number];
/** The fields of a line. `undefined` omits a field; an error becomes its message and code. */
export type LogFields = Readonly<Record<string, unknown>>;

/** A structured logger. */
export interface Logger {
  /** Detail for troubleshooting. */
  debug(message: string, fields?: LogFields): void;
  /** A normal event worth recording. */
  info(message: string, fields?: LogFields): void;
  /** A problem that needs attention if it persists. */
  warn(message: string, fields?: LogFields): void;
  /** A problem that needs attention. */
  error(message: string, fields?: LogFields): void;
  /** A logger whose lines all carry the given fields. */
  child(fields: LogFields): Logger;
  /**
   * Logs a state only when it differs from the last one for the same key; the next change reports the number of repeats
   * as `suppressed`.
   *
   * @param key The subject: "nats", "updater"
   * @param message The state
   * @param fields Part of the state's identity, so no counters or times
   * @param level Default `info`
   */
  state(key: string, message: string, fields?: LogFields, level?: LogLevel): void;
}

/** Options of {@link createLogger}. */
export interface LoggerOptions {
  /** Receives each line without its line ending. Default standard error. */
  readonly sink?: (line: string) => void;
  /** Default `human` when standard error is a terminal, else `json`. */
  readonly format?: "json" | "human";
  /** Whether human lines are coloured. Default on a terminal, unless `NO_COLOR` is set. */
  readonly colour?: boolean;
  /** Lowest level that is logged. Default `info`. */
  readonly level?: LogLevel;
  /** Default {@link systemClock}. */
  readonly clock?: Clock;
  /** Fields of every line. */
  readonly fields?: LogFields;
  /** How many keys {@link Logger.state} remembers. Default {@link LOG_STATES_MAX}. */
  readonly statesMax?: number;
}

interface State {
  readonly identity: string;
  suppressed: number;
}

/** What a logger and its children share. */
interface Core {
  readonly sink: (line: string) => void;
  readonly render: (time: string, level: LogLevel, message: string, fields: Record<string, unknown>) => string;
  readonly lowest: number;
  readonly clock: Clock;
  /** The last logged state of each key, in the order of last use. */
  readonly states: Map<string, State>;
  readonly statesMax: number;
}

const ENCODER = new TextEncoder();

/** Writes synchronously, so that the last line before an exit is not lost. */
function standardErrorSink(line: string): void {
  const bytes = ENCODER.encode(`${line}\n`);
  try {
    if (!IS_DENO) return void globalThis.process.stderr.write(bytes);
    for (let written = 0; written < bytes.byteLength;) written += Deno.stderr.writeSync(bytes.subarray(written));
  } catch {
    // Standard error is closed.
  }
}

class CoreLogger implements Logger {
  readonly #core: Core;
  readonly #fields: LogFields;

  constructor(core: Core, fields: LogFields) {
    this.#core = core;
    this.#fields = fields;
  }

  debug(message: string, fields?: LogFields): void {
    this.#log("debug", message, fields);
  }

  info(message: string, fields?: LogFields): void {
    this.#log("info", message, fields);
  }

  warn(message: string, fields?: LogFields): void {
    this.#log("warn", message, fields);
  }

  error(message: string, fields?: LogFields): void {
    this.#log("error", message, fields);
  }

  child(fields: LogFields): Logger {
    return new CoreLogger(this.#core, { ...this.#fields, ...fields });
  }

  state(key: string, message: string, fields: LogFields = {}, level: LogLevel = "info"): void {
    const { states, statesMax } = this.#core;
    const owner = `${JSON.stringify(sanitizeFields(this.#fields))} ${key}`;
    const identity = `${level} ${message} ${JSON.stringify(sanitizeFields(fields))}`;
    const last = states.get(owner);
    // Deleting first moves the key to the end, so the first key is the least recently used.
    states.delete(owner);
    if (last?.identity === identity) {
      last.suppressed++;
      states.set(owner, last);
      return;
    }
    states.set(owner, { identity, suppressed: 0 });
    if (states.size > statesMax) { for (const oldest of states.keys()) if (states.delete(oldest)) break; }
    const suppressed = last === undefined || last.suppressed === 0 ? undefined : last.suppressed;
    this.#log(level, message, { ...fields, suppressed });
  }

  #log(level: LogLevel, message: string, fields: LogFields = {}): void {
    const { clock, lowest, render, sink } = this.#core;
    if (LOG_LEVELS.indexOf(level) < lowest) return;
    const time = new Date(clock.nowMs()).toISOString();
    const text = bounded(withoutUrlSecrets(message), LOG_FIELD_MAX_CHARS);
    sink(render(time, level, text, sanitizeFields({ ...this.#fields, ...fields })));
  }
}

/**
 * Creates a logger.
 *
 * @param options Sink, format, level, clock, fields
 */
export function createLogger(options: LoggerOptions = {}): Logger {
  const { sink = standardErrorSink, level = "info", clock = systemClock, fields = {} } = options;
  const terminal = options.sink === undefined &&
    (IS_DENO ? Deno.stderr.isTerminal() : globalThis.process.stderr.isTTY === true);
  const format = options.format ?? (terminal ? "human" : "json");
  const colour = options.colour ?? (terminal && !(IS_DENO ? Deno.noColor : globalThis.process.env.NO_COLOR));
  const core: Core = {
    sink,
    render: format === "json" ? jsonLine : (...line) => humanLine(...line, colour),
    lowest: LOG_LEVELS.indexOf(level),
    clock,
    states: new Map(),
    statesMax: options.statesMax ?? LOG_STATES_MAX,
  };
  return new CoreLogger(core, fields);
}

/** A logger that discards everything. */
export const silentLogger: Logger = createLogger({ sink: () => {}, format: "json" });
