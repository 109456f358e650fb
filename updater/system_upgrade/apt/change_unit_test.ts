import { assert, assertEquals, assertRejects } from "@std/assert";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import type { ToolRun } from "../../services/systemd/system_tool.ts";
import { type ChangeEnd, runChange, type UnitChange } from "./change_unit.ts";
import { UNIT_STARTS_MAX } from "./unit_command.ts";

const CHANGE: UnitChange = {
  unit: "fleet-system-upgrade-x.service",
  statePath: "/state/x",
  words: ["apt-get", "full-upgrade"],
  timeoutMs: 60_000,
};

/** A machine whose units a test moves by hand. */
class Machine {
  readonly disk = new MemoryFileSystem();
  readonly clock = new FakeClock();
  active: "inactive" | "active" | "failed" = "inactive";
  starts: string[][] = [];
  /** Whether systemd starts the unit. */
  refuses = false;
  /** Starts that come to nothing, first of all. */
  lostStarts = 0;
  /** Whether systemd answers. */
  silent = false;
  journal = "";

  readonly tool = (program: string, args: readonly string[]): Promise<ToolRun> => {
    const run = (exitCode: number, text = ""): Promise<ToolRun> =>
      Promise.resolve({ end: "exit", exitCode, stdout: new TextEncoder().encode(text), message: text });
    if (this.silent) return Promise.resolve({ end: "late", exitCode: -1, stdout: new Uint8Array(), message: "late" });
    if (program === "journalctl") return run(0, args.includes("--sync") ? "" : this.journal);
    if (program === "systemd-run") {
      this.starts.push([...args]);
      if (this.refuses) return run(1, "refused");
      if (this.starts.length <= this.lostStarts) return run(0);
      this.active = "active";
      return run(0);
    }
    return run(0, args.includes("show") ? `ActiveState=${this.active}\n` : "");
  };

  async leave(text: string): Promise<void> {
    await this.disk.makeDirectory("/state", 0o700);
    await replaceFile(this.disk, "/state/x", new TextEncoder().encode(`${text.padEnd(63)}\n`), { mode: 0o600 });
  }

  run(signal = new AbortController().signal): Promise<ChangeEnd> {
    return runChange({ fs: this.disk, clock: this.clock, tool: this.tool }, CHANGE, signal);
  }

  until(running: Promise<ChangeEnd>): Promise<ChangeEnd> {
    return this.clock.advanceUntil(running, 60_000);
  }
}

async function ready(): Promise<Machine> {
  const machine = new Machine();
  await machine.disk.makeDirectory("/state", 0o700);
  return machine;
}

