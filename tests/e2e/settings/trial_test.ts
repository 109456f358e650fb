/** The guard's trial of settings from a task, boot by boot. `tests/lab/scenarios/settings_trial.ts` runs it on systemd. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { GUARD_VERDICTS } from "../../../updater/system_upgrade/guard_record.ts";
import {
  type Boot,
  CONFIG,
  DEBIAN_12,
  GUARD,
  NEVER,
  PIN,
  SERVICE_LINK,
  SOURCES,
  test,
  type Workspace,
} from "../../integration/apt/workspace.ts";

const DAY_S = 86_400;
const NETWORK = "device/etc/network.conf";
const OFFLINE: Boot = { agentReadyS: NEVER, repositoryS: NEVER };

/** Lets a task install settings that replace the device's own network. */
async function installNetwork(space: Workspace, text = "new"): Promise<void> {
  if (!space.has(NETWORK)) space.write({ [NETWORK]: "own" });
  space.write({ "settings/files/etc/network.conf": text });
  await space.installInTask();
}

/** Boots, and checks how that ends, the guard's state, and whose network is in place. */
async function assertBoot(space: Workspace, boot: Boot, expected: string): Promise<void> {
  assertEquals(`${await space.boot(boot)}: ${space.state}, ${space.read(NETWORK)}`, expected);
}

Deno.test("the table of states is closed, and no boot runs on with mixed files", () => {
  const text = Deno.readTextFileSync(`${REPOSITORY_ROOT}/deploy/apt/guard/states.sh`);
  const blocks = (/^STATES='\n.*\n([^']*)'/m.exec(text)?.[1] ?? "").split(/^(?=\w)/m).map((one) => one.trim());
  const states = new Map(blocks.map((block) => {
    const [name, files, verdict, action, ...rows] = block.split(/\s+/);
    return [name, { files, verdict, action, rows, targets: rows.filter((_, index) => index % 2 === 1) }];
  }));
  const reached = new Set([...states.values()].flatMap(({ targets }) => targets));
  states.delete("any");
  assertEquals(reached, new Set(states.keys()));
  assertEquals(new Set(states.values().map(({ verdict }) => verdict)), new Set(GUARD_VERDICTS));
  for (const [name, { action, files, rows }] of states) {
    assert(files === "good" || action !== "-" || rows.includes("Booted"), name);
  }
});

Deno.test("the agent still has the two status texts by which the guard knows that it has not tried NATS yet", () => {
  const startup = Deno.readTextFileSync(`${REPOSITORY_ROOT}/agent/lifecycle/run_startup.ts`);
  const guard = Deno.readTextFileSync(`${REPOSITORY_ROOT}/deploy/apt/guard/checks.sh`);
  const texts = Array.from(guard.matchAll(/'\/\[podman\] ([^']+)'/g), ([, text]) => `"${text}"`);
  assertEquals(texts.filter((text) => startup.includes(text)).length, 2);
});

test("settings that pass both checks stay, and the guard then leaves the boot alone", async (space) => {
  await installNetwork(space);
  // systemd may start a newly enabled unit at any time.
  assertEquals([await space.startService(), (await space.record())?.verdict], ["runs on", "installed"]);
  await assertBoot(space, { agentReadyS: 300, repositoryS: 600 }, "runs on: accepted, new");
  assertEquals(space.takeCalls(), ["0 systemd-notify --ready", "300 apt-get", "600 apt-get", "900 apt-get"]);
  assertEquals([SERVICE_LINK, `${GUARD}/good`, `${GUARD}/reserve`].filter((path) => space.has(path)), []);
});

test("only root can open the guard's folder, which is its lock", async (space) => {
  await installNetwork(space);
  assertEquals((Deno.statSync(`${space.folder}/${GUARD}`).mode ?? 0) & 0o777, 0o700);
});

