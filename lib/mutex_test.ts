import { assertEquals, assertRejects } from "@std/assert";
import { settle } from "../testing/fakes/fake_clock.ts";
import { Mutex } from "./mutex.ts";

Deno.test("a mutex starts a task only after the one before it has settled, even if that one fails", async () => {
  const mutex = new Mutex();
  const first = Promise.withResolvers<void>();
  let hasStarted = false;
  const failing = mutex.runExclusive(() => first.promise);
  const waiting = mutex.runExclusive(() => Promise.resolve(hasStarted = true));
  await settle();
  assertEquals(hasStarted, false);

  first.reject(new Error("no space"));
  await assertRejects(() => failing, Error, "no space");
  assertEquals(await waiting, true);
});

Deno.test("a mutex is locked until its last task has settled, and settled() waits for that without rejecting", async () => {
  const mutex = new Mutex();
  const last = Promise.withResolvers<void>();
  void mutex.runExclusive(() => Promise.resolve());
  const failing = assertRejects(() => mutex.runExclusive(() => last.promise));
  const lockedWhenSettled = mutex.settled().then(() => mutex.locked);
  await settle();
  assertEquals(mutex.locked, true);

  last.reject(new Error("no space"));
  assertEquals(await lockedWhenSettled, false);
  await failing;
});
