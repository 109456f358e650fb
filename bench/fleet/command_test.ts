import { assertEquals, assertStringIncludes } from "@std/assert";
import { parseFleetArgs } from "./command.ts";

Deno.test("parseFleetArgs() uses the default sizes only if none are given", () => {
  const parsed = (...args: string[]) => {
    const request = parseFleetArgs(args);
    return typeof request === "string"
      ? request
      : { ...Object.fromEntries(request.sizes), traffic: request.traffic?.watchS };
  };
  assertEquals<unknown>(parsed("--rest", "30"), {
    agents: [1_000, 10_000],
    scripted: [2_000, 20_000],
    watched: [2_000, 10_000],
    apply: [10_000],
    traffic: 440,
  });
  assertEquals<unknown>(parsed("--agents", "1,100000"), { agents: [1, 100_000], traffic: undefined });
  assertEquals<unknown>(parsed("--logins", "5"), { logins: [5], traffic: undefined });
  assertEquals<unknown>(parsed("--traffic", "5"), { traffic: 5 });
});

Deno.test("parseFleetArgs() explains invalid arguments", () => {
  const wrong = (...args: string[]) => String(parseFleetArgs(args));
  for (const size of ["0", "100001", "1.5", ""]) assertStringIncludes(wrong(`--agents=5,${size}`), `has "${size}"`);
  assertStringIncludes(wrong("--rest=0"), "--rest");
  assertStringIncludes(wrong("--agents=5", "--hawkbit=server.jar"), "needs --scripted");
  assertStringIncludes(wrong("--agents=5", "--baseline=main"), "--baseline needs --scripted");
});
