import { assert, assertEquals } from "@std/assert";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { FETCH_OUTAGE_MAX_MS } from "../../../lib/http/fetch_run.ts";
import { silentLogger } from "../../../lib/log.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { APT_FETCH_RETRY_MS, APT_LOCK_TIMEOUT_MS } from "../../config.ts";
import type { CommandWords, PackageManager, UnitCommandRun } from "../ports.ts";
import { commandName } from "./apt_commands.ts";
import { APT_FETCH_TRIES_MAX, AptPackageManager } from "./apt_package_manager.ts";

/** How a command of the test ends: its exit code, and what it prints. */
type Answer = readonly [exitCode: number, output: string];

/** An apt whose commands end as a test says. `files` has the sizes of what it has fetched. */
function scripted(answers: (name: string, times: number) => Answer, system: "running" | "stopping" = "running") {
  const clock = new FakeClock();
  const disk = new MemoryFileSystem();
  const calls: string[] = [];
  const starts: (readonly string[])[] = [];
  const files = new Map<string, number>();
  const command = (words: CommandWords): Promise<UnitCommandRun> => {
    if (commandName(words) === "find") {
      const lines = [...files].map(([name, sizeBytes]) => `${sizeBytes} ${name}`);
      return Promise.resolve({ command: "find", exitCode: 0, stdout: lines.join("\n"), lines, succeeded: true });
    }
    const name = words.includes("--simulate")
      ? "simulate"
      : words.includes("--print-uris")
      ? "uris"
      : commandName(words);
    calls.push(name);
    const [exitCode, stdout] = answers(name, calls.filter((call) => call === name).length);
    const lines = stdout.split("\n").filter((line) => line !== "");
    return Promise.resolve({ command: name, exitCode, stdout, lines, succeeded: exitCode === 0 });
  };
  const packages: PackageManager = new AptPackageManager({
    fs: disk,
    paths: { systemUpgradeDirectory: "/state/system-upgrade" },
    clock,
    log: silentLogger,
    // Every unit has ended.
    tool: (program, args) => {
      if (program === "systemd-run") starts.push(args);
      const says = args.includes("show") ? "ActiveState=inactive" : args.includes("is-system-running") ? system : "";
      const stdout = new TextEncoder().encode(`${says}\n`);
      return Promise.resolve({ end: "exit", exitCode: 0, stdout, message: "" });
    },
    command,
  });
  return { clock, disk, calls, files, starts, packages };
}

const NEVER = new AbortController().signal;
const REFRESH_CALLS = ["apt-get update", "apt-get autoclean", "apt-get indextargets"];
const LOCKED = "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 7 (apt-get)\n";
const DOWN = "E: Failed to fetch http://127.0.0.1/dists/stable/InRelease  503\n";

Deno.test("inspect() reports read-only directories and unfinished packages, and fails if dpkg does", async () => {
  const dirty = scripted((name) => name === "dpkg-query --show" ? [0, "iU lab-app\n"] : [0, "/boot\n"]);
  assertEquals(await dirty.packages.inspect(NEVER), {
    ok: true,
    value: { readOnly: ["/boot"], unfinished: ["lab-app"] },
  });
  const clean = scripted(() => [0, ""]);
  assertEquals(await clean.packages.inspect(NEVER), { ok: true, value: { readOnly: [], unfinished: [] } });
  const broken = scripted((name) =>
    name === "dpkg-query --show" ? [2, "dpkg-query: error: parsing file '/var/lib/dpkg/status'\n"] : [0, ""]
  );
  const result = await broken.packages.inspect(NEVER);
  assertEquals(result.ok ? "ok" : result.failure.reason, "DpkgBroken");
});

Deno.test("inspect() waits for another package manager on request, up to the lock timeout", async () => {
  const unfinished = async (busyLooks: number, waits: boolean) => {
    const { clock, packages } = scripted((name, times) =>
      name === "dpkg-query --show" && times <= busyLooks ? [0, "iU lab-other\n"] : [0, ""]
    );
    const result = await clock.advanceUntil(packages.inspect(NEVER, { waits }), 2 * APT_LOCK_TIMEOUT_MS);
    return result.ok ? result.value.unfinished : result.failure.reason;
  };
  assertEquals([await unfinished(3, true), await unfinished(3, false)], [[], ["lab-other"]]);
  assertEquals(await unfinished(Number.POSITIVE_INFINITY, true), ["lab-other"]);
});