Deno.test("runChange() starts the unit once and reads its result", async () => {
  const machine = await ready();
  const running = machine.run();
  await machine.clock.advance(3_000);
  await machine.leave("begun");
  await machine.clock.advance(3_000);
  await machine.leave("0");
  machine.active = "inactive";
  assertEquals((await machine.until(running)).succeeded, true);
  assertEquals(machine.starts.length, 1);
  const args = machine.starts[0] ?? [];
  assert(args.includes("--property=KillMode=mixed") && args.includes("--unit=fleet-system-upgrade-x.service"));
  for (const word of args) assert(!/\$\{|\$\$/.test(word), word);
});

Deno.test("runChange() waits for a unit that an earlier updater started, and never restarts it", async () => {
  const machine = await ready();
  machine.active = "active";
  await machine.leave("begun");
  const running = machine.run();
  await machine.clock.advance(5_000);
  await machine.leave("100");
  machine.active = "failed";
  machine.journal = "E: Sub-process /usr/bin/dpkg returned an error code (1)\n";
  const end = await machine.until(running);
  assertEquals([end.succeeded, end.exitCode, end.lines.length, machine.starts.length], [false, 100, 1, 0]);
});

Deno.test("runChange() reads a result that was left while no updater ran", async () => {
  const machine = await ready();
  await machine.leave("0");
  assertEquals((await machine.until(machine.run())).succeeded, true);
  assertEquals(machine.starts.length, 0);
});

Deno.test("runChange() reports a unit that was killed", async () => {
  const killed = await ready();
  await killed.leave("begun");
  assertEquals((await killed.until(killed.run())).lines.at(-1), "its unit ended without a result");
  assertEquals(killed.starts.length, 0);
});

Deno.test("runChange() retries a lost start up to the limit", async () => {
  for (const lostStarts of [UNIT_STARTS_MAX - 1, UNIT_STARTS_MAX]) {
    const machine = await ready();
    machine.lostStarts = lostStarts;
    const running = machine.run();
    await machine.clock.advance(10_000);
    assertEquals(machine.starts.length, UNIT_STARTS_MAX);
    if (lostStarts < UNIT_STARTS_MAX) await machine.leave("0");
    const end = await machine.until(running);
    assertEquals(end.succeeded, lostStarts < UNIT_STARTS_MAX);
    if (!end.succeeded) assertEquals(end.lines, ["fleet-system-upgrade-x.service exited before running its command"]);
  }
});

Deno.test("runChange() distinguishes what ended a command: its time limit, the OOM killer, a signal, itself", async () => {
  const left: Readonly<Record<string, Partial<ChangeEnd>>> = {
    "124": { timedOut: true },
    "137 late": { timedOut: true },
    "137 memory": { signal: "SIGKILL", outOfMemory: true },
    "100 memory": { exitCode: 100, outOfMemory: true },
    "137": { signal: "SIGKILL" },
    "100": { exitCode: 100 },
  };
  for (const [text, expected] of Object.entries(left)) {
    const machine = await ready();
    await machine.leave(text);
    const { command: _command, succeeded, lines: _lines, ...how } = await machine.until(machine.run());
    assertEquals([succeeded, how], [false, expected], text);
  }
});

/** In the place of `cat`: the kernel reports one more OOM kill each time that it is asked. */
const MEMORY_SHORT = `#!/bin/sh
echo >>"$0.asked"; echo "oom_kill $(wc -l <"$0.asked")"
`;

/** Runs what the unit runs, as this machine's processes, and gives what it leaves. */
async function leftByScript(command: string, limitS: number, memoryShort = false): Promise<string> {
  const machine = await ready();
  const stopping = new AbortController();
  const running = machine.run(stopping.signal);
  await machine.clock.advance(2_000);
  stopping.abort(new Error("enough"));
  await assertRejects(() => machine.until(running));
  const [program = "", ...args] = (machine.starts[0] ?? []).slice((machine.starts[0] ?? []).indexOf("--") + 1);
  const folder = await Deno.makeTempDir();
  try {
    const words = args.slice(0, 3).concat(`${folder}/state`, `${limitS}`, "1", "sh", "-c", command);
    if (memoryShort) await Deno.writeTextFile(`${folder}/cat`, MEMORY_SHORT, { mode: 0o755 });
    // The script syncs the whole file system of `/boot`, which would be that of the test's host.
    await Deno.symlink("/bin/true", `${folder}/sync`);
    await new Deno.Command(program, { args: words, env: { PATH: `${folder}:/usr/bin:/bin` } }).output();
    const text = await Deno.readTextFile(`${folder}/state`);
    assertEquals(text.length, 64);
    return text.trim();
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

Deno.test("a change's script records its exit code, and who sent a KILL", async () => {
  assertEquals(await leftByScript("exit 0", 60), "0");
  assertEquals(await leftByScript("exit 100", 60), "100");
  assertEquals(await leftByScript("sleep 60", 1), "124");
  assertEquals(await leftByScript("trap '' TERM; sleep 60 & wait; wait", 1), "137 late");
  assertEquals(await leftByScript("kill -KILL $$", 60), "137");
  assertEquals(await leftByScript("kill -KILL $$", 60, true), "137 memory");
  // dpkg or a script of a package was killed, and apt reported it.
  assertEquals(await leftByScript("exit 100", 60, true), "100 memory");
  assertEquals(await leftByScript("exit 0", 60, true), "0");
});

Deno.test("runChange() reports that systemd refuses the unit, and waits for a systemd that does not answer", async () => {
  const refused = await ready();
  refused.refuses = true;
  const { begun, lines } = await refused.until(refused.run());
  assertEquals([begun, lines], [false, ["systemd cannot start fleet-system-upgrade-x.service: refused"]]);
  const machine = await ready();
  machine.silent = true;
  const running = machine.run();
  await machine.clock.advance(10_000);
  assertEquals(machine.starts.length, 0);
  machine.silent = false;
  await machine.clock.advance(2_000);
  assertEquals(machine.starts.length, 1);
  await machine.leave("0");
  assertEquals((await machine.until(running)).succeeded, true);
});

Deno.test("runChange() stops waiting when the updater stops, and leaves the unit running", async () => {
  const machine = await ready();
  const stopping = new AbortController();
  const running = machine.run(stopping.signal);
  await machine.clock.advance(2_000);
  stopping.abort(new Error("stopping"));
  await assertRejects(() => machine.until(running), Error, "stopping");
  assertEquals([machine.active, machine.starts.length], ["active", 1]);
});
