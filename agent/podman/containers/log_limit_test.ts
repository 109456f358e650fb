import { assertEquals, assertRejects } from "@std/assert";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { inTempDir } from "../../../testing/temp_files.ts";
import { engineError } from "../engine_error.ts";
import { LogLimit } from "./log_limit.ts";

Deno.test("a log is emptied only above its limit, and an hour after a try that has failed", () =>
  inTempDir(async (machineRoot) => {
    const ids = ["99", "100", "101"];
    for (const id of ids) await Deno.writeFile(`${machineRoot}/${id}`, new Uint8Array(Number(id)));
    const [clock, emptied] = [new FakeClock(), [] as unknown[]];
    let inspections = 0;
    const limit = new LogLimit({
      api: {
        ask: ({ path }) => {
          inspections++;
          const body = JSON.stringify({ HostConfig: { LogConfig: { Path: `/${path.split("/")[3]}` } } });
          return Promise.resolve({ status: 200, body });
        },
      },
      editor: {
        run: async (_, { file }) => {
          if (emptied.push(file) === 1) throw engineError("E_ENGINE_REFUSED", "Cannot empty it");
        },
      },
      clock,
      machineRoot,
      maxBytes: 100,
    });
    await assertRejects(() => limit.enforce(ids));
    await limit.enforce(ids);
    assertEquals(emptied, ["/101"]);
    await clock.advance(3_600_000);
    await limit.enforce(ids);
    assertEquals([emptied, inspections], [["/101", "/101"], 3]);
  }));
