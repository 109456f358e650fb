import { assertEquals } from "@std/assert";
import { CLEAR_LOGIN } from "../../../lib/bus/transport/clear_login.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { InProcessDevice } from "../../../testing/agent/in_process_device.ts";

Deno.test("agent: an unencrypted login is reported in heartbeats while it lasts, and logged on each connection", () =>
  InProcessDevice.use(async (fixture) => {
    const life = fixture.start();
    const { bus } = await fixture.ready(life);
    const broker = life.bus();
    const shown = async () => (await fixture.beat())?.vitals.loginInClear;
    const warnings = () => life.lines.filter((line) => line.includes(CLEAR_LOGIN)).length;
    await waitUntil("a heartbeat", () => fixture.beat());
    assertEquals([bus.loginInClear, await shown(), warnings()], [false, undefined, 0]);
    for (const count of [1, 2]) {
      broker?.disconnect();
      if (broker !== undefined) broker.loginInClear = true;
      broker?.reconnect();
      await waitUntil("the warning in heartbeats", async () => await shown() === true);
      assertEquals(warnings(), count);
    }
    if (broker !== undefined) broker.loginInClear = false;
    await waitUntil("heartbeats without it", async () => await shown() === undefined);
    await life.stop();
  }));
