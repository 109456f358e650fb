import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { makeDemoDirectory } from "../../../demo/fleet/demo_directory.ts";
import { killOwnProcesses } from "../../../demo/fleet/own_processes.ts";
import { runDemo } from "../../../demo/run_demo.ts";
import { PlainScreen } from "../../../demo/show/plain_screen.ts";
import { assertNothingLeft } from "./demo_checks.ts";
import { DemoProcess } from "./demo_process.ts";

for (
  const { moment, pattern, args } of [
    { moment: "while it starts", pattern: /Harmony Fleet/, args: ["--plain"] },
    { moment: "in the middle of a switch", pattern: /stopping/, args: ["--plain", "--auth"] },
  ]
) {
  Deno.test(`Ctrl-C ${moment} cleans everything up`, async () => {
    await using demo = await DemoProcess.start(args);
    await demo.printed(pattern);
    assertEquals(await demo.end("SIGINT"), 130, demo.output);
    assertStringIncludes(demo.output, "Stopped by SIGINT; everything is cleaned up.");
    await assertNothingLeft(demo);
  });
}

// The story takes a minute, and the command line can leave it out only together with --keep.
Deno.test("without --keep, a demo that has passed ends by itself and leaves no process", async () => {
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await makeDemoDirectory(), (path) => Deno.remove(path, { recursive: true }));
  let told = "";
  const screen = stack.adopt(new PlainScreen((text) => told += text), (screen) => screen.close());
  const options = { keep: false, skipStory: true, auth: false, kubernetes: false };
  const passed = await runDemo({ ...options, directory, screen, signal: new AbortController().signal });
  assertEquals([passed, await killOwnProcesses(directory)], [true, 0], told);
});

Deno.test("a program that exits unexpectedly stops the demo at once, and its log is shown", async () => {
  await using demo = await DemoProcess.start([]);
  // Agents can be ready before the operator has logged anything. Only the operator marks them online.
  await demo.printed(/ Online /);
  const [operator] = await demo.processIds("fleet-operator");
  assert(operator !== undefined);
  Deno.kill(operator, "SIGTERM");
  assertEquals(await demo.end(), 1, demo.output);
  assertMatch(
    demo.output,
    / {2}WRONG {2}fleet-operator\n +expected {2}running\n +found {5}exited; .*\n(?:.*\n)*.*operator stopped/,
  );
  assertEquals(await demo.processes(), 0);
});

Deno.test("a demo that cannot start says why", async () => {
  await using demo = await DemoProcess.start([], { HARMONY_NATS_SERVER: "/nowhere/nats-server" });
  assertEquals(await demo.end(), 1);
  assertMatch(demo.output, /^demo: .*\/nowhere\/nats-server/m);
});

Deno.test("help and usage errors need no fleet", async () => {
  for (const [args, code, text] of [[["--help"], 0, "usage: ./dev demo"], [["--kep"], 64, "--help"]] as const) {
    await using demo = await DemoProcess.start(args);
    assertEquals(await demo.end(), code);
    assertStringIncludes(demo.output, text);
    assertEquals(await demo.files(), []);
  }
});