const FAULTS: [string, Boot, RegExp][] = [
  ["cuts the agent off", OFFLINE, /^the agent did not become ready: \[network\] no route to host$/],
  ["blocks only apt", { repositoryS: NEVER }, /repository: Failed to fetch http:\/\/apt.example\/InRelease$/],
  ["ends in emergency mode", { ...OFFLINE, isEmergency: true }, /^the boot ended in emergency mode$/],
];
for (const [title, fault, cause] of FAULTS) {
  test(`a first package that ${title} is undone and rejected`, async (space) => {
    await installNetwork(space);
    await assertBoot(space, fault, "reboots: restored, own");
    assertEquals([space.uptimeS, (await space.record())?.verdict], [fault.isEmergency ? 0 : 600, "pending"]);
    await assertBoot(space, { repositoryS: 120, stepS: 120 }, "runs on: rejected, own");
    const record = await space.record();
    assertEquals([record?.verdict, record?.version], ["rejected", "1"]);
    assertMatch(record?.cause ?? "", cause);
    await space.retryInTask();
    await assertBoot(space, OFFLINE, "runs on: rejected, own");
  });
}

test("a device that was not subscribed skips the check of apt, but one that loses its source fails it", async (space) => {
  const source = `${SOURCES}.d/harmony-fleet.sources`;
  const subscription = space.read(source);
  space.remove(source);
  await installNetwork(space);
  await assertBoot(space, { repositoryS: NEVER }, "runs on: accepted, new");
  space.write({ [source]: subscription, [source.replace("device", "settings/files")]: "" });
  await installNetwork(space, "newer");
  await assertBoot(space, {}, "reboots: restored, new");
  assertEquals(space.read(source), subscription);
});

test("a rollback restores files, grants and sources, and the next version finds the originals", async (space) => {
  const paths = [NETWORK, "device/etc/old.conf", "device/etc/hosts", "device/etc/added.conf"];
  const files = () => paths.map((path) => space.find(path));
  space.write({
    "device/etc/hosts": "own",
    "settings/files/etc/old.conf": "good",
    "settings/grants": "--lowest-port 80",
  });
  await installNetwork(space, "good");
  await space.boot();
  space.remove("settings/files/etc/old.conf");
  space.write({
    "settings/files/etc/hosts": "bad",
    "settings/files/etc/added.conf": "bad",
    "settings/grants": "--lowest-port 22 --allow-device serial --allow-exec",
    "settings/debian-13-devices": "till-1",
  });
  await installNetwork(space, "bad");
  // Settings that have had no trial are no rollback target.
  await installNetwork(space, "worse");
  await space.boot(OFFLINE);
  await space.boot();
  assertEquals(files(), ["good", "good", "own", null]);
  assertMatch(space.read("device/etc/sysctl.d/60-harmony-fleet.conf"), / 80$/m);
  assertEquals(space.read(SOURCES), DEBIAN_12);
  const granted = [PIN, ...["debian-13", "support.json", "allowed-devices"].map((name) => `${CONFIG}/${name}`)];
  assertEquals(granted.filter((path) => space.has(path)), []);

  // dpkg still lists the rejected version's files, and knows nothing of the restored one.
  space.remove("settings/files");
  space.write({ "device/etc/hosts": "edited" });
  await space.installInTask();
  await space.boot();
  assertEquals([space.state, files()], ["accepted", ["own", null, "edited", null]]);
});

test("a rollback gives back no withdrawn exec, port or SSH key, and keeps no new grant", async (space) => {
  const keys = (user: string) => `home/${user}/.ssh/authorized_keys`;
  space.write({
    [`${CONFIG}/support.json`]: '{ "exec": true, "ports": [22, 80] }',
    [`device/${keys("gone")}`]: "ssh-ed25519 A",
    [`device/${keys("admin")}`]: "ssh-ed25519 B",
    [`settings/files/${keys("gone")}`]: "# revoked\n\n",
    [`settings/files/${keys("admin")}`]: "a typo",
    "settings/grants": "--no-exec --allow-port none --allow-port 80 --allow-port 443",
  });
  await installNetwork(space);
  await assertBoot(space, OFFLINE, "reboots: restored, own");
  assertEquals(JSON.parse(space.read(`${CONFIG}/support.json`)), { exec: false, ports: [80] });
  assertEquals(["gone", "admin"].map((user) => space.read(`device/${keys(user)}`)), ["# revoked\n\n", "ssh-ed25519 B"]);
});