Deno.test("refresh() waits for the index lock up to the limit, which apt itself does not", async () => {
  const held = scripted(() => [100, LOCKED]);
  const startMs = held.clock.monotonicMs();
  const result = await held.clock.advanceUntil(held.packages.refresh(NEVER), 2 * APT_LOCK_TIMEOUT_MS);
  assertEquals(result.ok ? "ok" : result.failure.reason, "LockTimeout");
  const waitedMs = held.clock.monotonicMs() - startMs;
  assert(waitedMs >= APT_LOCK_TIMEOUT_MS && waitedMs <= APT_LOCK_TIMEOUT_MS + APT_FETCH_RETRY_MS, `${waitedMs}`);
  const released = scripted((_, times) => times < 3 ? [100, LOCKED] : [0, ""]);
  assertEquals((await released.clock.advanceUntil(released.packages.refresh(NEVER), APT_LOCK_TIMEOUT_MS)).ok, true);
});

Deno.test("download() waits as long for the archives lock, counted from when it first meets it", async () => {
  const archives = LOCKED.replace("lists/lock", "cache/apt/archives/lock");
  const held = scripted((name) => name === "apt-get update" ? [0, ""] : [100, archives]);
  const result = await held.clock.advanceUntil(held.packages.download(NEVER), 2 * APT_LOCK_TIMEOUT_MS);
  assertEquals(result.ok ? "ok" : result.failure.reason, "LockTimeout");
  assert(held.clock.monotonicMs() >= APT_LOCK_TIMEOUT_MS, `${held.clock.monotonicMs()}`);
  const busy = scripted((_, times) => times === 1 ? [100, DOWN] : times === 2 ? [100, archives] : [0, ""]);
  assertEquals((await busy.clock.advanceUntil(busy.packages.download(NEVER), APT_LOCK_TIMEOUT_MS)).ok, true);
});

Deno.test("download() refreshes the index before retrying an archive that the mirror lacks", async () => {
  const gone = "E: Failed to fetch http://127.0.0.1/pool/lab_1.deb  404  Not Found\n";
  const { calls, clock, packages } = scripted((name, times) =>
    name === "apt-get full-upgrade" && times === 1 ? [100, gone] : [0, ""]
  );
  assertEquals((await clock.advanceUntil(packages.download(NEVER), 600_000)).ok, true);
  assertEquals(calls, ["apt-get full-upgrade", "apt-get update", "apt-get full-upgrade"]);
});

Deno.test("a site's hook that fails after apt's work does not undo it", async () => {
  const hook =
    "E: Problem executing scripts APT::Update::Post-Invoke-Success 'x'\nE: Sub-process returned an error code\n";
  const { calls, packages } = scripted((name) => name === "apt-get update" ? [100, hook] : [0, ""]);
  assertEquals([(await packages.refresh(NEVER)).ok, calls], [true, REFRESH_CALLS]);
});

Deno.test("a failure during system shutdown is blamed on the shutdown, and is not retried", async () => {
  const { calls, packages } = scripted(() => [100, DOWN], "stopping");
  const result = await packages.refresh(NEVER);
  assertEquals([result.ok ? "ok" : result.failure.reason, calls], ["Interrupted", ["apt-get update"]]);
});

Deno.test("refresh() retries a mirror that is down, but not an unsigned one", async () => {
  const down = scripted(() => [100, DOWN]);
  const result = await down.clock.advanceUntil(down.packages.refresh(NEVER), 600_000);
  assertEquals([result.ok, down.calls.length], [false, APT_FETCH_TRIES_MAX]);
  const back = scripted((_, times) => times < APT_FETCH_TRIES_MAX ? [100, DOWN] : [0, ""]);
  assertEquals((await back.clock.advanceUntil(back.packages.refresh(NEVER), 600_000)).ok, true);
  const unsigned = scripted(() => [100, "E: The repository 'http://127.0.0.1 stable InRelease' is not signed.\n"]);
  await unsigned.packages.refresh(NEVER);
  assertEquals(unsigned.calls, ["apt-get update", "apt-get indextargets"]);
  const broken = scripted((_, times) =>
    times < 2 ? [100, "E: Failed to fetch http://127.0.0.1/pool/x.deb  503\n"] : [0, ""]
  );
  assertEquals((await broken.clock.advanceUntil(broken.packages.download(NEVER), 600_000)).ok, true);
  const full = scripted(() => [100, "E: You don't have enough free space in /var/cache/apt/archives/.\n"]);
  await full.packages.download(NEVER);
  assertEquals(full.calls.length, 1);
});

