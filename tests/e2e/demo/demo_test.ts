import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { assertKept, assertNothingLeft, assertTold } from "./demo_checks.ts";
import { DemoProcess } from "./demo_process.ts";
import { followLibraryPage } from "./library_page.ts";

// The story takes a minute, so it is told once. With --auth it has every check of the plain story, and the logins too.
Deno.test("the demo runs all three jobs, and keeps its fleet running", async (t) => {
  await using demo = await DemoProcess.start(["--plain", "--auth", "--keep"]);
  const type = await demo.otherTerminal();

  await t.step("the demo tells its whole story", () => assertTold(demo.output));

  await t.step("the printed commands and the dashboard work", () => assertKept(demo, "2.0.0", "agent"));

  await t.step("the programs on the library's page print what it shows", (t) => followLibraryPage(t, type));

  await t.step("no agent is pointed at the host's Podman", async () => {
    const { output } = await type("cat ../d?/etc/harmony-fleet/agent.json | grep socket");
    assertMatch(output, new RegExp(`^(?: +"socket": "${RegExp.escape(demo.folder)}/.*\\n){5}$`));
  });

  await t.step("a device follows the next release when the printed command deletes its own", async () => {
    const [deleting] = /(?<=^ {2})fleetctl delete release [^ ]+/m.exec(demo.output) ?? [""];
    assertStringIncludes((await type(deleting)).output, "agentrelease/agent deleted");
    await demo.printed(/device-2 +1\.3\.0 +complete +1\.3\.0 is READY and committed\n[^]*device-2 +1\.3\.0 +complete/);
  });

  assertEquals(await demo.end("SIGINT"), 0, demo.output);
  await assertNothingLeft(demo);
});
