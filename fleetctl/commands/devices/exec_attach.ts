/**
 * Joins this machine's standard streams to a command on a device.
 *
 * @module
 */
import { errorText, FleetError } from "../../../contracts/core/errors.ts";
import { commandExit, decodeBody, type ExecRequest } from "../../../contracts/support/documents.ts";
import { FRAME_BODY_MAX_BYTES } from "../../../contracts/support/frames.ts";
import { onAbort, pause, untilAborted } from "../../../lib/async.ts";
import { sendAll } from "../../../lib/bus/stream/relay.ts";
import { type Stream, StreamEnded } from "../../../lib/bus/stream/stream.ts";
import { type ByteReader, writeAll } from "../../../lib/byte_io.ts";
import type { Clock } from "../../../lib/deadline.ts";
import { printable } from "../../../lib/printable.ts";
import { enterRawMode, type RawStdio } from "../../render/raw_stdio.ts";
import type { Terminal } from "../../render/terminal.ts";

/** How long the device may be silent before a terminal says so, in ms. */
const SILENCE_NOTE_MS = 10_000;
/** How often a terminal checks whether a silent device is back, in ms. */
const SILENCE_POLL_MS = 250;
/**
 * How long the end of the input is held back, in ms. Ctrl-C also kills the `gunzip` of `gunzip | fleetctl exec`, and
 * fleetctl may see its input end before it sees its own signal.
 */
const INPUT_END_DELAY_MS = 200;
const CTRL_C = 3;

/** This machine's end of a command. */
interface LocalEnd {
  /** Where the command runs, such as `web/nginx on device-1`. */
  readonly place: string;
  readonly stdio: RawStdio;
  readonly terminal: Terminal;
  /** Aborts when fleetctl is interrupted. */
  readonly signal: AbortSignal;
  readonly clock: Clock;
}

/**
 * Passes input and output on until the command exits, and returns its exit code.
 *
 * @throws {StreamEnded} if the device does not start the command
 * @throws {FleetError} if the command is cut off
 */
export async function attach(
  stream: Stream,
  request: Pick<ExecRequest, "stdin" | "terminal">,
  local: LocalEnd,
): Promise<number> {
  const { place, signal, stdio, terminal } = local;
  const isRaw = request.stdin && request.terminal !== undefined;
  const cutOff = (why: string) => `The command in ${place} was cut off: ${why}`;
  const failure = new AbortController();
  const fail = (why: string, code = "E_SUPPORT") => failure.abort(new FleetError(cutOff(why), { code }));
  using _rawMode = isRaw ? enterRawMode(stdio) : null;
  using _resizing = request.terminal && stdio.onResize(() => stream.post("resize", stdio.size()));
  using _interrupt = onAbort(signal, () => {
    stream[Symbol.dispose]();
    void say(terminal, cutOff("fleetctl was interrupted"), isRaw);
  });
  if (terminal.errIsTerminal) void reportSilences(stream, local, isRaw);
  if (request.stdin) {
    const onQuit = () => fail("you pressed Ctrl-C while the device was silent", "E_DEVICE_OFFLINE");
    const sending = isRaw ? sendKeys(stream, local, onQuit) : sendAll(inputOf(stream, local), stream);
    sending.catch((error) => stream.ended.aborted || fail(`standard input: ${errorText(error)}`));
  }
  try {
    const receiving = receiveOutput(stream, stdio, fail);
    await untilAborted(receiving, failure.signal);
    return await receiving;
  } catch (error) {
    if (!(error instanceof StreamEnded)) throw error;
    if (error.underWay) throw new FleetError(cutOff(error.message), { code: "E_SUPPORT_OFF" });
    const isCut = error.reason === "Interrupted" || error.reason === "Closed";
    throw isCut ? new FleetError(cutOff(error.message), { code: "E_DEVICE_OFFLINE" }) : error;
  }
}

/** Writes the command's output, and returns its exit code. */
async function receiveOutput(stream: Stream, stdio: RawStdio, fail: (why: string) => void): Promise<number> {
  const onWriteError = (error: unknown) => {
    // A reader such as `head` has closed the pipe, which ends the program without a message.
    if (!(error instanceof Deno.errors.BrokenPipe)) fail(`this machine cannot write the output: ${errorText(error)}`);
    throw error;
  };
  while (true) {
    const { body, kind } = await stream.read();
    if (kind === "exit") return decodeBody(commandExit, body).code;
    const output = kind === "stderr" ? stdio.stderr : stdio.stdout;
    await untilAborted(writeAll(output, body).catch(onWriteError), stream.ended);
  }
}

/** Standard input, whose end comes {@link INPUT_END_DELAY_MS} late. */
function inputOf(stream: Stream, { clock, stdio }: LocalEnd): ByteReader {
  return {
    async read(buffer) {
      const count = await stdio.stdin.read(buffer);
      if (count === null) await clock.sleep(INPUT_END_DELAY_MS, stream.ended);
      return count;
    },
  };
}

/** Sends what the user types. It keeps reading while the stream takes nothing, so that it sees a Ctrl-C. */
async function sendKeys(stream: Stream, { stdio }: LocalEnd, onQuit: () => void): Promise<void> {
  const buffer = new Uint8Array(FRAME_BODY_MAX_BYTES);
  let sending = Promise.resolve();
  while (!stream.ended.aborted) {
    const count = await stdio.stdin.read(buffer);
    // A terminal in raw mode has no key for the end of its input, so its window was closed.
    if (count === null) throw new Error("the terminal was closed");
    const keys = buffer.slice(0, count);
    if (keys.includes(CTRL_C) && stream.silenceMs >= SILENCE_NOTE_MS) return onQuit();
    // A write fails only once the stream has ended, which the reader of the output reports.
    sending = sending.then(() => stream.write("data", keys)).catch(() => {});
  }
}

async function reportSilences(stream: Stream, { clock, terminal }: LocalEnd, isRaw: boolean): Promise<void> {
  const silent = `the device has been silent for ${SILENCE_NOTE_MS / 1_000} s; Ctrl-C ends the session`;
  let wasSilent = false;
  while (!stream.ended.aborted) {
    const leftMs = SILENCE_NOTE_MS - stream.silenceMs;
    const isSilent = leftMs <= 0;
    if (isSilent && !wasSilent) await say(terminal, isRaw ? `${silent}, and other keys arrive later` : silent, isRaw);
    if (wasSilent && !isSilent) await say(terminal, "the device answers again", isRaw);
    wasSilent = isSilent;
    await pause(clock, isSilent ? SILENCE_POLL_MS : leftMs, stream.ended);
  }
}

/** Prints a note. In raw mode, the cursor may be anywhere. A terminal whose window was closed takes no note. */
async function say(terminal: Terminal, text: string, isRaw: boolean): Promise<void> {
  const line = `fleetctl: ${printable(text)}`;
  await terminal.err(isRaw ? `\r\n${line}\r\n` : `${line}\n`).catch(() => {});
}
