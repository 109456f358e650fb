import { assertEquals } from "@std/assert";
import { AbortableQueue } from "./watch.ts";

Deno.test("AbortableQueue gives items in order, whether they are pushed before or after take()", async () => {
  const queue = new AbortableQueue<number>(new AbortController().signal);
  const first = queue.take();
  for (const item of [1, 2, 3]) queue.push(item);
  assertEquals([await first, await queue.take(), await queue.take()], [1, 2, 3]);
  queue.push(4);
  queue.clear();
  queue.push(5);
  assertEquals(await queue.take(), 5);
});

Deno.test("AbortableQueue ends on abort, even with queued items or a waiting taker", async () => {
  const abort = new AbortController();
  const queue = new AbortableQueue<number>(abort.signal);
  const waiting = queue.take();
  abort.abort();
  assertEquals(await waiting, null);
  queue.push(1);
  assertEquals(await queue.take(), null);
});

Deno.test("AbortableQueue releases a taken item while others are still waiting", async () => {
  // In a process of its own, which can force a garbage collection.
  const script = `
    import { AbortableQueue } from ${JSON.stringify(import.meta.resolve("./watch.ts"))};
    const queue = new AbortableQueue(new AbortController().signal);
    [1, 2].forEach((id) => queue.push({ id }));
    const taken = await queue.take().then((item) => new WeakRef(item));
    await new Promise((resolve) => setTimeout(resolve));
    gc();
    queue.push({ id: 3 });
    console.log(JSON.stringify([taken.deref(), await queue.take(), await queue.take()]));`;
  const args = ["eval", "--v8-flags=--expose-gc", script];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, stderr: "inherit" }).output();
  assertEquals(JSON.parse(new TextDecoder().decode(stdout)), [null, { id: 2 }, { id: 3 }]);
});
