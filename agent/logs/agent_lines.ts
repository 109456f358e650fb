/**
 * The agent's own recent log lines. They are kept in memory, because the agent has no permission to read systemd's
 * journal.
 *
 * @module
 */
import { LOG_ANSWER_MAX_BYTES, LOG_LINES_MAX, type LogLine } from "../../contracts/containers/logs.ts";
import type { Clock } from "../../lib/deadline.ts";
import { createLogger, type Logger, type LogLevel } from "../../lib/log.ts";
import { NewestLines } from "./newest_lines.ts";

export class AgentLines {
  readonly #kept = new NewestLines(LOG_LINES_MAX, LOG_ANSWER_MAX_BYTES);
  readonly #clock: Clock;
  #lastUs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get lines(): LogLine[] {
    return this.#kept.lines;
  }

  /** Returns a logger that forwards to `log`, and also stores lines of `level` or higher in memory. */
  wrapLogger(log: Logger, level: LogLevel): Logger {
    const sink = (line: string) => {
      // Give each line its own timestamp, because a client that follows the log identifies lines by their time. The
      // clock has only milliseconds, so lines of the same millisecond are numbered in the microsecond digits.
      const nowUs = 1_000 * this.#clock.nowMs();
      const atUs = nowUs <= this.#lastUs && this.#lastUs < nowUs + 1_000 ? this.#lastUs + 1 : nowUs;
      this.#lastUs = atUs;
      this.#kept.add({ atUs, text: line.replace(/^\S+ /, "") });
    };
    return combineLoggers(log, createLogger({ sink, level, format: "human" }));
  }
}

function combineLoggers(first: Logger, second: Logger): Logger {
  const at = (level: LogLevel): Logger[LogLevel] => (...line) => {
    first[level](...line);
    second[level](...line);
  };
  return {
    debug: at("debug"),
    info: at("info"),
    warn: at("warn"),
    error: at("error"),
    child: (fields) => combineLoggers(first.child(fields), second.child(fields)),
    state(...state) {
      first.state(...state);
      second.state(...state);
    },
  };
}
