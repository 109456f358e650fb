import { assertEquals, assertStringIncludes } from "@std/assert";
import { dirname } from "node:path";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { silentLogger } from "../../../lib/log.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import type { UnitCommandRun } from "../ports.ts";
import { ScriptGuard } from "./script_guard.ts";

const RECORD = "/etc/harmony-fleet-upgrade/record";
const BROUGHT = "/etc/harmony-fleet-upgrade/brought";
const SCRIPT = "/run/harmony-fleet/upgrade-guard.sh";

async function guardWith(files: Record<string, string>, end: Partial<UnitCommandRun> = {}): Promise<ScriptGuard> {
  const fs = new MemoryFileSystem();
  for (const [path, text] of Object.entries(files)) {
    await fs.makeDirectory(dirname(path), 0o700);
    await replaceFile(fs, path, new TextEncoder().encode(text), { mode: 0o600 });
  }
  const command = () => Promise.resolve({ command: "sh", stdout: "", lines: [], succeeded: true, ...end });
  return new ScriptGuard({ fs, log: silentLogger, command, script: () => "true" });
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

Deno.test("readAgentStart() counts from the start of systemd, and knows nothing before the agent is ready", async () => {
  const read = async (stdout: string) => (await guardWith({}, { stdout })).readAgentStart(new AbortController().signal);
  assertEquals(await read("b-1\n2000000\n9500000\n"), { bootId: "b-1", readySeconds: 7.5 });
  for (const stdout of ["b-1\n2000000\n0\n", "b-1\n", ""]) assertEquals(await read(stdout), undefined);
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