for (const sign of ["os-release", "C library"]) {
  test(`Debian 12's sources do not return once the ${sign} is that of Debian 13`, async (space) => {
    space.write({ "settings/debian-13-devices": "till-1" });
    await installNetwork(space);
    const status = "device/var/lib/dpkg/status";
    const libc = "Package: libc6\nStatus: install ok unpacked\nVersion: 2.41-12\nArchitecture: all\n";
    if (sign === "os-release") space.write({ "device/etc/os-release": "VERSION_CODENAME=trixie\n" });
    else space.write({ [status]: `${space.read(status)}\n${libc}` });
    await assertBoot(space, OFFLINE, "reboots: restored, own");
    assertEquals(space.read(SOURCES), DEBIAN_12.replace("bookworm", "trixie"));
    assert(space.has(`${CONFIG}/debian-13`) && space.has(PIN));
  });
}

for (const [began, suite] of [["bookworm", "trixie"], ["trixie", "bookworm"]] as const) {
  test(`an unlisted device that began with ${began} gets its sources back for ${suite}`, async (space) => {
    const untouched = `${SOURCES}.d/vendor.list`;
    space.write({
      "device/etc/os-release": `VERSION_CODENAME=${began}\n`,
      [untouched]: DEBIAN_12,
      "settings/files/etc/apt/sources.list": "deb http://other.example/debian trixie main\n",
    });
    await installNetwork(space);
    space.write({ "device/etc/os-release": "VERSION_CODENAME=trixie\n" });
    await assertBoot(space, OFFLINE, "reboots: restored, own");
    assertEquals([space.read(SOURCES), space.read(untouched)], [DEBIAN_12.replace("bookworm", suite), DEBIAN_12]);
  });
}

test("settings are rejected in the second task in which the old ones pass only after two minutes", async (space) => {
  await installNetwork(space);
  await space.boot(OFFLINE);
  await assertBoot(space, { agentReadyS: 121, stepS: 121 }, "runs on: undecided, own");
  await assertBoot(space, {}, "runs on: undecided, own");
  await space.retryInTask();
  await assertBoot(space, OFFLINE, "reboots: restored, own");
  await assertBoot(space, { repositoryS: 600 }, "runs on: rejected, own");
});

test("an outage leaves good settings undecided, and the next task installs them with their grants", async (space) => {
  space.write({ "settings/grants": "--allow-exec" });
  await installNetwork(space);
  await space.boot(OFFLINE);
  await assertBoot(space, { agentReadyS: 1_200 }, "runs on: undecided, own");
  assert(!space.has(`${CONFIG}/support.json`));

  // The repository is down this time. The device is online, so it never tries by itself.
  await space.retryInTask();
  await assertBoot(space, { repositoryS: NEVER }, "reboots: restored, own");
  await assertBoot(space, { repositoryS: NEVER }, "runs on: undecided, own");
  await assertBoot(space, { ...OFFLINE, offS: 30 * DAY_S }, "runs on: undecided, own");

  await space.retryInTask();
  await assertBoot(space, {}, "runs on: accepted, new");
  assertEquals(JSON.parse(space.read(`${CONFIG}/support.json`)).exec, true);
});

test("three boots that are cut short leave the settings undecided, although the old ones pass at once", async (space) => {
  await installNetwork(space);
  for (const _ of [1, 2, 3]) await assertBoot(space, { ...OFFLINE, powerOffS: 1 }, "loses power: trial, new");
  await assertBoot(space, {}, "reboots: restored, own");
  assertEquals(space.takeCalls()[0], "0 reboot", "the boot went on before the files were back");
  await assertBoot(space, {}, "runs on: undecided, own");
  assertEquals((await space.record())?.cause, "3 boots in a row ended before the trial did");
});

