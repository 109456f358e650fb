/** What people have written into units, images and scripts: command lines of the earlier release are taken as before. */
import { assertEquals, assertObjectMatch } from "@std/assert";
import { join } from "node:path";
import { parseCommandLine as parseAgent } from "../../agent/command_line.ts";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { parseCommandLine as parseOperator } from "../../operator/command_line.ts";
import { parseCommandLine as parseUpdater } from "../../updater/command_line.ts";
import { tryProgram } from "../../testing/run_program.ts";

const words = (line: string) => line.split(" ").filter((word) => word !== "");

Deno.test("fleet-agent accepts the earlier release's command lines", () => {
  assertEquals(parseAgent(words("--config /a")), { kind: "run", configPath: "/a" });
  assertEquals(parseAgent(words("--self-test --config /a")), { kind: "self-test", configPath: "/a" });
  assertEquals(parseAgent([]), { kind: "run", configPath: "/etc/harmony-fleet/agent.json" });
  assertEquals([parseAgent(["--version"]).kind, parseAgent(["--help"]).kind], ["version", "help"]);
});

Deno.test("fleet-operator accepts the earlier release's command lines", () => {
  assertObjectMatch(parseOperator(words("--config /a")), { kind: "run", configPath: "/a", observe: false });
  assertObjectMatch(parseOperator(words("--observe")), { kind: "run", observe: true });
  for (const kind of ["auth-callout", "dashboard"]) {
    assertObjectMatch(parseOperator([kind, "--config", "/a"]), { kind, configPath: "/a" });
  }
  assertEquals([parseOperator(["--version"]).kind, parseOperator(["--help"]).kind], ["version", "help"]);
});

Deno.test("fleet-updater accepts the earlier release's command lines", () => {
  assertObjectMatch(parseUpdater(words("serve --root /r --config /c")), { command: "serve", root: "/r", config: "/c" });
  assertObjectMatch(parseUpdater(words("status --output json")), { command: "status", output: "json" });
  assertObjectMatch(parseUpdater(["idle"]), { command: "idle", output: "text" });
  assertObjectMatch(parseUpdater(words("repair --select previous")), { command: "repair", select: "previous" });
  assertObjectMatch(parseUpdater(words("repair --renew-ledger")), { command: "repair", renewLedger: true });
  for (const line of ["check", "hold --reason disk --until 2h", "unhold"]) {
    assertEquals(parseUpdater(words(line)).command, words(line)[0]);
  }
  assertEquals([parseUpdater(["--version"]).command, parseUpdater(["--help"]).command], ["version", "help"]);
});

Deno.test("install.sh accepts the earlier release's command lines", async () => {
  const line = "--from /r --sums-sha256 a --form script --deno /d --switch-agent --device-id device-1 " +
    "--nats-server tls://a:4222 --nats-server=nats://b --nats-user u --nats-password-file /p --token-file /t " +
    "--creds-file /c --ca-file /ca --artifact-ca-file /ca --podman --agent-config /a --updater-config /u --dry-run " +
    "--no-start --root /i --arch aarch64 --live --uninstall --purge --zitadel-key /k --zitadel-url https://i " +
    "--zitadel-project 1 --control-plane --host a --nats-binary /n --fleet-size 10 --admin me --listen 0.0.0.0 " +
    "--port 4222 --tls-cert /c --tls-key /k --tls-ca /a";
  const run = async (...args: string[]) => {
    const { code, err } = await tryProgram(join(REPOSITORY_ROOT, "install.sh"), args);
    return { code, said: err };
  };
  // It reads word by word: it gets to the help only when it has taken all before it.
  assertEquals(await run(...words(line), "--help"), { code: 0, said: "" });
  assertEquals((await run("--no-such-option", "--help")).code, 64);
});
