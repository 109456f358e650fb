import { assertEquals, assertRejects } from "@std/assert";
import { Stream } from "../../../lib/bus/stream/stream.ts";
import type { ChannelListener } from "../../../lib/bus/port.ts";
import { MemoryStdio } from "../../../testing/agent/support_device.ts";
import { bytes } from "../../../testing/bytes.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { attach } from "./exec_attach.ts";

const TERMINAL = { columns: 80, rows: 24 };

/** A session whose device notes what it gets, over a link that can fall silent. */
function startSession(request: Parameters<typeof attach>[1]) {
  const clock = new FakeClock();
  const link = { isUp: true };
  const listeners: ChannelListener[] = [];
  const openEnd = (index: number) =>
    new Stream((listener) => {
      listeners[index] = listener;
      const send = (frame: Uint8Array) => link.isUp && queueMicrotask(() => listeners[1 - index]?.onMessage(frame));
      return { send, [Symbol.dispose]: () => {} };
    }, clock);
  const [client, device] = [openEnd(0), openEnd(1)];
  const received: string[] = [];
  const receive = async () => {
    while (true) {
      const { body, kind } = await device.read();
      received.push(kind === "data" ? new TextDecoder().decode(body) : kind);
    }
  };
  receive().catch(() => {});

  const stdio = new MemoryStdio();
  let onInput = (_text: string | null) => {};
  stdio.stdin.read = (buffer) =>
    new Promise((resolve) => {
      onInput = (text) => {
        buffer.set(bytes(text ?? ""));
        resolve(text?.length ?? null);
      };
    });
  const terminal = new MemoryTerminal();
  terminal.errIsTerminal = true;
  const interrupt = new AbortController();
  const exited = attach(client, request, { place: "web/db on d", stdio, terminal, signal: interrupt.signal, clock });
  exited.catch(() => {});
  const type = async (text: string | null) => {
    onInput(text);
    await clock.advance(0);
  };
  return { clock, device, exited, interrupt, link, received, terminal, type };
}

Deno.test("a terminal says when the device has been silent for ten seconds, and delivers the keys later", async () => {
  const { clock, link, received, terminal, type } = startSession({ stdin: true, terminal: TERMINAL });
  await clock.advance(60_000);
  link.isUp = false;
  await clock.advance(9_999);
  await type("\x03");
  assertEquals(terminal.stderr, "");
  await clock.advance(1);
  assertEquals(
    terminal.stderr,
    "\r\nfleetctl: the device has been silent for 10 s; Ctrl-C ends the session, and other keys arrive later\r\n",
  );
  for (const key of "select 1;") await type(key);
  terminal.stderr = "";
  link.isUp = true;
  await clock.advance(10_000);
  await type("\x03");
  assertEquals(received.join(""), "\x03select 1;\x03");
  assertEquals(terminal.stderr, "\r\nfleetctl: the device answers again\r\n");
});

Deno.test("Ctrl-C ends the session of a silent device, however many keys are waiting", async () => {
  const { clock, exited, link, type } = startSession({ stdin: true, terminal: TERMINAL });
  link.isUp = false;
  await clock.advance(10_000);
  for (const key of "is anybody there?\x03") await type(key);
  await assertRejects(() => exited, Error, "The command in web/db on d was cut off: you pressed Ctrl-C");
});

Deno.test("a lost link is reported as a command that was cut off", async () => {
  const { clock, exited, link } = startSession({ stdin: false });
  link.isUp = false;
  await clock.advance(125_000);
  await assertRejects(() => exited, Error, "The command in web/db on d was cut off: the connection was lost for 120 s");
});

Deno.test("the end of the input is not passed on if Ctrl-C has caused it", async () => {
  for (const isInterrupted of [false, true]) {
    const { clock, device, interrupt, received, type } = startSession({ stdin: true });
    await type("half a dump");
    await type(null);
    await clock.advance(50);
    if (isInterrupted) interrupt.abort();
    await clock.advance(1_000);
    assertEquals(received, isInterrupted ? ["half a dump"] : ["half a dump", "end"]);
    assertEquals(device.ended.aborted, isInterrupted);
  }
});