const CUT = "E: Failed to fetch http://127.0.0.1/pool/lab_2_all.deb  Connection failed [IP: 127.0.0.1 80]\n";
const DAY_MS = 24 * 3_600_000;

/**
 * Runs a step whose tries fail, until the one that `sizeAfter` has no size for.
 *
 * @param sizeAfter The size of the partial file after each try, counted from 1. It begins with 1,000 bytes
 */
async function fetchInParts(step: "refresh" | "download", sizeAfter: (tries: number) => number | null, output = CUT) {
  const fetching = step === "refresh" ? "apt-get update" : "apt-get full-upgrade";
  const { calls, clock, files, packages } = scripted((name, times) => {
    const sizeBytes = name === fetching ? sizeAfter(times) : null;
    if (sizeBytes === null) return [0, ""];
    files.set("partial", sizeBytes);
    return [100, output];
  });
  files.set("partial", 1_000);
  const { ok } = await clock.advanceUntil(packages[step](NEVER), DAY_MS);
  return { ok, calls, tries: calls.filter((name) => name === fetching).length };
}

for (const step of ["refresh", "download"] as const) {
  Deno.test(`${step}() finishes on a link that keeps breaking, as long as its tries bring bytes`, async () => {
    const { ok, tries } = await fetchInParts(step, (tries) => tries < 50 ? 1_000 + tries : null);
    assertEquals([ok, tries], [true, 50]);
  });

  Deno.test(`${step}() waits out an outage once bytes have come, up to the limit`, async () => {
    const outageTries = FETCH_OUTAGE_MAX_MS / APT_FETCH_RETRY_MS;
    assertEquals((await fetchInParts(step, (tries) => tries <= outageTries ? 2_000 : null)).ok, true);
    const lasting = await fetchInParts(step, () => 2_000);
    assertEquals([lasting.ok, lasting.tries], [false, outageTries + APT_FETCH_TRIES_MAX]);
  });

  Deno.test(`${step}() takes neither an earlier run's file nor one that starts over for progress`, async () => {
    for (const sizeAfter of [() => 1_000, (tries: number) => tries % 2 * 900]) {
      const { ok, tries } = await fetchInParts(step, sizeAfter);
      assertEquals([ok, tries], [false, APT_FETCH_TRIES_MAX]);
    }
  });
}

Deno.test("a source that answers shows that there is no outage to wait for", async () => {
  const oneIsDead = `Hit:1 http://127.0.0.1 stable InRelease\n${CUT}`;
  for (const [step, output] of [["refresh", oneIsDead], ["download", DOWN]] as const) {
    const { ok, tries } = await fetchInParts(step, () => 2_000, output);
    assertEquals([ok, tries], [false, 1 + APT_FETCH_TRIES_MAX], step);
  }
});

Deno.test("download() spends nothing on the index when only the link has broken", async () => {
  const { calls } = await fetchInParts("download", (tries) => tries < 3 ? 1_000 + tries : null);
  assertEquals(calls.includes("apt-get update"), false);
});

Deno.test("simulate() does not trust incomplete output", async () => {
  const whole = scripted((name) =>
    name === "uris"
      ? [0, "'http://127.0.0.1/pool/lab.deb' lab.deb 3 SHA256:0\n"]
      : [0, "Inst lab [1] (2 Lab [all])\n1 upgraded, 0 newly installed, 0 to remove and 0 not upgraded.\n"]
  );
  const result = await whole.packages.simulate(NEVER);
  assert(result.ok);
  assertEquals([result.value.plan.upgraded.length, result.value.archiveBytes, result.value.downloadBytes], [1, 3, 3]);
  // What is there already need not be fetched, and takes its room all the same.
  await whole.disk.makeDirectory("/var/cache/apt/archives", 0o755);
  await replaceFile(whole.disk, "/var/cache/apt/archives/lab.deb", new Uint8Array(3), { mode: 0o644 });
  const again = await whole.packages.simulate(NEVER);
  assertEquals(again.ok && [again.value.archiveBytes, again.value.downloadBytes], [3, 0]);
  const torn = await scripted(() => [0, "Inst lab [1] (2 Lab [all])\n"]).packages.simulate(NEVER);
  assertEquals(torn.ok ? "ok" : torn.failure.reason, "SimulationFailed");
});

