import { assertEquals, assertStringIncludes } from "@std/assert";
import { dirname } from "node:path";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { silentLogger } from "../../../lib/log.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import type { SystemTool } from "../../services/systemd/system_tool.ts";
import type { UnitCommandRun } from "../ports.ts";
import { ScriptGuard } from "./script_guard.ts";

const RECORD = "/etc/harmony-fleet-upgrade/record";
const BROUGHT = "/etc/harmony-fleet-upgrade/brought";
const SCRIPT = "/run/harmony-fleet/upgrade-guard.sh";

const unexpected = () => Promise.reject(new Error("unexpected call"));

async function guardWith(files: Record<string, string>, end: Partial<UnitCommandRun> = {}): Promise<ScriptGuard> {
  const fs = new MemoryFileSystem();
  for (const [path, text] of Object.entries(files)) {
    await fs.makeDirectory(dirname(path), 0o700);
    await replaceFile(fs, path, new TextEncoder().encode(text), { mode: 0o600 });
  }
  const command = () => Promise.resolve({ command: "sh", stdout: "", lines: [], succeeded: true, ...end });
  return new ScriptGuard({ fs, log: silentLogger, command, tool: unexpected, script: () => "true" });
}

Deno.test("the trial is off, and has no record, until its files exist", async () => {
  const guard = await guardWith({});
  assertEquals([await guard.readSetting(), await guard.read()], ["off", null]);
});

Deno.test("the mark says whether root has asked for the trial, without which a Raspberry Pi has none", async () => {
  const pi = { "/boot/firmware/config.txt": "" };
  const cases = [
    ["", {}, "requested"],
    ["", pi, "requested"],
    ["default\n", {}, "default"],
    ["default\n", pi, "off"],
    ["default\n", { "/boot/config.txt": "" }, "off"],
    ["default\n", { ...pi, "/boot/grub/grub.cfg": "" }, "default"],
  ] as const;
  for (const [mark, files, setting] of cases) {
    const guard = await guardWith({ "/etc/harmony-fleet/upgrade-trial": mark, ...files });
    assertEquals(await guard.readSetting(), setting);
  }
});

Deno.test("read() lists each undone version once, and skips lines that are no version", async () => {
  const guard = await guardWith({
    [RECORD]: "verdict=undecided\ntask=t-1\ncause=a=b\nis_suspect=yes\nobstacle=\n",
    [BROUGHT]: "libstdc++6 amd64 1:2~a+b-1\nlibstdc++6 i386 1:2~a+b-1\n* all *\ntorn amd",
  });
  const brought = [{ name: "libstdc++6", version: "1:2~a+b-1" }];
  const fields = { task: "t-1", cause: "a=b", isSuspect: true, isLong: false };
  assertEquals(await guard.read(), { verdict: "undecided", ...fields, brought });
});

/** Reads the agent's start from a systemd that prints these times, or times out for `null`. No unit may be started. */
function readAgentStart(systemdUs: string | null, agentUs: string | null) {
  const tool: SystemTool = (_program, args) => {
    const text = args.includes("fleet-agent.service") ? agentUs : systemdUs;
    const stdout = new TextEncoder().encode(`${text ?? ""}\n`);
    return Promise.resolve({ end: text === null ? "late" : "exit", exitCode: 0, stdout, message: "" });
  };
  const options = { fs: new MemoryFileSystem(), log: silentLogger, script: () => "true" };
  const guard = new ScriptGuard({ ...options, command: unexpected, tool, bootId: "b-1" });
  return guard.readAgentStart(new AbortController().signal);
}

Deno.test("readAgentStart() counts from the start of systemd, and leaves the unit of a task's steps alone", async () => {
  assertEquals(await readAgentStart("2000000", "9500000"), { bootId: "b-1", readySeconds: 7.5 });
});

Deno.test("readAgentStart() knows nothing before the agent is ready, or if systemd does not answer", async () => {
  const cases = [["2000000", "0"], ["0", "0"], ["2000000", null], [null, "9500000"], ["", "9500000"]] as const;
  for (const [systemdUs, agentUs] of cases) assertEquals(await readAgentStart(systemdUs, agentUs), undefined);
});

Deno.test("a record that is empty, unknown or unreadable accepts nothing", async () => {
  const cases = [["", "undecided"], ["verdict=novel", "undecided"], ["x".repeat(2 ** 20 + 1), "pending"]] as const;
  for (const [text, verdict] of cases) {
    const guard = await guardWith({ [RECORD]: text });
    assertEquals((await guard.read())?.verdict, verdict);
  }
});

Deno.test("keep() says why the guard has failed", async () => {
  const keep = async (guard: Promise<ScriptGuard>) => await (await guard).keep("t-1", new AbortController().signal);
  const files = { [SCRIPT]: "" };
  assertEquals(await keep(guardWith(files)), undefined);
  assertEquals(await keep(guardWith(files, { succeeded: false, lines: ["first", "last"] })), "last");
  assertEquals(await keep(guardWith(files, { succeeded: false, timedOut: true })), "the guard timed out");
  assertStringIncludes(await keep(guardWith({})) ?? "", dirname(SCRIPT));
});
