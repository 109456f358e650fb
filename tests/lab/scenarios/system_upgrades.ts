/**
 * System upgrades on a booted device, against a signed repository of the test.
 *
 * @module
 */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { waitUntil } from "../../../testing/wait_until.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import { AGENT, UPDATER } from "../lab_fleet.ts";
import { readRunbook } from "../runbook.ts";
import type { Scenario } from "../scenario.ts";
import { FAST_APT, packagePair, withApt } from "../system_upgrade_lab.ts";
import { oldKernels } from "./old_kernels.ts";
import { skippedSources } from "./skipped_sources.ts";
import { systemUpgradeCuts } from "./system_upgrade_cuts.ts";

const APP = { name: "lab-app", version: "1.0" } as const;
const APP_2 = { ...APP, version: "2.0" } as const;
const OPTIONS = { updaterBounds: FAST_APT };

const SESSION = '-p "Environment=XDG_SESSION_TYPE=tty XDG_SESSION_CLASS=user"';

/** What a site may have told apt for its people, and what would make an upgrade say too little, or do nothing. */
const SITE_CONFIG = `quiet "2";
APT::Get::Show-Versions "true";
APT::Get::Download-Only "true";
APT::Get::Simulate "true";
`;

const plainUpgrade: Scenario = {
  name: "apt-plain",
  inShort: true,
  title: "a system upgrade upgrades, reboots and succeeds; the next one finds nothing to do and does not reboot",
  options: OPTIONS,
  async run(lab, note) {
    await withApt(lab, [APP], async (apt) => {
      await apt.repository.add(APP_2);
      const startMs = performance.now();
      const attempt = await apt.request();
      const status = await apt.upgrades(attempt);
      note("upgrade_with_reboot_s", Math.round((performance.now() - startMs) / 1_000));
      assertEquals(await apt.version("lab-app"), "2.0");
      assertEquals(status.summary?.upgraded, { count: 1, names: ["lab-app"] });
      assert((status.summary?.downloadedBytes ?? 0) > 0);
      // A duplicate, and the next run: nothing is done twice, and nothing is nothing.
      await apt.send(attempt);
      const boot = await lab.device.sh("cat /proc/sys/kernel/random/boot_id");
      await apt.ended(await apt.request(), "succeeded NothingToDo");
      assertEquals(await lab.device.sh("cat /proc/sys/kernel/random/boot_id"), boot);
      assertStringIncludes(await lab.device.sh("fleet-updater status"), "NothingToDo");
      assertEquals(await lab.device.sh("ls /var/cache/apt/archives/*.deb 2>/dev/null || true"), "");
      // A reboot that somebody else asked for is a reboot that is due.
      await lab.device.sh("touch /run/reboot-required");
      const due = await apt.request();
      await apt.reboots();
      await apt.ended(due, "succeeded Rebooted");
    });
  },
};

const configurationFiles: Scenario = {
  name: "apt-conffiles",
  title: "changed or deleted configuration files are kept as they are, and untouched ones are updated",
  options: OPTIONS,
  async run(lab) {
    const names = ["changed", "deleted", "untouched"];
    const files = (text: string) => Object.fromEntries(names.map((name) => [`etc/lab-app/${name}`, `${text}\n`]));
    const conffiles = names.map((name) => `etc/lab-app/${name}`);
    await withApt(lab, [{ ...APP, files: files("one"), conffiles }], async (apt) => {
      await lab.device.sh("echo mine >/etc/lab-app/changed; rm /etc/lab-app/deleted");
      await apt.repository.add({ ...APP_2, files: files("two"), conffiles });
      await apt.upgrades(await apt.request());
      const shown = await lab.device.sh("cat /etc/lab-app/changed /etc/lab-app/untouched; ls /etc/lab-app");
      assertEquals(shown.split("\n").filter((line) => !line.includes("dpkg")), ["mine", "two", "changed", "untouched"]);
    });
  },
};