Deno.test("simulate() refuses a removal caused by an unavailable dependency, and accepts any other", async () => {
  const plan = "Remv lab-old [1]\n0 upgraded, 0 newly installed, 1 to remove and 0 not upgraded.\n";
  const reasonWith = async (check: Answer) => {
    const { packages } = scripted((name) => name === "apt-get check" ? check : [0, plan]);
    const result = await packages.simulate(NEVER);
    return result.ok ? "ok" : `${result.failure.reason}: ${result.failure.error}`;
  };
  assertEquals(await reasonWith([0, ""]), "ok");
  assertEquals(await reasonWith([100, " lab-app : Depends: lab-base (= 2) but 1 is installed\n"]), "ok");
  const refused = await reasonWith([100, " lab-old : Depends: lab-base (= 2) but 1 is installed\n"]);
  assert(/^SimulationFailed: apt would remove lab-old: .* no source provides/.test(refused), refused);
  assertEquals(await reasonWith([100, "E: it cannot look\n"]), "SimulationFailed: E: it cannot look");
});

Deno.test("dpkg's journal is merged after a failed configure, so that apt can continue", async () => {
  const attemptId = "7a9c3d1e-6f5a-4b7c-8d9e-0a1b2c3d4e5f";
  for (const [exitCode, expected] of [[124, ["dpkg --set-selections"]], [0, []]] as const) {
    const { calls, clock, disk, packages } = scripted(() => [0, ""]);
    await disk.makeDirectory("/state/system-upgrade", 0o700);
    const path = `/state/system-upgrade/fleet-system-upgrade-configure-${attemptId}`;
    await replaceFile(disk, path, new TextEncoder().encode(`${exitCode}\n`), { mode: 0o600 });
    const result = await clock.advanceUntil(packages.configure(attemptId, NEVER), 60_000);
    assertEquals([result.ok, calls], [exitCode === 0, [...expected]]);
  }
});

Deno.test("a failed upgrade's archives are deleted but its result is kept; each refresh deletes outdated ones", async () => {
  const attemptId = "7a9c3d1e-6f5a-4b7c-8d9e-0a1b2c3d4e5f";
  for (const [exitCode, expected] of [[100, ["apt-get clean"]], [0, []]] as const) {
    const { calls, clock, disk, packages } = scripted(() => [0, ""]);
    const path = `/state/system-upgrade/fleet-system-upgrade-${attemptId}`;
    await disk.makeDirectory("/state/system-upgrade", 0o700);
    await replaceFile(disk, path, new TextEncoder().encode(`${exitCode}\n`), { mode: 0o600 });
    const result = await clock.advanceUntil(packages.upgrade({ attemptId, mayRemove: false }, NEVER), 60_000);
    assertEquals([result.ok, calls], [exitCode === 0, [...expected]]);
    // An updater that is killed now finds it again, and does not begin a second time.
    assert(await disk.stat(path) !== null);
  }
  const { calls, packages } = scripted(() => [0, ""]);
  await packages.refresh(NEVER);
  assertEquals(calls, REFRESH_CALLS);
});

const KERNELS = ["25", "26", "28"].map((abi) => `ii linux-image-6.1.0-${abi}-amd64 6.1.${abi}-1`).join("\n");

