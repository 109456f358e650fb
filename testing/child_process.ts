/**
 * A program that runs beside a test, as a real process.
 *
 * @module
 */
import { waitUntil } from "./wait_until.ts";

/** What to run. */
export interface ChildOptions {
  readonly command: readonly string[];
  /** Where standard output and error are appended. Default: the {@link Child} collects them */
  readonly logFile?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
}

/** The output file is opened by a shell that becomes the program, so that no pipe ties its life to ours. */
const REDIRECT = 'log=$1; shift; exec "$@" >>"$log" 2>&1';

/** A running program. Disposing of it stops it. */
export class Child implements AsyncDisposable {
  /** What it has printed so far, unless that goes to a log file. */
  stdout = "";
  stderr = "";
  /** Both, in the order of arrival. */
  output = "";
  /** Resolves with how it ended; never rejects. */
  readonly ended: Promise<Deno.CommandStatus>;
  readonly #options: ChildOptions;
  readonly #child: Deno.ChildProcess;
  #status: Deno.CommandStatus | undefined;

  constructor(options: ChildOptions) {
    const { command, logFile, ...surroundings } = this.#options = options;
    const isPiped = logFile === undefined;
    const [program = "", ...args] = isPiped ? command : ["/bin/sh", "-c", REDIRECT, "sh", logFile, ...command];
    const stdout = isPiped ? "piped" : "null";
    this.#child = new Deno.Command(program, { ...surroundings, args, stdin: "null", stdout, stderr: stdout }).spawn();
    const reading = isPiped ? [this.#read("stdout"), this.#read("stderr")] : [];
    this.ended = Promise.all([this.#child.status, ...reading]).then(([status]) => this.#status = status);
  }

  get pid(): number {
    return this.#child.pid;
  }

  /** Its exit code, or undefined while it runs. */
  get code(): number | undefined {
    return this.#status?.code;
  }

  get hasEnded(): boolean {
    return this.#status !== undefined;
  }

  /** What it has printed so far, wherever that goes. */
  async log(): Promise<string> {
    const { logFile } = this.#options;
    return logFile === undefined ? this.output : await Deno.readTextFile(logFile).catch(() => "");
  }

  /** @throws {Error} with its output if it has ended */
  async requireRunning(): Promise<void> {
    if (this.hasEnded) throw new Error(`${this.#options.command[0]} has exited with ${this.code}: ${await this.log()}`);
  }

  /** Waits until it has printed a match. @throws {Error} with its output if it ends first, or if `timeoutMs` passes */
  printed(pattern: RegExp, timeoutMs = 60_000): Promise<RegExpExecArray> {
    const what = `${pattern} from ${this.#options.command[0]}`;
    return waitUntil(what, async () => {
      const hadEnded = this.hasEnded;
      const found = pattern.exec(await this.log());
      if (found === null && hadEnded) throw new Error(`Cannot wait for ${what}: it has exited with ${this.code}`);
      return found;
    }, timeoutMs).catch(async (cause: Error) => {
      throw new Error(`${cause.message}. Its output:\n${await this.log()}`, { cause });
    });
  }

  /** Sends a signal; nothing happens when it has ended. */
  kill(signal: Deno.Signal): void {
    try {
      if (!this.hasEnded) this.#child.kill(signal);
    } catch (error) {
      // It ended between the look and the signal.
      if (!(error instanceof TypeError) && !(error instanceof Deno.errors.NotFound)) throw error;
    }
  }

  /**
   * Waits for its end.
   *
   * @param signal Sent first; it is an error if the program has already ended
   * @returns the exit code
   */
  async end(signal?: Deno.Signal): Promise<number> {
    if (signal !== undefined) this.#child.kill(signal);
    return (await this.ended).code;
  }

  /** SIGTERM, then waits for its end; SIGKILL when that takes too long. @returns the exit code */
  async stop(timeoutMs = 15_000): Promise<number> {
    this.kill("SIGTERM");
    await waitUntil("a process to end after SIGTERM", () => this.hasEnded, timeoutMs).catch(() => this.kill("SIGKILL"));
    return await this.end();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  async #read(name: "stdout" | "stderr"): Promise<void> {
    for await (const text of this.#child[name].pipeThrough(new TextDecoderStream())) {
      this[name] += text;
      this.output += text;
    }
  }
}

/** Starts a program. */
export function startChild(options: ChildOptions): Child {
  return new Child(options);
}