const heldAndRemoved: Scenario = {
  name: "apt-held-removed",
  title: "a held package is counted and kept, and a removal is done only where it is allowed",
  options: OPTIONS,
  async run(lab) {
    const held = { name: "lab-held", version: "1.0" };
    const old = { name: "lab-old", version: "1.0" };
    const netplan = { name: "netplan.io", version: "99.0" };
    await withApt(lab, [APP, held, old, netplan], async (apt) => {
      await lab.device.sh("apt-mark hold lab-held");
      await lab.device.write("/etc/apt/apt.conf.d/90site", SITE_CONFIG);
      await apt.repository.add({ ...APP_2, conflicts: "netplan.io" }, { ...held, version: "2.0" });
      const refused = await apt.ended(await apt.request(), "failed ProtectedRemoval");
      assertStringIncludes(refused.error ?? "", "netplan.io");
      assertEquals([await apt.version("lab-app"), await apt.version("netplan.io")], ["1.0", "99.0"]);
      await apt.repository.add({ ...APP, version: "3.0", conflicts: "lab-old" });
      const { summary } = await apt.upgrades(await apt.request());
      assertEquals([summary?.removed?.names, summary?.kept], [["lab-old"], { count: 1, names: ["lab-held"] }]);
      assertEquals([await apt.version("lab-app"), await apt.version("lab-held")], ["3.0", "1.0"]);
    });
  },
};

const interruptedBefore: Scenario = {
  name: "apt-unconfigured",
  title: "packages that an earlier crash left unconfigured or pending are finished, even with a changed conffile",
  options: OPTIONS,
  async run(lab) {
    const files = (text: string) => ({ "etc/lab-app.conf": `${text}\n` });
    const conffiles = ["etc/lab-app.conf"];
    await withApt(lab, [{ ...APP, files: files("one"), conffiles }], async (apt) => {
      await lab.device.sh("echo mine >/etc/lab-app.conf");
      await apt.repository.add({ ...APP_2, files: files("two"), conffiles });
      await lab.device.sh(
        "apt-get update -q; cd /tmp; apt-get download -q lab-app; dpkg --unpack ./lab-app_2.0_all.deb",
      );
      assertStringIncludes(await lab.device.sh("dpkg --audit"), "lab-app");
      const attempt = await apt.request();
      await apt.reboots();
      await apt.ended(attempt, "succeeded Rebooted");
      assertEquals(await lab.device.sh("cat /etc/lab-app.conf; dpkg --audit"), "mine");
      // Cut off right after its last package, dpkg has left notes of it: every package is finished, and apt refuses all.
      await apt.repository.add({ ...APP, version: "3.0", files: files("three"), conffiles });
      await lab.device.sh("dpkg-query -s lab-app >/var/lib/dpkg/updates/0000; dpkg --audit");
      await apt.upgrades(await apt.request());
      assertEquals(await apt.version("lab-app"), "3.0");
    });
  },
};

const badRepository: Scenario = {
  name: "apt-bad-repository",
  title: "a mirror that is down, a wrong key, a future date and altered archives each get their own reason",
  options: OPTIONS,
  async run(lab) {
    await withApt(lab, [APP], async (apt) => {
      await apt.repository.add(APP_2);
      for (
        const [fault, expected] of [
          ["down", "failed IndexRefreshFailed"],
          ["other-key", "failed SignatureInvalid"],
          ["future", "failed ReleaseNotYetValid"],
          ["bad-archive", "failed HashMismatch"],
        ] as const
      ) {
        await apt.repository.setFault(fault);
        const status = await apt.ended(await apt.request(), expected);
        assert((status.failedCommand?.lastLines?.length ?? 0) > 0, `${fault}: no output`);
        assertEquals(await apt.version("lab-app"), "1.0", fault);
      }
      await apt.repository.setFault("none");
      await apt.upgrades(await apt.request());
    });
  },
};