test("an offline device tries the new settings after a day, and then weekly at a boot, but not on hold", async (space) => {
  const forDays = (days: number): Boot => ({ ...OFFLINE, stepS: DAY_S / 2, powerOffS: days * DAY_S + 1 });
  const holdFor = (days: number) => {
    const until = new Date(1_000 * (space.bootedAtS + space.uptimeS + days * DAY_S)).toISOString();
    space.write({ "device/var/lib/harmony-fleet/updater/hold.json": JSON.stringify({ until, reason: "stocktaking" }) });
  };
  await installNetwork(space);
  await space.boot(OFFLINE);
  await assertBoot(space, forDays(0.5), "loses power: offline, own");
  await assertBoot(space, forDays(2), "reboots: applied, new");
  assertEquals(space.uptimeS, DAY_S / 2);
  await assertBoot(space, OFFLINE, "reboots: restored, own");

  await assertBoot(space, forDays(0.5), "loses power: offline, own");
  await assertBoot(space, { ...forDays(1), offS: 6.5 * DAY_S - 1 }, "loses power: offline, own");
  holdFor(1);
  await assertBoot(space, forDays(1), "loses power: offline, own");
  await assertBoot(space, OFFLINE, "reboots: applied, new");
  await assertBoot(space, {}, "runs on: accepted, new");
});

test("neither a task nor an offline device puts back a version that root holds", async (space) => {
  await installNetwork(space);
  await space.boot(OFFLINE);
  await space.run(
    "sh",
    "-c",
    "echo harmony-fleet-settings hold | dpkg --root=device --force-not-root --set-selections",
  );
  await assertBoot(space, { ...OFFLINE, stepS: DAY_S, powerOffS: 3 * DAY_S }, "loses power: offline, own");
  await space.retryInTask();
  assertEquals([space.state, space.read(NETWORK)], ["offline", "own"]);
});

test("a clock that jumps ahead after each rollback causes no reboot loop", async (space) => {
  // The device has no hardware clock, and learns the date only under the old settings.
  const withDate: Boot = { ...OFFLINE, offS: 365 * DAY_S };
  const withoutDate: Boot = { ...OFFLINE, offS: -365 * DAY_S };
  await installNetwork(space);
  await space.boot(withoutDate);
  await assertBoot(space, withDate, "reboots: applied, new");
  await assertBoot(space, withoutDate, "reboots: restored, own");
  await assertBoot(space, withDate, "loses power: offline, own");
});

test("a hold puts off the first try, and an agent that waits for Podman has reached NATS", async (space) => {
  await installNetwork(space);
  await space.boot(OFFLINE);
  const until = new Date(1_000 * (space.bootedAtS + 2 * DAY_S)).toISOString();
  space.write({ "device/var/lib/harmony-fleet/updater/hold.json": JSON.stringify({ until }) });
  const trying = { ...OFFLINE, agentStatus: "[podman] connecting to Podman", stepS: DAY_S, powerOffS: NEVER };
  await assertBoot(space, trying, "reboots: applied, new");
  assertEquals(space.uptimeS, 2 * DAY_S);
  await space.boot(OFFLINE);
  const agentStatus = "[podman] no socket, trying for 170 s more";
  await assertBoot(space, { ...OFFLINE, agentStatus }, "runs on: undecided, own");
});

test("a rollback waits for an agent upgrade and for dpkg, but not forever", async (space) => {
  await installNetwork(space);
  await assertBoot(space, { ...OFFLINE, updaterIdleS: 1_500 }, "reboots: restored, own");
  assertEquals(space.uptimeS, 1_500);

  await installNetwork(space);
  const script =
    'open(my $f, ">", shift); fcntl($f, F_SETLK, my $l = pack("s x62", F_WRLCK)); $| = 1; print 1; <STDIN>';
  const args = ["-MFcntl", "-e", script, `${space.folder}/device/var/lib/dpkg/lock-frontend`];
  const holder = new Deno.Command("perl", { args, stdin: "piped", stdout: "piped" }).spawn();
  try {
    for await (const _ of holder.stdout) break;
    await assertBoot(space, OFFLINE, "loses power: failed, new");
    await assertBoot(space, { stepS: 3_600, powerOffS: NEVER }, "reboots: restored, own");
  } finally {
    await holder.stdin.close();
    await holder.status;
  }
});

