/**
 * `./dev demo`: see {@link HELP_TEXT}.
 *
 * @module
 */
import { errorText, FleetError, isFleetError } from "../contracts/core/errors.ts";
import { missingApiServer } from "../testing/servers/kubernetes/api_server.ts";
import { findNatsServer } from "../testing/servers/nats/find_nats_server.ts";
import { DEMO_COMMAND, type DemoInvocation, HELP_TEXT, parseDemoArgs } from "./command_line.ts";
import { runDemo } from "./run_demo.ts";
import { Stopped, throwIfStopping } from "./stopping.ts";
import { openScreen } from "./show/open_screen.ts";
import { makeDemoDirectory } from "./fleet/demo_directory.ts";
import { killOwnProcesses } from "./fleet/own_processes.ts";

const EXIT = { ok: 0, wrong: 1, usage: 64, outputClosed: 141 } as const;
/** Signals that end the demo, with the exit code of each. */
const SIGNALS = { SIGINT: 130, SIGTERM: 143, SIGHUP: 129 } as const;

/** Ends the demo on a signal; a second one no longer waits for anybody. */
function stopOnSignals(stopping: AbortController, directory: string): void {
  for (const name of Object.keys(SIGNALS) as (keyof typeof SIGNALS)[]) {
    Deno.addSignalListener(name, () => {
      if (stopping.signal.aborted) killOwnProcesses(directory).catch(() => {});
      stopping.abort(new Stopped(`Stopped by ${name}`, SIGNALS[name]));
    });
  }
}

/** An error that nobody caught must not end this process before it has stopped the others. */
function stopOnDefects(stopping: AbortController): void {
  const onDefect = (event: Event, error: unknown) => {
    event.preventDefault();
    stopping.abort(error);
  };
  globalThis.addEventListener("error", (event) => onDefect(event, event.error));
  globalThis.addEventListener("unhandledrejection", (event) => onDefect(event, event.reason));
}

async function run(
  { auth, keep, kubernetes = false, plain, skipStory = false }: Extract<DemoInvocation, { kind: "run" }>,
): Promise<number> {
  const missing = kubernetes ? missingApiServer() : null;
  if (missing !== null) throw new FleetError(`Cannot use --kubernetes: ${missing}`, { code: "E_USAGE" });
  await findNatsServer();
  const stopping = new AbortController();
  const directory = await makeDemoDirectory();
  stopOnSignals(stopping, directory);
  stopOnDefects(stopping);
  const screen = openScreen(plain, () => stopping.abort(new Stopped("Output closed", EXIT.outputClosed)));
  let keepsLogs = true;
  try {
    const passed = await runDemo({ directory, screen, keep, skipStory, auth, kubernetes, signal: stopping.signal });
    keepsLogs = !passed;
    return passed ? EXIT.ok : EXIT.wrong;
  } catch (error) {
    await throwIfStopping(stopping.signal).catch(() => {});
    const { aborted, reason } = stopping.signal;
    if (!(reason instanceof Stopped)) return await reportDefect(aborted ? reason : error, directory);
    keepsLogs = false;
    screen.lines(`\n${reason.message}; everything is cleaned up.\n`);
    return reason.exitCode;
  } finally {
    await killOwnProcesses(directory);
    screen.close();
    if (keepsLogs) complain(`the logs are kept in ${directory}: *.log, d*/updater.log, nats/server.log`);
    else await Deno.remove(directory, { recursive: true });
  }
}

/** One line for a person; where it happened goes to the logs. */
async function reportDefect(error: unknown, directory: string): Promise<number> {
  complain(errorText(error));
  const stack = error instanceof Error ? error.stack ?? "" : "";
  await Deno.writeTextFile(`${directory}/demo.log`, `${errorText(error)}\n${stack}\n`);
  return EXIT.wrong;
}

function complain(text: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(`demo: ${text}\n`));
}

async function main(args: readonly string[]): Promise<number> {
  const invocation = parseDemoArgs(args);
  switch (invocation.kind) {
    case "help":
      Deno.stdout.writeSync(new TextEncoder().encode(HELP_TEXT));
      return EXIT.ok;
    case "usage":
      complain(`${invocation.problem}; see ${DEMO_COMMAND} --help`);
      return EXIT.usage;
    case "run":
      try {
        return await run(invocation);
      } catch (error) {
        if (!isFleetError(error)) throw error;
        complain(errorText(error));
        return error.code === "E_USAGE" ? EXIT.usage : EXIT.wrong;
      }
  }
}

if (import.meta.main) Deno.exit(await main(Deno.args));