/** Holds a lock until it is stopped, and says that it does. */
const HOLDER = `use Fcntl;
  open(my $file, ">", $ARGV[0]) or die; my $lock = pack("s s l! l! i", F_WRLCK, 0, 0, 0, 0);
  fcntl($file, F_SETLK, $lock) or die; open(my $held, ">", "/run/lab-held"); sleep 1000;`;

const locked: Scenario = {
  name: "apt-locked",
  title: "a held lock is awaited, and reported if it is held too long",
  options: { updaterBounds: { ...FAST_APT, aptLockTimeoutMs: 12_000 } },
  async run(lab) {
    const { device } = lab;
    const hold = async (path: string) => {
      await device.sh(`systemd-run --quiet --unit=lab-holder perl -e '${HOLDER}' ${path}`);
      await waitUntil("the lock", async () => (await device.exec(["test", "-e", "/run/lab-held"])).code === 0);
    };
    const release = () => device.sh("systemctl stop lab-holder; rm /run/lab-held");
    await withApt(lab, [APP], async (apt) => {
      await apt.repository.add(APP_2);
      const archives = "/var/cache/apt/archives/lock";
      for (const path of ["/var/lib/apt/lists/lock", archives, "/var/lib/dpkg/lock-frontend"]) {
        await hold(path);
        await apt.ended(await apt.request(), "failed LockTimeout");
        assertEquals(await apt.version("lab-app"), "1.0", path);
        await release();
      }
      for (
        const [version, path, phase] of [
          ["3.0", "/var/lib/apt/lists/lock", "refreshing"],
          ["4.0", archives, "downloading"],
        ] as const
      ) {
        await apt.repository.add({ ...APP, version });
        await hold(path);
        const attempt = await apt.request();
        await apt.inPhase(attempt, phase);
        await release();
        await apt.upgrades(attempt);
      }
    });
  },
};

const diskFull: Scenario = {
  name: "apt-disk-full",
  title: "lack of space is detected up front, and a disk that fills up under dpkg fails the run with a report",
  options: OPTIONS,
  async run(lab) {
    const { device } = lab;
    await withApt(lab, packagePair(APP), async (apt) => {
      await apt.repository.add(...packagePair({ ...APP_2, payloadBytes: 24 * 1_024 * 1_024 }));
      await device.sh(
        "mount -t tmpfs -o size=16m tmpfs /var/cache/apt/archives && mkdir /var/cache/apt/archives/partial",
      );
      const before = await apt.ended(await apt.request(), "failed DiskFull");
      assertStringIncludes(before.error ?? "", "/var/cache/apt/archives");
      assertEquals(before.transitions.some(({ phase }) => phase === "upgrading"), false);
      await device.sh(
        "umount /var/cache/apt/archives; mkdir -p /srv/lab-app; mount -t tmpfs -o size=8m tmpfs /srv/lab-app",
      );
      const during = await apt.ended(await apt.request(), "failed DiskFull");
      assert(during.transitions.some(({ phase }) => phase === "upgrading"));
      assertEquals(await apt.version("lab-app"), "1.0");
      await device.sh("umount /srv/lab-app");
      await apt.upgrades(await apt.request());
    });
  },
};

const KILL_APT = `for process in /proc/[0-9]*; do
  if grep -qsx apt-get $process/comm; then kill -KILL "$(basename $process)"; fi
done; sleep 1000`;