Deno.test("removeOldKernels() asks apt if an old kernel exists, removes what both find, and never fails", async () => {
  const attemptId = "7a9c3d1e-6f5a-4b7c-8d9e-0a1b2c3d4e5f";
  const path = `/state/system-upgrade/fleet-system-upgrade-kernels-${attemptId}`;
  const unused = "Remv linux-image-6.1.0-25-amd64 [6.1.25-1]\nRemv lab-unused [1]\n" +
    "0 upgraded, 0 newly installed, 2 to remove and 0 not upgraded.\n";
  const remove = async (answers: Readonly<Record<string, Answer>>, result: string) => {
    const { calls, clock, disk, packages, starts } = scripted((name) => answers[name] ?? [0, ""]);
    await disk.makeDirectory("/state/system-upgrade", 0o700);
    // Its unit has ended by the time it is checked.
    if (result !== "") await replaceFile(disk, path, new TextEncoder().encode(`${result}\n`), { mode: 0o600 });
    await clock.advanceUntil(packages.removeOldKernels(attemptId, NEVER), 60_000);
    assertEquals(await disk.stat(path), null);
    return [calls, starts.map((words) => words.slice(words.indexOf("--purge")))];
  };
  const looks = ["dpkg-query --show", "simulate"];
  const running = (listing: string): Answer => [0, `6.1.0-28-amd64\n${listing}\n`];
  assertEquals(await remove({ "dpkg-query --show": running("ii linux-image-6.1.0-28-amd64 6.1.28-1") }, ""), [
    looks.slice(0, 1),
    [],
  ]);
  const answers = { "dpkg-query --show": running(KERNELS), simulate: [0, unused] as const };
  const [calls, starts] = await remove(answers, "");
  assertEquals(calls, [...looks, "write test"]);
  assertEquals(starts?.at(-1), ["--purge", "linux-image-6.1.0-25-amd64"]);
  for (const result of ["0", "1"]) assertEquals((await remove(answers, result))[0], [...looks, "write test"]);
  // Below a boot partition that is not mounted nothing would be removed but its records.
  assertEquals(await remove({ ...answers, "write test": [0, "/boot (not mounted)\n"] }, ""), [
    [...looks, "write test"],
    [],
  ]);
  assertEquals(await remove({ ...answers, simulate: [100, "E: Unmet dependencies\n"] }, ""), [looks, []]);
});

Deno.test("tidy() removes what earlier changes left, and never fails", async () => {
  const { disk, packages } = scripted(() => [100, "E: nothing to clean\n"]);
  await packages.tidy(NEVER);
  await disk.makeDirectory("/state/system-upgrade", 0o700);
  await (await disk.create("/state/system-upgrade/fleet-system-upgrade-x", 0o600)).close();
  await packages.tidy(NEVER);
  assertEquals(await disk.list("/state/system-upgrade"), []);
});

const OLD_GONE = `Hit:1 http://deb.example stable InRelease
Err:2 http://deb.example old Release
  404  Not Found [IP: 192.0.2.1 80]
E: The repository 'http://deb.example old Release' no longer has a Release file.
`;
const INDEX_FILES = "http://deb.example stable /lists/stable_Packages\nhttp://deb.example old /lists/old_Packages\n";

Deno.test("refresh() skips a source that is gone, but only if it can remove that source's index", async () => {
  const refresh = async (removalCode: number) => {
    const { calls, clock, packages } = scripted((name) => {
      if (name === "apt-get update") return [100, OLD_GONE];
      return name === "rm" ? [removalCode, ""] : [0, INDEX_FILES];
    });
    const result = await clock.advanceUntil(packages.refresh(NEVER), 600_000);
    return [result.ok ? result.value.skippedSources : result.failure.reason, calls.slice(0, 3)];
  };
  const calls = ["apt-get update", "apt-get indextargets", "rm"];
  assertEquals(await refresh(0), [["http://deb.example old (gone)"], calls]);
  assertEquals(await refresh(1), ["IndexRefreshFailed", calls]);
});

Deno.test("refresh() retries and names a mirror that is down, although another source is gone", async () => {
  const both = `Err:3 http://far.example stable InRelease\n  503  Service Unavailable\n${OLD_GONE}`;
  const { calls, clock, packages } = scripted(() => [100, both]);
  const result = await clock.advanceUntil(packages.refresh(NEVER), 600_000);
  const error = "E: Failed to fetch http://far.example stable InRelease: 503  Service Unavailable";
  assertEquals(result.ok || result.failure.error, error);
  assertEquals(calls, [...Array(APT_FETCH_TRIES_MAX).fill("apt-get update"), "apt-get indextargets"]);
});

Deno.test("refresh() skips an unreachable source only if its last try fails too", async () => {
  const refused =
    "Hit:1 http://deb.example stable InRelease\nErr:2 http://deb.example old InRelease\n  Connection failed\n";
  const refresh = (failures: number) => {
    const { clock, packages } = scripted((name, times) =>
      name === "apt-get update" && times <= failures ? [100, refused] : [0, INDEX_FILES]
    );
    return clock.advanceUntil(packages.refresh(NEVER), 600_000);
  };
  assertEquals(await refresh(APT_FETCH_TRIES_MAX - 1), { ok: true, value: {} });
  const value = { skippedSources: ["http://deb.example old (unreachable)"], hasUnreachableSource: true };
  assertEquals(await refresh(APT_FETCH_TRIES_MAX), { ok: true, value });
});
