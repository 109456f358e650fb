import { assertEquals, assertStringIncludes } from "@std/assert";
import { parseFleetArgs } from "./command.ts";

Deno.test("parseFleetArgs() uses the default sizes only if none are given", () => {
  const others = {
    restart: [],
    watched: [],
    logins: [],
    joins: [],
    apply: [],
    traffic: undefined,
    hawkbitJar: undefined,
    restS: 60,
    heartbeatS: 30,
  };
  assertEquals(parseFleetArgs([]), {
    agents: [1_000, 10_000],
    scripted: [2_000, 20_000],
    ...others,
    watched: [2_000, 10_000],
    apply: [10_000],
    traffic: { watchS: 220, isRealTime: false },
  });
  assertEquals(parseFleetArgs(["--agents", "1,100000"]), { agents: [1, 100_000], scripted: [], ...others });
  assertEquals(parseFleetArgs(["--logins", "5"]), { agents: [], scripted: [], ...others, logins: [5] });
});

Deno.test("parseFleetArgs() explains invalid arguments", () => {
  const wrong = (...args: string[]) => String(parseFleetArgs(args));
  for (const size of ["0", "100001", "1.5", ""]) assertStringIncludes(wrong(`--agents=5,${size}`), `has "${size}"`);
  assertStringIncludes(wrong("--rest=0"), "--rest");
  assertStringIncludes(wrong("--agents=5", "--hawkbit=server.jar"), "needs --scripted");
});