test("settings that a failed task has only unpacked get their trial, and a late postinst respects it", async (space) => {
  space.write({ [NETWORK]: "own", "settings/files/etc/network.conf": "new", "settings/grants": "--allow-exec" });
  await space.dpkgInTask("--unpack", await space.publish());
  await assertBoot(space, {}, "reboots: applied, new");
  assert(space.has(`${CONFIG}/support.json`));
  await assertBoot(space, OFFLINE, "reboots: restored, own");
  await space.boot();
  assertEquals((await space.dpkgInTask("--configure", "-a")).code, 0);
  assertEquals([space.state, space.has(`${CONFIG}/support.json`)], ["rejected", false]);
});

test("a rollback works on a full disk, and gives back no withdrawn exec there either", async (space) => {
  space.write({ [`${CONFIG}/support.json`]: '{ "exec": true }', "settings/grants": "--no-exec" });
  await installNetwork(space);
  space.fake("bin/cp");
  await assertBoot(space, { ...OFFLINE, isDiskFull: true }, "reboots: restored, own");
  assert(!space.has(`${CONFIG}/support.json`));
});

test("settings get their next try although the disk was full at the rollback", async (space) => {
  await installNetwork(space);
  space.fake("bin/cp");
  await assertBoot(space, { ...OFFLINE, isDiskFull: true }, "reboots: restored, own");
  await assertBoot(space, { agentReadyS: 1_200 }, "runs on: undecided, own");
  await space.retryInTask();
  await assertBoot(space, {}, "runs on: accepted, new");
});

test("settings that were only unpacked get their trial on a disk that stays full, but no second one", async (space) => {
  const full = { ...OFFLINE, isDiskFull: true };
  space.write({ [NETWORK]: "own", "settings/files/etc/network.conf": "new" });
  await space.dpkgInTask("--unpack", await space.publish());
  space.fake("bin/cp");
  await assertBoot(space, full, "reboots: applied, new");
  await assertBoot(space, full, "reboots: restored, own");
  await assertBoot(space, { ...full, agentReadyS: 1_200 }, "runs on: undecided, own");
  await space.retryInTask();
  await assertBoot(space, {}, "runs on: rejected, own");
  assertMatch((await space.record())?.cause ?? "", /no copy was left for another try$/);
});

test("a full disk puts off a try that could not be undone, and ends one that is half in place", async (space) => {
  space.write({ "settings/files/etc/old.conf": "good" });
  await installNetwork(space, "good");
  await space.boot();
  space.remove("settings/files/etc/old.conf");
  await installNetwork(space);
  await space.boot(OFFLINE);
  space.fake("bin/cp");
  const full = { ...OFFLINE, isDiskFull: true };
  await assertBoot(space, { ...full, stepS: DAY_S, powerOffS: 3 * DAY_S }, "loses power: offline, good");

  // The power fails while a task puts the new files in place.
  space.powerOn();
  space.fake("bin/mv");
  for (let renames = 0; space.state !== "applying"; renames++) {
    space.write({ renames: `${renames}\n` });
    await space.retryInTask();
  }
  await assertBoot(space, full, "reboots: restored, good");
  assertEquals(space.read("device/etc/old.conf"), "good");
});

test("settings that leave the root read-only are undone", async (space) => {
  await installNetwork(space);
  await assertBoot(space, { isReadOnly: true }, "reboots: restored, own");
  assertMatch(space.takeCalls()[0] ?? "", /^0 mount -o remount,rw /);
  assertEquals((await space.record())?.cause, "the root file system stayed read-only");
});

test("root's install by hand ends a trial, and a removal after a rollback keeps the device's files", async (space) => {
  await installNetwork(space);
  await space.install();
  await assertBoot(space, OFFLINE, "runs on: accepted, new");
  space.write({ "device/etc/hosts": "own", "settings/files/etc/hosts": "bad" });
  await installNetwork(space, "bad");
  await space.boot(OFFLINE);
  await space.dpkg("--purge", "harmony-fleet-settings");
  assertEquals([space.read(NETWORK), space.read("device/etc/hosts"), space.has(SERVICE_LINK)], ["own", "own", false]);
});
