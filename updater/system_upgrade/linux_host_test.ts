import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import { silentLogger } from "../../lib/log.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { REBOOT_RETRY_MS, REBOOT_RETRY_WINDOW_MS } from "../config.ts";
import { SYSTEM_TOOL_OUTPUT_MAX_BYTES, type ToolRun } from "../services/systemd/system_tool.ts";
import { LinuxHost, parseInhibitors, REBOOT_UNDER_WAY_MS } from "./linux_host.ts";

/** A machine that goes down, or does not, some time after it was told to. */
function machine({ inhibited = false, refused = false, delayMs = 0, dpkgRunsMs = 0, hasPerl = true }) {
  const clock = new FakeClock();
  const disk = new MemoryFileSystem();
  let orderedMs = Number.POSITIVE_INFINITY;
  let orders = 0;
  const dpkgEndMs = clock.monotonicMs() + dpkgRunsMs;
  const answer = (text: string): Promise<ToolRun> =>
    Promise.resolve({ end: "exit", exitCode: 0, stdout: new TextEncoder().encode(`${text}\n`), message: "" });
  const host = new LinuxHost({
    fs: disk,
    clock,
    log: silentLogger,
    tool: (program, args) => {
      if (program === "perl") {
        if (!hasPerl) return Promise.resolve({ end: "broken", exitCode: -1, stdout: new Uint8Array(), message: "" });
        return answer(clock.monotonicMs() < dpkgEndMs ? "dpkg (pid 812)" : "");
      }
      if (args.includes("ListInhibitors")) {
        return answer(inhibited ? 'a(ssssuu) 1 "shutdown" "lab" "busy" "block" 0 7' : "a(ssssuu) 0");
      }
      const isOrdered = clock.monotonicMs() >= orderedMs;
      if (program === "busctl") return answer(isOrdered ? "b true" : "b false");
      return answer(clock.monotonicMs() >= orderedMs + delayMs ? "stopping" : "running");
    },
    command: (words) => {
      orders++;
      // Whoever is logged in must not matter, on any systemd.
      assertEquals(words, ["systemctl", "reboot", "--no-ask-password", "-i"]);
      if (!refused) orderedMs = clock.monotonicMs();
      const lines = refused ? ["Access denied"] : [];
      return Promise.resolve({ command: "systemctl reboot", stdout: "", succeeded: !refused, lines });
    },
    deviceOf: (path) => Promise.resolve(path === "/boot/firmware" ? null : path === "/boot" ? 2 : 1),
  });
  return { clock, disk, host, orders: () => orders };
}

const NEVER = new AbortController().signal;

Deno.test("reboot() gives the agent two seconds to report the reboot", async () => {
  const { clock, host, orders } = machine({});
  const running = host.reboot(NEVER);
  await clock.advance(1_999);
  assertEquals(orders(), 0);
  await clock.advance(1);
  assertEquals(orders(), 1);
  await clock.advanceUntil(running, 2 * REBOOT_UNDER_WAY_MS);
});

Deno.test("reboot() orders nothing if the updater is stopped in those two seconds", async () => {
  const { clock, host, orders } = machine({});
  const stopping = new AbortController();
  const ended = assertRejects(() => host.reboot(stopping.signal));
  await clock.advance(1_000);
  stopping.abort();
  await ended;
  assertEquals(orders(), 0);
});

Deno.test("reboot() retries while it is refused, then fails", async () => {
  const { clock, host, orders } = machine({ refused: true });
  const result = await clock.advanceUntil(host.reboot(NEVER), 2 * REBOOT_RETRY_WINDOW_MS);
  assertEquals(result.ok ? "ok" : result.failure.reason, "RebootRefused");
  if (!result.ok) assertStringIncludes(result.failure.error, "Access denied");
  assertEquals(orders() > 10, true);
});

Deno.test("reboot() respects an inhibitor and names it", async () => {
  const { clock, host, orders } = machine({ inhibited: true });
  const result = await clock.advanceUntil(host.reboot(NEVER), 2 * REBOOT_RETRY_WINDOW_MS);
  assertEquals(result.ok ? "ok" : result.failure.error, "the device was not rebooted: inhibited by lab (busy)");
  assertEquals(orders(), 0);
});

Deno.test("reboot() waits until dpkg has ended", async () => {
  const { clock, host, orders } = machine({ dpkgRunsMs: 60_000 });
  const running = host.reboot(NEVER);
  await clock.advance(59_000);
  assertEquals(orders(), 0);
  await clock.advance(REBOOT_RETRY_MS);
  assertEquals(orders(), 1);
  await clock.advanceUntil(running, 2 * REBOOT_UNDER_WAY_MS);
});

