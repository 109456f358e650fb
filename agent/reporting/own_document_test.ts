import { assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { integer, object } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { DEVICE_ID } from "../../testing/samples/agent_samples.ts";
import { OwnDocument } from "./own_document.ts";
import { Rereads } from "./rereads.ts";

const REREAD_MS = 1_000;

async function setUp() {
  const clock = new FakeClock();
  const broker = new MemoryBroker(() => clock.nowMs());
  const bus = broker.connect();
  await bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  const bucket = await bus.bucket(BUCKETS.upgradeStatus);
  const losses: number[] = [];
  const options = {
    bucket,
    key: DEVICE_ID,
    decoder: object({ n: integer(0) }),
    maxBytes: 100,
    rereads: new Rereads({ intervalMs: REREAD_MS, clock }),
    onLost: () => void losses.push(clock.monotonicMs()),
    clock,
  };
  return { clock, broker, bus, bucket, losses, document: new OwnDocument(options) };
}

Deno.test("OwnDocument writes a document only when it has changed", async () => {
  const { bucket, document } = await setUp();
  assertEquals(await document.read(), null);
  assertEquals(await document.write({ n: 1 }), true);
  const first = await bucket.get(DEVICE_ID);
  assertEquals(await document.write({ n: 1 }), true);
  assertEquals((await bucket.get(DEVICE_ID))?.revision, first?.revision);
  assertEquals(await document.write({ n: 2 }), true);
  assertEquals((await bucket.get(DEVICE_ID))?.value, bytesOf({ n: 2 }));
});

Deno.test("OwnDocument rereads a document that someone else wrote instead of overwriting it", async () => {
  const { bucket, document } = await setUp();
  await document.write({ n: 1 });
  await bucket.put(DEVICE_ID, bytesOf({ n: 7 }));
  assertEquals(await document.write({ n: 2 }), false);
  assertEquals(await document.read(), { n: 7 });
  assertEquals(await document.write({ n: 2 }), true);
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`OwnDocument checks whether a reread is due after ${REREAD_MS + extra} ms`, async () => {
    const { bucket, clock, document } = await setUp();
    await document.write({ n: 1 });
    await bucket.put(DEVICE_ID, bytesOf({ n: 7 }));
    await clock.advance(REREAD_MS + extra);
    assertEquals(await document.read(), { n: extra < 0 ? 1 : 7 });
  });
}

Deno.test("OwnDocument reports and restores a lost document when it rereads it", async () => {
  const { broker, bucket, bus, document, losses } = await setUp();
  await document.write({ n: 1 });
  document.invalidate();
  assertEquals([await document.read(), losses], [{ n: 1 }, []]);
  broker.deleteBucket(BUCKETS.upgradeStatus);
  await bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  document.invalidate();
  assertEquals(await document.write({ n: 1 }), true);
  assertEquals((await bucket.get(DEVICE_ID))?.value, bytesOf({ n: 1 }));
  assertEquals(losses.length, 1);
});

for (const lost of ["applied", "not-applied"] as const) {
  Deno.test(`OwnDocument rereads after an unanswered write (${lost})`, async () => {
    const { bus, document } = await setUp();
    await document.write({ n: 1 });
    bus.loseNextAnswer = lost;
    const error = await assertRejects(() => document.write({ n: 2 }), FleetError);
    assertEquals(error.code, "E_BUS_UNKNOWN_OUTCOME");
    assertEquals(await document.read(), { n: lost === "applied" ? 2 : 1 });
  });
}

Deno.test("OwnDocument treats an unreadable document as missing, and replaces it", async () => {
  const { bucket, document } = await setUp();
  for (const broken of [bytesOf("x"), bytesOf({ n: 1, pad: "x".repeat(100) }), new Uint8Array([0xff])]) {
    await bucket.put(DEVICE_ID, broken);
    document.invalidate();
    assertEquals(await document.read(), null);
    assertEquals(await document.write({ n: 3 }), true);
    assertEquals((await bucket.get(DEVICE_ID))?.value, bytesOf({ n: 3 }));
  }
});

Deno.test("OwnDocument reports a loss although a write has failed while the bucket was gone", async () => {
  const { broker, bus, document, losses } = await setUp();
  await document.write({ n: 1 });
  broker.deleteBucket(BUCKETS.upgradeStatus);
  await assertRejects(() => document.write({ n: 2 }), FleetError);
  await bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  assertEquals([await document.read(), losses.length], [null, 1]);
});

Deno.test("OwnDocument reports no loss if a write was applied and only its answer was lost", async () => {
  const { bucket, document, losses } = await setUp();
  await document.write({ n: 1 });
  const update = bucket.update.bind(bucket);
  bucket.update = async (...request) => {
    await update(...request);
    throw new FleetError("no answer", { code: "E_BUS_TIMEOUT" });
  };
  await assertRejects(() => document.write({ n: 2 }), FleetError);
  assertEquals([await document.read(), losses], [{ n: 2 }, []]);
});
