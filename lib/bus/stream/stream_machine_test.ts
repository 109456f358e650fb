import { assert, assertEquals, assertGreater, assertLessOrEqual } from "@std/assert";
import {
  decodeFrame,
  encodeFrame,
  type Frame,
  FRAME_BODY_MAX_BYTES,
  messageCost,
  STREAM_BUFFER_BYTES,
  STREAM_TICK_MS,
} from "../../../contracts/support/frames.ts";
import { freshSeed, seededRandom } from "../../../testing/seeded_random.ts";
import { StreamMachine } from "./stream_machine.ts";

/** One end, with the frames on their way to its peer. Each message is noted as its first byte and its length. */
class End {
  readonly machine = new StreamMachine(0);
  readonly wire: Uint8Array[] = [];
  readonly written: string[] = [];
  readonly got: string[] = [];

  write(length: number): void {
    const body = new Uint8Array(length).fill(this.written.length);
    this.written.push(`${body[0]} ${length}`);
    this.machine.write({ kind: "data", body });
  }

  readAll(): void {
    for (let message = this.machine.read(); message; message = this.machine.read()) {
      if (message.kind === "data") this.got.push(`${message.body[0]} ${message.body.length}`);
    }
  }

  send(...frames: Frame[]): void {
    this.wire.push(...frames.map(encodeFrame));
  }

  receive(frames: readonly Uint8Array[], nowMs: number): void {
    for (const frame of frames.map(decodeFrame)) {
      assert(frame !== null);
      assertLessOrEqual(frame.received - frame.consumed, STREAM_BUFFER_BYTES);
      this.machine.receive(frame, nowMs);
    }
  }
}

function playLosses(seed: number): void {
  const random = seededRandom(seed);
  const upTo = (max: number) => Math.floor(random() * (max + 1));
  const [a, b] = [new End(), new End()];
  const [lossRate, readRate] = [random() * 0.2, random() ** 3];
  let nowMs = 0;
  for (let step = 0; step < 400; step++) {
    const [end, peer] = random() < 0.5 ? [a, b] : [b, a];
    nowMs += upTo(100);
    if (end.machine.isWritable) end.write(1 + upTo(random() < 0.7 ? 10 : FRAME_BODY_MAX_BYTES - 1));
    if (random() < readRate) end.readAll();
    if (random() < 0.1) end.send(end.machine.frame(random() < 0.5 ? "ack" : "ping"));
    if (random() < lossRate) end.wire.splice(upTo(end.wire.length), upTo(8));
    // After a reconnect to another server of a cluster, frames can overtake those of the old connection.
    if (random() < lossRate) end.wire.push(...end.wire.splice(0, upTo(3)));
    if (random() < lossRate) end.wire.push(...end.wire.slice(0, 1));
    end.receive(peer.wire.splice(0, upTo(4)), nowMs);
    end.send(...end.machine.takeFrames(nowMs));
  }
  for (const end of [a, b]) {
    end.machine.write({ kind: "end", body: new Uint8Array() });
    end.send(end.machine.frame("ping"));
  }
  // Once the link is sound, one ping must be enough to finish.
  while (a.wire.length + b.wire.length > 0) {
    for (const [end, peer] of [[a, b], [b, a]] as const) {
      end.receive(peer.wire.splice(0), ++nowMs);
      end.readAll();
      end.send(...end.machine.takeFrames(nowMs));
    }
  }
  assertEquals([a.got, b.got], [b.written, a.written], `seed ${seed}`);
  assert(a.machine.isDrained && b.machine.isDrained, `seed ${seed}`);
}

Deno.test("a stream delivers each message once and in order, when frames are lost, repeated or overtaken", () => {
  const first = freshSeed();
  for (let seed = first; seed < first + 100; seed++) playLosses(seed);
});

/** Lets streams send as fast as they may for a minute, over one link with a round trip of 100 ms. */
function shareLink(streams: number, bytesPerMs: number, staggerMs: number) {
  const pairs = Array.from({ length: streams }, () => [new StreamMachine(0), new StreamMachine(0)] as const);
  const data = new Uint8Array(FRAME_BODY_MAX_BYTES);
  const queue: { atMs: number; deliver(nowMs: number): void }[] = [];
  let [freeAtMs, longestDelayMs, deliveredBytes] = [0, 0, 0];
  for (let nowMs = 0; nowMs < 60_000; nowMs += 10) {
    while ((queue[0]?.atMs ?? Infinity) <= nowMs) queue.shift()?.deliver(nowMs);
    for (const [sender, receiver] of pairs.filter((_, index) => index * staggerMs <= nowMs)) {
      const frames = sender.takeFrames(nowMs);
      while (sender.isWritable) {
        sender.write({ kind: "data", body: data.subarray(0, sender.chunkBytes(nowMs)) });
        frames.push(...sender.takeFrames(nowMs));
      }
      if (nowMs % STREAM_TICK_MS === 0) frames.push(sender.frame("ack"));
      for (const frame of frames) {
        freeAtMs = Math.max(freeAtMs, nowMs) + messageCost(frame) / bytesPerMs;
        const deliver = (atMs: number) => {
          receiver.receive(frame, atMs);
          deliveredBytes += receiver.read()?.body.length ?? 0;
          for (const ack of receiver.takeFrames(atMs)) sender.receive(ack, atMs);
        };
        queue.push({ atMs: freeAtMs + 100, deliver });
      }
    }
    longestDelayMs = Math.max(longestDelayMs, freeAtMs - nowMs);
  }
  return { longestDelayMs, share: deliveredBytes / 60_000 / bytesPerMs };
}

Deno.test("on a link of 64 kbit/s, a heartbeat waits at most 5 s behind 16 streams, and 8 s behind 38", () => {
  for (const streams of [1, 6, 16, 38]) {
    for (const staggerMs of [0, 300, 2_000]) {
      const { longestDelayMs, share } = shareLink(streams, 8, staggerMs);
      assertLessOrEqual(longestDelayMs, streams <= 16 ? 5_000 : 8_000);
      assertGreater(share, streams <= 16 ? 0.7 : 0.5);
    }
  }
});

Deno.test("one stream fills a link of 10 Mbit/s", () => assertGreater(shareLink(1, 1_250, 0).share, 0.95));

Deno.test("a receiver keeps no more than its buffer, even if its peer ignores that limit", () => {
  const machine = new StreamMachine(0);
  const frame = new StreamMachine(0).frame("data", new Uint8Array(824));
  for (let index = 0; index < 300; index++) machine.receive({ ...frame, offset: index * messageCost(frame) }, 0);
  assertEquals(machine.frame("ack").received, STREAM_BUFFER_BYTES);
});

Deno.test("a peer is lost two minutes after its last frame", () => {
  const machine = new StreamMachine(0);
  machine.receive(new StreamMachine(0).frame("ack"), 1_000);
  assertEquals([120_999, 121_000].map((nowMs) => machine.isPeerLost(nowMs)), [false, true]);
});

Deno.test("bytes that are too few, too many or of an unknown kind are no frame", () => {
  const lengths = [0, 32, 33, 33 + FRAME_BODY_MAX_BYTES, 34 + FRAME_BODY_MAX_BYTES];
  assertEquals(lengths.map((length) => decodeFrame(new Uint8Array(length)) !== null), [
    false,
    false,
    true,
    true,
    false,
  ]);
  assertEquals(decodeFrame(new Uint8Array(40).fill(99)), null);
});