const badScripts: Scenario = {
  name: "apt-bad-scripts",
  title: "a package whose scripts fail or hang fails the run; the next run installs the fixed version unattended",
  options: { updaterBounds: { ...FAST_APT, aptUpgradeTimeoutMs: 15_000 } },
  async run(lab) {
    const { device } = lab;
    await withApt(lab, packagePair(APP), async (apt) => {
      const broken = "echo broken on purpose >&2; exit 1";
      // The one is unpacked, the other is not: neither can be configured.
      await apt.repository.add(...packagePair(APP_2, { preinst: broken }));
      await apt.ended(await apt.request(), "failed UpgradeFailed");
      assertEquals([await apt.version("lab-app"), await apt.version("lab-app-base")], ["2.0", "1.0"]);
      assertEquals(await device.sh("ls /var/cache/apt/archives/*.deb 2>/dev/null || true"), "");
      await apt.repository.add(...packagePair({ ...APP, version: "3.0" }, { postinst: broken }));
      // The second time nothing is newer than what cannot be configured.
      for (const times of ["once", "again"]) {
        const { failedCommand } = await apt.ended(await apt.request(), "failed UpgradeFailed");
        assertStringIncludes(failedCommand?.lastLines?.join("\n") ?? "", "broken on purpose", times);
        assertEquals(await apt.version("lab-app-base"), "3.0", times);
      }
      assertEquals(await device.sh("fleet-updater status >/dev/null; echo $?"), "0");
      await apt.repository.add(...packagePair({ ...APP, version: "4.0" }, { postinst: "sleep 1000" }));
      const hung = await apt.ended(await apt.request(), "failed UpgradeTimedOut");
      assertEquals(hung.failedCommand?.timedOut, true);
      assertEquals(await device.sh("grep -lx sleep /proc/[0-9]*/comm 2>/dev/null || true"), "", "what hung");
      // A hand that ends apt is no time limit.
      await apt.repository.add(...packagePair({ ...APP, version: "5.0" }, { postinst: KILL_APT }));
      const killed = await apt.ended(await apt.request(), "failed Interrupted");
      assertEquals([killed.failedCommand?.signal, killed.failedCommand?.timedOut], ["SIGKILL", undefined]);
      await apt.repository.add(...packagePair({ ...APP, version: "6.0" }));
      await apt.upgrades(await apt.request());
      assertEquals([await apt.version("lab-app"), await apt.version("lab-app-base")], ["6.0", "6.0"]);
    });
  },
};

const restarts: Scenario = {
  name: "apt-restarts-us",
  title: "a package that restarts the agent and the updater, or kills the updater, does not abort its own upgrade",
  options: OPTIONS,
  async run(lab) {
    const postinst =
      `systemctl restart ${AGENT} ${UPDATER}; sleep 3; systemctl kill --signal=SIGKILL ${UPDATER}; sleep 3`;
    await withApt(lab, [APP], async (apt) => {
      await apt.repository.add({ ...APP_2, postinst });
      const attempt = await apt.request();
      const { transitions } = await apt.upgrades(attempt);
      assertEquals(transitions.filter(({ phase }) => phase === "upgrading").length, 1);
      assertEquals(await apt.version("lab-app"), "2.0");
    });
  },
};

const refusedReboot: Scenario = {
  name: "apt-reboot-refused",
  title: "an inhibitor postpones the reboot to the next run, but a logged-in user does not",
  options: OPTIONS,
  async run(lab) {
    const { device } = lab;
    await withApt(lab, [APP], async (apt) => {
      await apt.repository.add(APP_2);
      await device.sh(
        `systemd-run --quiet --unit=lab-inhibitor systemd-inhibit --what=shutdown --mode=block sleep 1000`,
      );
      const refused = await apt.ended(await apt.request(), "failed RebootRefused");
      assertStringIncludes(refused.error ?? "", "inhibited by sleep 1000");
      assertEquals(await apt.version("lab-app"), "2.0");
      // Somebody who is logged in refuses nothing: a kiosk always has one.
      await device.sh(`systemd-run --quiet --unit=lab-login -p PAMName=login -p User=nobody ${SESSION} sleep 1000`);
      await waitUntil("the session", async () => (await device.sh("loginctl list-sessions")).includes("nobody"));
      await device.sh("systemctl stop lab-inhibitor");
      const attempt = await apt.request();
      await apt.reboots();
      await apt.ended(attempt, "succeeded Rebooted");
    });
  },
};