Deno.test("reboot() fails and names dpkg if dpkg does not end", async () => {
  const { clock, host, orders } = machine({ dpkgRunsMs: Infinity });
  const result = await clock.advanceUntil(host.reboot(NEVER), 2 * REBOOT_RETRY_WINDOW_MS);
  const error = "the device was not rebooted: the package database is locked by dpkg (pid 812)";
  assertEquals([result.ok ? "ok" : result.failure.error, orders()], [error, 0]);
});

Deno.test("reboot() goes ahead if it cannot look at dpkg's locks", async () => {
  const { clock, host, orders } = machine({ hasPerl: false });
  await clock.advanceUntil(host.reboot(NEVER), 2 * REBOOT_UNDER_WAY_MS);
  assertEquals(orders(), 1);
});

Deno.test("reboot() waits for shutdown once it has begun, even if inhibitors delay it", async () => {
  for (const delayMs of [0, 5_000]) {
    const { clock, host, orders } = machine({ delayMs });
    let settled = false;
    const running = host.reboot(NEVER);
    running.then(() => settled = true);
    await clock.advance(REBOOT_UNDER_WAY_MS - 10_000);
    assertEquals([settled, orders()], [false, 1]);
    const result = await clock.advanceUntil(running, REBOOT_UNDER_WAY_MS);
    assertEquals(result.ok ? "ok" : result.failure.reason, "RebootRefused");
  }
});

Deno.test("spaces() queries the existing file systems, and a reboot is due when the system says so", async () => {
  const { disk, host } = machine({});
  for (const path of ["/usr", "/var/cache/apt/archives", "/boot"]) await disk.makeDirectory(path, 0o755);
  assertEquals((await host.spaces()).map(({ path, device }) => `${path} ${device}`), [
    "/ 1",
    "/usr 1",
    "/var 1",
    "/var/cache/apt/archives 1",
    "/boot 2",
  ]);
  // Links, as Debian has them to the newest kernel, take no room.
  await replaceFile(disk, "/boot/initrd.img-6.1.0-28-amd64", new Uint8Array(7), { mode: 0o600 });
  await disk.symlink("initrd.img-6.1.0-28-amd64", "/boot/initrd.img");
  assertEquals((await host.spaces()).at(-1)?.boot, { kernelBytes: 0, initrdBytes: 7 });
  assertEquals(await host.isRebootDue(), false);
  await disk.makeDirectory("/run", 0o755);
  const file = await disk.create("/run/reboot-required", 0o644);
  await file.close();
  assertEquals(await host.isRebootDue(), true);
});

Deno.test("parseInhibitors() names only the inhibitors that block a shutdown", () => {
  const listed = 'a(ssssuu) 4 "sleep" "NetworkManager" "needs to turn off networks" "delay" 0 401 ' +
    '"handle-power-key:shutdown:sleep" "lab" "a \\"long\\" copy" "block" 0 77 "shutdown" "apt" "asks" "delay" 0 78 ' +
    '"handle-lid-switch" "desktop" "has a screen" "block" 1000 79';
  assertEquals(parseInhibitors(listed), ['lab (a \\"long\\" copy)']);
  assertEquals([parseInhibitors("a(ssssuu) 0"), parseInhibitors("")], [[], []]);
});

Deno.test("parseInhibitors() parses the largest tool output in linear time", () => {
  const inhibitor = (why: string) => `"shutdown" "lab" "${why}" "block" 0 77`;
  // Every quote could begin a text: a reader that went back for each of them would take hours.
  const quotes = '\\"'.repeat(SYSTEM_TOOL_OUTPUT_MAX_BYTES / 2);
  const named = parseInhibitors(`a(ssssuu) 1 ${inhibitor(quotes)}`.slice(0, SYSTEM_TOOL_OUTPUT_MAX_BYTES));
  assertEquals(named, []);
  const rest = SYSTEM_TOOL_OUTPUT_MAX_BYTES - `a(ssssuu) 1 ${inhibitor("")}`.length;
  const whole = `a(ssssuu) 1 ${inhibitor(quotes.slice(0, rest - rest % 2))}`;
  assertEquals(parseInhibitors(whole).map((text) => text.length), ["lab ()".length + rest - rest % 2]);
});
