import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { missingApiServer } from "../../../testing/servers/kubernetes/api_server.ts";
import { assertNothingLeft, assertTold } from "./demo_checks.ts";
import { DemoProcess } from "./demo_process.ts";

async function temporaryFolder(): Promise<AsyncDisposable & { readonly path: string }> {
  const path = await Deno.makeTempDir();
  return { path, [Symbol.asyncDispose]: () => Deno.remove(path, { recursive: true }) };
}

Deno.test("--auth --keep leaves a secured fleet that can be driven as it says, until Ctrl-C", async () => {
  // A run is too costly to have one more for the other store.
  const store = missingApiServer() === null ? ["--kubernetes"] : [];
  await using demo = await DemoProcess.start(["--auth", "--keep", ...store]);
  await using home = await temporaryFolder();
  const [, setUp = ""] = await demo.printed(/In another terminal:\n\n((?: {2}.*\n)+)/);
  await demo.printed(/NATS listens on tls:/);
  assertEquals(demo.output.includes("kubectl --kubeconfig"), store.length > 0);
  assertTold(demo.output);
  assertMatch(demo.output, /ok +a valid token without the device role: refused/);
  const inOtherTerminal = async (command: string): Promise<string> => {
    const { stdout, stderr } = await new Deno.Command("/bin/sh", {
      args: ["-ec", `${setUp}${command}`],
      clearEnv: true,
      env: { PATH: "/usr/bin:/bin", HOME: home.path },
      stdin: "null",
    }).output();
    return new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
  };
  const [deleting] = /(?<=^ {2})fleetctl delete release [^ ]+/m.exec(demo.output) ?? [""];
  const [status] = /fleet-updater status --root [^ ]+/.exec(demo.output) ?? [""];
  assertMatch(await inOtherTerminal("fleetctl get devices"), /device-5 +Online .* 2\.0\.0 +agent-2-0 +UpToDate/);
  assertStringIncludes(await inOtherTerminal(status), "2.0.0");
  const address = /Watch it in a browser:\s+(\S+)/.exec(demo.output)?.[1] ?? "";
  const login = await fetch(address, { redirect: "manual" });
  await login.body?.cancel();
  const headers = { cookie: login.headers.get("set-cookie") ?? "" };
  assertStringIncludes(await (await fetch(new URL("/devices", address), { headers })).text(), "device-5");
  assertStringIncludes(await inOtherTerminal(deleting), "agentrelease/agent-2-0 deleted");
  await demo.printed(/device-2 +1\.3\.0 +complete +1\.3\.0 is READY and committed\n[^]*device-2 +1\.3\.0 +complete/);
  assertEquals(await demo.end("SIGINT"), 0, demo.output);
  await assertNothingLeft(demo);
});
