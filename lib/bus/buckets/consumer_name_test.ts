import { assertEquals, assertMatch } from "@std/assert";
import { newConsumerName } from "./consumer_name.ts";

Deno.test("newConsumerName() adds 96 random bits to the prefix, in characters that NATS allows in a name", () => {
  const names = new Set(Array.from({ length: 100 }, () => newConsumerName("device-1_")));
  assertEquals(names.size, 100);
  for (const name of names) assertMatch(name, /^device-1_[\w-]{16}$/);
});
