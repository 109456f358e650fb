import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { BucketRoom } from "./bucket_room.ts";
import { BucketFullError, busError, ServerStorageError } from "./bus_error.ts";

const NAME = BUCKETS.desiredState;
const VALUE = new Uint8Array(1_000);

async function fullBucket() {
  const bus = new MemoryBroker().connect();
  await bus.ensureBuckets(BUCKET_SPECS.map((spec) => ({ ...spec, baseBytes: 1_500, bytesPerDevice: 0 })), 1, 1);
  const bucket = await bus.bucket(NAME);
  await bucket.put("first", VALUE);
  return { bucket, space: bus.space, room: new BucketRoom(bus.space) };
}

Deno.test("only an essential write enlarges a full bucket, or uses the space that this has added", async () => {
  const { bucket, room, space } = await fullBucket();
  const write = (key: string, isEssential: boolean) =>
    room.write(NAME, () => bucket.put(key, VALUE), () => isEssential);
  await assertRejects(() => write("a", false), BucketFullError);
  assertEquals((await space.usage(NAME)).maxBytes, 1_500);
  await Promise.all([write("b", true), write("c", true)]);
  assert((await space.usage(NAME)).maxBytes < 1_100_000);
  await assertRejects(() => write("a", false), BucketFullError);
  for (const key of ["b", "c"]) await bucket.delete(key);
  await write("a", false);
});

Deno.test("a write fails as on a full bucket if the login or the server refuses a larger one", async () => {
  for (const refusal of [busError("E_BUS_AUTH", "denied"), new ServerStorageError("enlarge", "insufficient storage")]) {
    const { bucket, room, space } = await fullBucket();
    space.enlarge = () => Promise.reject(refusal);
    await assertRejects(() => room.writeEssential(() => bucket.put("a", VALUE)), BucketFullError);
  }
});

Deno.test("a full disk enlarges no bucket", async () => {
  const { room, space } = await fullBucket();
  const write = () => Promise.reject(new ServerStorageError("write", "no space left on device"));
  await assertRejects(() => room.writeEssential(write), ServerStorageError);
  assertEquals((await space.usage(NAME)).maxBytes, 1_500);
});
