import { assert, assertEquals, assertRejects } from "@std/assert";
import { FleetError } from "../../../contracts/core/errors.ts";
import type { RunOutcome } from "../run_bounded.ts";
import type { SystemTool, ToolRun } from "./system_tool.ts";
import { sandboxSettings, transientRunner } from "./transient_runner.ts";

const UNIT = await Deno.readTextFile(new URL("../../../deploy/systemd/fleet-agent.service", import.meta.url));
const SETTINGS = new Set([...UNIT.matchAll(/^(\w+)=/gm)].map(([, name = ""]) => name));
/** What systemd 245 does not know of them. */
const NEWER = ["ProtectProc", "ProcSubset"];

/** A systemd that refuses a transient unit with a setting that it does not know, as `systemd-run` does. */
function machine(unknown: readonly string[], list: Partial<ToolRun> = {}) {
  const text = new TextEncoder();
  const known = [...SETTINGS, "RuntimeMaxSec"].filter((name) => !unknown.includes(name));
  const dump = `[Unit]\nUser=STRING\n\n[Service]\n${known.map((name) => `${name}=OTHER\n`).join("")}\n[Install]\n`;
  const tool: SystemTool = (program, args) => {
    const run = { end: "exit", exitCode: 0, message: "", stdout: text.encode("") } as const;
    if (program === "/lib/systemd/systemd") return Promise.resolve({ ...run, stdout: text.encode(dump), ...list });
    return Promise.resolve(args.includes("cat") ? { ...run, stdout: text.encode(UNIT) } : run);
  };
  const given: string[] = [];
  const run = ({ args }: { readonly args: readonly string[] }): Promise<RunOutcome> => {
    given.push(...args.flatMap((arg) => /^--property=(\w+)=/.exec(arg)?.[1] ?? []));
    const refused = given.find((name) => unknown.includes(name));
    const stderr = text.encode(refused === undefined ? "" : `Unknown assignment: ${refused}=\n`);
    const exitCode = refused === undefined ? 0 : 1;
    return Promise.resolve({ end: "exit", exitCode, stderr, stdout: text.encode("report"), durationMs: 1 });
  };
  return { given, runner: transientRunner({ tool, run }) };
}

const BOUNDS = { timeoutMs: 1_000, signal: new AbortController().signal };

Deno.test("a self-test has every setting of the agent's sandbox that systemd knows, and none that it would refuse", async () => {
  for (const unknown of [[], NEWER]) {
    const { given, runner } = machine(unknown);
    const { end, exitCode } = await runner("/agent", ["--self-test"], BOUNDS);
    assertEquals([end, exitCode], ["exit", 0]);
    for (const name of ["User", "ProtectSystem", "SystemCallFilter", ...NEWER]) {
      assertEquals(given.includes(name), !unknown.includes(name), name);
    }
  }
});

Deno.test("a truncated list of known settings drops none, so a candidate never runs without its user", async () => {
  const cut = new TextEncoder().encode("[Service]\nType=OTHER\n");
  const broken: Partial<ToolRun>[] = [{ end: "late", stdout: cut }, { exitCode: 1, stdout: cut }, {
    stdout: new Uint8Array(),
  }];
  for (const list of broken) {
    const { given, runner } = machine([], list);
    await runner("/agent", [], BOUNDS);
    assert(given.includes("User"));
  }
  const { runner } = machine(NEWER, { exitCode: 1 });
  await assertRejects(() => runner("/agent", [], BOUNDS), FleetError, "Unknown assignment: ProtectProc=");
});

const FILES = `# /etc/systemd/system/fleet-agent.service
[Unit]
Description=agent
[Service]
Type=notify
User = fleet-agent
ExecStart=/usr/local/bin/fleet-agent \\
  --config x
Environment=BOOT=%b "PERCENT=50%%"
SystemCallFilter=@system-service \\
# a comment in between
  @pkey
; another
RestartSec=3s
WatchdogSec=60s
CapabilityBoundingSet=
Slice=%j.slice
ReadOnlyPaths=%E/x

# /etc/systemd/system/fleet-agent.service.d/proxy.conf
[Service]
Environment=HTTPS_PROXY=http://proxy:3128
[Install]
WantedBy=multi-user.target
`;

Deno.test("sandboxSettings() keeps user, sandbox and environment, drop-ins included, in order", () => {
  assertEquals(sandboxSettings(FILES, { b: "0123" }), [
    "User=fleet-agent",
    'Environment=BOOT=0123 "PERCENT=50%"',
    "SystemCallFilter=@system-service  @pkey",
    "CapabilityBoundingSet=",
    "Environment=HTTPS_PROXY=http://proxy:3128",
  ]);
});

Deno.test("sandboxSettings() of the agent's own unit include no lifecycle settings", async () => {
  const text = await Deno.readTextFile(new URL("../../../deploy/systemd/fleet-agent.service", import.meta.url));
  const names = sandboxSettings(text, { b: "0123" }).map((setting) => setting.slice(0, setting.indexOf("=")));
  for (const name of ["Type", "ExecStart", "Restart", "RestartSec", "TimeoutStartSec", "WatchdogSec", "NotifyAccess"]) {
    assert(!names.includes(name), name);
  }
  for (const name of ["User", "Environment", "ProtectSystem", "SystemCallFilter", "UMask", "StateDirectory"]) {
    assert(names.includes(name), name);
  }
});
