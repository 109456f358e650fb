import { assertEquals } from "@std/assert";
import { silentLogger } from "../../lib/log.ts";
import { Metering } from "./metering.ts";

Deno.test("Metering resumes the reported setting once, follows orders, and ignores an invalid one", () => {
  const changes: boolean[] = [];
  const metering = new Metering(silentLogger, (isOn) => changes.push(isOn));
  const follow = (text: string) => metering.follow(new TextEncoder().encode(text));
  metering.resume(true);
  follow('{"schema":1,"metered":true}');
  follow('{"schema":1,"metered":"no"}');
  assertEquals(changes, [true]);
  follow('{"schema":1,"metered":false}');
  metering.resume(true);
  assertEquals([changes, metering.isOn], [[true, false], false]);
});
