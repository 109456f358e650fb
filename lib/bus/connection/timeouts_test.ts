import { assertEquals } from "@std/assert";
import { Timeouts } from "./timeouts.ts";

Deno.test("timeouts fire in the order in which they are due, and cleared ones leave no timer", async () => {
  const timeouts = new Timeouts();
  const fired: string[] = [];
  const done = Promise.withResolvers<void>();
  const [distant, cleared] = [() => fired.push("distant"), () => fired.push("cleared")];
  timeouts.set(distant, 60_000);
  timeouts.set(cleared, 1);
  timeouts.set(() => fired.push("first"), 2);
  timeouts.set(() => (fired.push("second"), done.resolve()), 8);
  timeouts.clear(cleared);
  await done.promise;
  timeouts.clear(distant);
  assertEquals(fired, ["first", "second"]);
});
