import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { missingApiServer } from "../../../testing/servers/kubernetes/api_server.ts";
import { assertNothingLeft, assertTold } from "./demo_checks.ts";
import { DemoProcess } from "./demo_process.ts";
import { tryProgram } from "../../../testing/run_program.ts";
import { tempFolder } from "../../../testing/temp_files.ts";

Deno.test("--auth --keep leaves a secured fleet whose printed commands work, until Ctrl-C", async () => {
  // A run is too costly to have one more for the other store.
  const store = missingApiServer() === null ? ["--kubernetes"] : [];
  await using demo = await DemoProcess.start(["--auth", "--keep", ...store]);
  await using home = await tempFolder();
  const [, setUp = ""] = await demo.printed(/In another terminal:\n\n((?: {2}.*\n)+)/);
  await demo.printed(/NATS listens on tls:/);
  assertEquals(demo.output.includes("kubectl --kubeconfig"), store.length > 0);
  assertTold(demo.output);
  assertMatch(demo.output, /ok +a valid token without the device role: refused/);
  const inOtherTerminal = async (command: string): Promise<string> => {
    const env = { PATH: "/usr/bin:/bin", HOME: home.dir };
    const { out, err } = await tryProgram("/bin/sh", ["-ec", `${setUp}${command}`], { clearEnv: true, env });
    return out + err;
  };
  const [deleting] = /(?<=^ {2})fleetctl delete release [^ ]+/m.exec(demo.output) ?? [""];
  const [status] = /fleet-updater status --root [^ ]+/.exec(demo.output) ?? [""];
  assertMatch(await inOtherTerminal("fleetctl get devices"), /device-5 +Online .* 2\.0\.0 +agent +UpToDate/);
  assertStringIncludes(await inOtherTerminal(status), "2.0.0");
  const address = /Watch it in a browser:\s+(\S+)/.exec(demo.output)?.[1] ?? "";
  const login = await fetch(address, { redirect: "manual" });
  await login.body?.cancel();
  const headers = { cookie: login.headers.get("set-cookie") ?? "" };
  assertStringIncludes(await (await fetch(new URL("/devices", address), { headers })).text(), "device-5");
  assertStringIncludes(await inOtherTerminal(deleting), "agentrelease/agent deleted");
  await demo.printed(/device-2 +1\.3\.0 +complete +1\.3\.0 is READY and committed\n[^]*device-2 +1\.3\.0 +complete/);
  assertEquals(await demo.end("SIGINT"), 0, demo.output);
  await assertNothingLeft(demo);
});
