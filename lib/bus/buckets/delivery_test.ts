import { assertEquals } from "@std/assert";
import { CatchUpDetector, type Delivery, deliveryStart, parseDelivery } from "./delivery.ts";

const EXPECTED = { streamSequence: 42, consumerSequence: 7, storedAtMs: 1_796_012_282_157, pending: 12 };

/** As a reader does it. */
function parse(reply: string, consumer: string): Delivery | null {
  return parseDelivery(reply, deliveryStart(reply, consumer));
}

Deno.test({
  name: "parseDelivery() reads the short and the long form",
  permissions: "none",
  fn() {
    assertEquals(parse("$JS.ACK.KV_x.device-1_ab.1.42.7.1796012282157338659.12", "device-1_ab"), EXPECTED);
    const long = "$JS.ACK.hub.ACCHASH.KV_x.device-1_ab.1.42.7.1796012282157338659.12";
    assertEquals(parse(long, "device-1_ab"), EXPECTED);
    assertEquals(parse(`${long}.token`, "device-1_ab"), EXPECTED);
    assertEquals(parse(`${long}.token.of.a.newer.server`, "device-1_ab"), EXPECTED);
    assertEquals(parse("$JS.ACK.s.c.1.1.1.1796012282157000000.0", "c")?.storedAtMs, 1_796_012_282_157);
  },
});

Deno.test({
  name: "parseDelivery() accepts only numbers of up to 15 digits",
  permissions: "none",
  fn() {
    const largest = "9".repeat(15);
    assertEquals(parse(`$JS.ACK.s.c.1.${largest}.1.1796012282157000000.0`, "c")?.streamSequence, Number(largest));
    assertEquals(parse(`$JS.ACK.s.c.1.${largest.slice(1)}.1.1796012282157000000.0`, "c")?.consumerSequence, 1);
    for (
      const reply of [
        "",
        "_INBOX.x",
        "$JS.FC.s.c.1.1.1.1796012282157000000.0",
        "$JS.ACK.s.c.1.1.1.1796012282157000000",
        `$JS.ACK.s.c.1.${largest}9.1.1796012282157000000.0`,
        "$JS.ACK.s.c.1.x.1.1796012282157000000.0",
        "$JS.ACK.s.c.1.1.-1.1796012282157000000.0",
        "$JS.ACK.s.c.1.1.1.17960x2282157000000.0",
        "$JS.ACK.s.c.1.1.1.123456.0",
        "$JS.ACK.s.c.1.1.1.1796012282157000000.",
        "$JS.ACK.s.c.1..1.1796012282157000000.0",
        "$JS.ACK.s.other.1.1.1.1796012282157000000.0",
        "$JS.ACK.s.c",
      ]
    ) assertEquals(parse(reply, "c"), null, reply);
  },
});

/** A reader whose newest revision is answered when the test says so. */
function openReader() {
  const questions: PromiseWithResolvers<number>[] = [];
  let times = 0;
  const caughtUp = new CatchUpDetector(() => {
    const question = Promise.withResolvers<number>();
    questions.push(question);
    return question.promise;
  }, () => times++);
  return {
    caughtUp,
    async answer(newest: number | Error) {
      const question = questions.shift();
      if (newest instanceof Error) question?.reject(newest);
      else question?.resolve(newest);
      await new Promise((resolve) => setTimeout(resolve, 0));
    },
    get asked() {
      return questions.length;
    },
    get times() {
      return times;
    },
  };
}

Deno.test("CatchUpDetector finishes at the last existing entry", async () => {
  const reader = openReader();
  reader.caughtUp.onEntry(3, 1);
  assertEquals(reader.asked, 0);
  reader.caughtUp.onEntry(7, 0);
  assertEquals([reader.asked, reader.times], [1, 0]);
  await reader.answer(7);
  assertEquals(reader.times, 1);
  reader.caughtUp.onEntry(8, 0);
  reader.caughtUp.onIdle();
  assertEquals([reader.asked, reader.times], [0, 1]);
});

Deno.test("CatchUpDetector does not finish when the count reaches zero too early", async () => {
  const reader = openReader();
  reader.caughtUp.onEntry(7, 0);
  await reader.answer(12);
  assertEquals(reader.times, 0);
  reader.caughtUp.onEntry(11, 5);
  assertEquals(reader.times, 0);
  reader.caughtUp.onEntry(13, 5);
  assertEquals(reader.times, 1);
});

Deno.test("CatchUpDetector counts entries that arrive during the query", async () => {
  const reader = openReader();
  reader.caughtUp.onEntry(7, 0);
  reader.caughtUp.onEntry(9, 3);
  await reader.answer(9);
  assertEquals(reader.times, 1);
});

Deno.test("CatchUpDetector finishes on an idle heartbeat if the count never reaches zero", async () => {
  const reader = openReader();
  reader.caughtUp.onEntry(7, 2);
  reader.caughtUp.onIdle();
  reader.caughtUp.onIdle();
  assertEquals(reader.asked, 1);
  await reader.answer(new Error("no answer"));
  assertEquals(reader.times, 0);
  reader.caughtUp.onIdle();
  await reader.answer(7);
  assertEquals(reader.times, 1);
});

Deno.test("CatchUpDetector handles an empty or emptied bucket", async () => {
  const reader = openReader();
  reader.caughtUp.onIdle();
  await reader.answer(0);
  assertEquals(reader.times, 1);
  const emptied = openReader();
  emptied.caughtUp.onEntry(7, 0);
  await emptied.answer(9);
  emptied.caughtUp.onIdle();
  await emptied.answer(0);
  assertEquals(emptied.times, 1);
});

Deno.test("CatchUpDetector keeps its target fixed under steady writes", async () => {
  const reader = openReader();
  reader.caughtUp.onEntry(7, 0);
  await reader.answer(10);
  reader.caughtUp.onEntry(8, 0);
  await reader.answer(20);
  reader.caughtUp.onEntry(10, 9);
  assertEquals(reader.times, 1);
});

Deno.test("CatchUpDetector does not call back after stop()", async () => {
  const reader = openReader();
  reader.caughtUp.onEntry(7, 0);
  reader.caughtUp.stop();
  await reader.answer(7);
  reader.caughtUp.onEntry(8, 0);
  assertEquals([reader.asked, reader.times], [0, 0]);
});