const rebootAfterDpkg: Scenario = {
  name: "apt-reboot-waits-for-dpkg",
  title: "a dpkg that somebody else has started postpones the reboot until it has ended",
  options: { updaterBounds: { ...FAST_APT, rebootRetryWindowMs: 120_000 } },
  async run(lab) {
    const { device } = lab;
    await withApt(lab, [APP], async (apt) => {
      await apt.repository.add(APP_2);
      // The inhibitor keeps the device up after its upgrade, until dpkg has its locks. dpkg then waits for input.
      await device.sh("systemd-run --quiet --unit=lab-inhibitor systemd-inhibit --what=shutdown sleep 1000");
      const attempt = await apt.request();
      await apt.inPhase(attempt, "rebooting");
      await device.sh("systemd-run --quiet --unit=lab-dpkg sh -c 'sleep 1000 | dpkg --set-selections'");
      await waitUntil("dpkg's lock", async () => (await device.sh("lslocks")).includes("dpkg"));
      await device.sh("systemctl stop lab-inhibitor");
      const updaterLog = () => device.sh("journalctl -b -u fleet-updater");
      await waitUntil("the updater to wait", async () => (await updaterLog()).includes("locked by dpkg (pid "));
      await device.sh("systemctl stop --no-block lab-dpkg");
      await apt.reboots();
      await apt.ended(attempt, "succeeded Upgraded");
    });
  },
};

const expiry: Scenario = {
  name: "apt-expiry",
  title: "an expired intent never starts, and one that waits for an unset clock starts once it is set",
  options: OPTIONS,
  async run(lab) {
    await withApt(lab, [APP], async (apt) => {
      await apt.repository.add(APP_2);
      const past = new Date(Date.now() - 1_000).toISOString();
      await apt.ended(await apt.request({ createdAt: past, expiresAt: past }), "failed Expired");
      await lab.behave({ "1.0.0": { nowMs: 1_000 } });
      await lab.device.sh(`systemctl restart ${AGENT}`);
      const attempt = await apt.request();
      await waitUntil("the deferral to be told", async () => (await lab.heartbeat()).includes("ClockInsane"), 60_000);
      assertEquals([await apt.version("lab-app"), await apt.status(attempt)], ["1.0", null]);
      await lab.behave({});
      await lab.device.sh(`systemctl restart ${AGENT}`);
      await apt.upgrades(attempt);
    });
  },
};

const corruptLedger: Scenario = {
  name: "apt-corrupt-ledger",
  title: "a corrupt ledger spares the agent, and visibly disables system upgrades until root renews it",
  options: OPTIONS,
  async run(lab) {
    const { device, paths } = lab;
    await withApt(lab, [APP], async (apt) => {
      await apt.ended(await apt.request(), "succeeded NothingToDo");
      await device.sh(`sed -i 's/succeeded/succeedeD/' ${paths.ledger}; systemctl restart ${UPDATER}`);
      await waitUntil("the problem to be told", async () => (await lab.heartbeat()).includes("ledger"), 60_000);
      assertEquals((await lab.state())?.capabilities.includes("AptFullUpgradeV1"), false);
      assertStringIncludes((await device.exec(["fleet-updater", "status"])).stdout, "--renew-ledger");
      const waiting = await apt.request();
      await lab.agentReady("1.0.0");
      const renewal = await (await readRunbook("LedgerCorrupt", lab)).follow(3);
      assertEquals(renewal.code, 0, renewal.stderr);
      await apt.ended(waiting, "failed LedgerLost");
      await lab.agentReady("1.0.0");
    });
  },
};

/** Every scenario of system upgrades. */
export const SYSTEM_UPGRADES: readonly Scenario[] = ([
  plainUpgrade,
  configurationFiles,
  heldAndRemoved,
  interruptedBefore,
  badRepository,
  skippedSources,
  locked,
  diskFull,
  badScripts,
  restarts,
  systemUpgradeCuts,
  oldKernels,
  refusedReboot,
  rebootAfterDpkg,
  expiry,
  corruptLedger,
] satisfies Scenario[]).map((scenario) => ({ ...scenario, tools: REPOSITORY_TOOLS }));
