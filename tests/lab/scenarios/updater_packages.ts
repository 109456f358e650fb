/**
 * Task runs that bring the updater as a package: good ones, broken ones, and with power cuts.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import { AGENT, DEVICE_ID, type LabFleet, UPDATER } from "../lab_fleet.ts";
import { deviceDeno } from "../../../testing/builds/lab_toolchain.ts";
import { type PackageChanges, type PackageLab, TAKEOVER, withPackages, withSubscription } from "../package_lab.ts";
import { assertEnd, catchIn, type Scenario } from "../scenario.ts";

const RUNTIME = 'exec /mnt/deno "$@"';
const RECORDS = "/var/lib/harmony-fleet/updater";

/** A release in which updater, Deno and all units change. */
function allNew(version: string): PackageChanges {
  return {
    runtime: RUNTIME,
    edit: `echo '# ${version}' | tee -a systemd/* containers/*.conf containers/*.service containers/*.sh`,
  };
}

async function assertAllNew({ device, denoPath }: LabFleet, version: string): Promise<void> {
  const forContainers = "fleet-containers-stop.service user@.service.d/* ../user/fleet-* ../user/podman-restart.*/*";
  const files = `${denoPath} ${AGENT} ${UPDATER} /usr/lib/harmony-fleet/stop-containers.sh ${forContainers}`;
  await device.sh(`cd /etc/systemd/system; for f in ${files}; do grep -x '# ${version}' $f; done`);
}

/** An updater that passes its check, and runs this code when it serves. */
function serving(code: string): PackageChanges {
  return { updaterPrelude: `if (Deno.args.includes("serve")) { ${code} }` };
}

const SPOIL_RECORDS =
  `for (const name of ["upgrade", "system-upgrade"]) Deno.writeTextFileSync("${RECORDS}/" + name + ".json", "new");`;

const firstPackage: Scenario = {
  name: "package-subscription",
  title:
    "a device that install.sh has subscribed gets the packages with its first task run, if the repository has them",
  run: (lab) =>
    withSubscription(lab, { runtime: RUNTIME }, async (packages) => {
      const { device } = lab;
      await packages.run("1.0.1");
      await device.sh(`cmp /usr/lib/harmony-fleet-runtime/deno ${lab.denoPath}`);
      // An empty repository is no reason to fail a run.
      await device.sh("apt-get purge --yes harmony-fleet-updater");
      await packages.sh(packages.folder, "rm *.deb");
      await packages.sign();
      await packages.startRun();
      assertEquals(await packages.runPhase(), "Complete");
    }),
};

const goodPackage: Scenario = {
  name: "package-takeover",
  title: "a task run upgrades updater, units and Deno; package and install.sh coexist; a purge removes nothing in use",
  run: (lab) =>
    withPackages(lab, { runtime: RUNTIME }, async (packages) => {
      const { device } = lab;
      await device.sh(`systemctl start ${TAKEOVER}`);
      await packages.assertUpdater("1.0.0");
      await packages.publish("1.1.0-rc.1", allNew("1.1.0-rc.1"));
      await packages.run("1.1.0-rc.1");
      await assertAllNew(lab, "1.1.0-rc.1");
      assertMatch(await packages.fleetctl("get", "devices", "-o", "wide"), /UPDATER[^]* 1\.1\.0-rc\.1 /);
      await assertEnd(lab, await lab.release({ version: "2.0.0" }), { version: "2.0.0", phase: "complete" });

      assertStringIncludes((await lab.installAgain()).stderr, "older than the device's updater");
      assertStringIncludes((await lab.installAgain("--uninstall")).stderr, "apt-get remove harmony-fleet-updater");
      const newer = { version: "1.2.0", form: "script" } as const;
      await lab.makeRelease(newer);
      assertEquals((await lab.installAgain("", newer)).code, 0);
      await packages.publish("1.1.0");
      await packages.run("1.2.0");
      const deno = `runtime/${lab.arch}/deno`;
      const edit = `install -D '${await deviceDeno(lab.arch, () => {})}' ${deno}; echo >>${deno}`;
      await packages.publish("1.2.0", { edit });
      await packages.run("1.2.0");
      await device.sh(`cmp /usr/lib/harmony-fleet-runtime/deno ${lab.denoPath}`);
      assertEquals((await lab.state())?.packageProblem, undefined);

      await packages.publish("1.3.0", serving("Deno.exit(1);"));
      await packages.run("1.2.0");
      await device.write("/usr/lib/harmony-fleet-updater/takeover.sh", "a broken script (");
      await device.cut();
      await device.boot();
      await packages.until("the script to fail", () => packages.takeoverEnded());
      await device.sh(`systemctl reset-failed ${TAKEOVER}`);
      await packages.assertUpdater("1.2.0");

      await device.sh("apt-get purge --yes harmony-fleet-updater");
      await device.shutDown("reboot");
      await device.boot();
      await packages.assertUpdater("1.2.0");
    }),
};

const compiledPackage: Scenario = {
  name: "package-compiled",
  title: "a compiled updater waits for an interrupted agent upgrade, and takes over at the next run's reboot",
  options: { form: "compiled" },
  run: (lab) =>
    withPackages(lab, { form: "compiled" }, async (packages) => {
      // The candidate agent is a script.
      await lab.device.sh(`ln -s ${lab.denoCopy} ${lab.denoPath}; sync --file-system /`);
      await catchIn(lab, "preparing", "2.0.0");
      await lab.device.cut();
      await lab.device.boot();
      await packages.assertUpdater("1.0.0");
      assertStringIncludes((await lab.state())?.packageProblem ?? "", "must finish it");
      await packages.run("1.0.1");
    }),
};

const BROKEN: readonly (readonly [PackageChanges, string])[] = [
  [{ updaterPrelude: 'console.log("unknown schema"); Deno.exit(78);' }, "check exited with 78: unknown schema"],
  [serving(`${SPOIL_RECORDS} Deno.exit(78);`), `${UPDATER} did not start`],
  [{
    ...serving("Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);"),
    edit: `sed -i s/TimeoutStartSec=.*/TimeoutStartSec=2/ systemd/${UPDATER}`,
  }, `${UPDATER} did not start`],
  [serving("setTimeout(() => Deno.exit(1), 2_500);"), `${UPDATER} did not`],
  [serving("Deno.uid = () => 1;"), `${UPDATER} did not start`],
  [{ edit: `sed -i /^ExecStart/d systemd/${UPDATER}` }, `${UPDATER} did not start`],
  [{ edit: `sed -i '/^Description/a Requires=missing.service' systemd/${UPDATER}` }, `${UPDATER} did not start`],
  [{ edit: `sed -i s/^User=.*/User=missing/ systemd/${AGENT}` }, `${AGENT} did not start`],
  [{ runtime: "exit 1" }, "harmony-fleet-runtime does not run"],
];

const brokenPackages: Scenario = {
  name: "package-broken",
  title: "the previous updater runs and says why after each broken package, retries run out, and the fix takes over",
  // Like the updaters from before the package.
  options: { updaterPrelude: 'if (Deno.args.includes("check")) Deno.exit(64);' },
  run: (lab) =>
    withPackages(lab, { runtime: RUNTIME }, async (packages) => {
      for (const [index, [changes, problem]] of BROKEN.entries()) {
        await packages.publish(`1.1.${index}`, changes);
        await packages.run("1.0.0");
        assertMatch(await lab.device.sh("fleet-updater status"), new RegExp(`package 1.1.${index} .*${problem}`));
      }
      await packages.run("1.0.0");
      await packages.run("1.0.0");
      await lab.device.sh("test ! -e /run/reboot-required");
      await lab.device.cut();
      await lab.device.boot();
      await packages.assertUpdater("1.0.0");
      assertMatch(await packages.fleetctl("describe", "device", DEVICE_ID), /try\s+3\s+of\s+3/);
      await packages.publish("1.2.0", { runtime: RUNTIME });
      await packages.run("1.2.0");
      assertEquals((await lab.state())?.packageProblem, undefined);
    }),
};

const HELD = "/run/lab-held";
const HOLD = `touch ${HELD}; exec /bin/sleep 3600`;

/* Stands in for sync and sleep. The takeover stops after the Nth of its syncs and its soak, once. */
const COUNT_STEPS = `#!/bin/sh
/bin/\${0##*/} "$@" || exit
[ -n "$SOAK_SECONDS" ] && [ "$1" != 1 ] && [ -e /root/cut-at ] || exit 0
echo >>/run/lab-steps
[ "$(wc -l </run/lab-steps)" = "$(cat /root/cut-at)" ] || exit 0
rm /root/cut-at; /bin/sync /root; ${HOLD}`;

/** Cuts the power and boots again, unless `isOver` comes true before the device is held. */
async function cutWhenHeld(lab: LabFleet, packages: PackageLab, isOver?: () => Promise<boolean>) {
  const { device } = lab;
  const isHeld = async () => (await device.exec(["test", "-e", HELD])).code === 0;
  await packages.until("the moment of the cut", async () => await isHeld() || await isOver?.() === true);
  if (!await isHeld()) return false;
  assert((await lab.state())?.busy !== false, "the updater would admit an upgrade");
  await device.cut();
  await device.boot();
  return true;
}

/** Starts a run, and cuts the power at a step of the takeover. Returns false if there are fewer steps. */
async function cutAtStep(lab: LabFleet, packages: PackageLab, step: number): Promise<boolean> {
  for (const name of ["sync", "sleep"]) await lab.device.write(`/usr/local/sbin/${name}`, COUNT_STEPS, "0755");
  await lab.device.write("/root/cut-at", `${step}`);
  await packages.startRun();
  await packages.reboots();
  return await cutWhenHeld(lab, packages, () => packages.takeoverEnded());
}

const takeoverCuts: Scenario = {
  name: "package-cuts-takeover",
  title: "the next boot completes a takeover after a power cut at each of its writes or in its smoke test",
  run: (lab, note) =>
    withPackages(lab, { runtime: RUNTIME }, async (packages) => {
      let step = 0;
      for (let wasCut = true; wasCut;) {
        const version = `1.1.${++step}`;
        await packages.publish(version, allNew(version));
        wasCut = await cutAtStep(lab, packages, step);
        await packages.assertUpdater(version);
        await assertAllNew(lab, version);
        assertEquals(await packages.runPhase(), "Complete");
      }
      assert(step > 10, `only ${step} steps`);
      note("cuts", step - 1);
      assertEquals(await lab.device.sh("ls /usr/lib/harmony-fleet/fleet-updater-v* | wc -l"), "2");
    }),
};

const installCuts: Scenario = {
  name: "package-cuts-install",
  title: "a device survives power cuts while dpkg unpacks or configures, and after a bad updater corrupts the journal",
  run: (lab) =>
    withPackages(lab, {}, async (packages) => {
      await packages.run("1.0.1");
      // dpkg runs the old postrm when it has replaced the files, and the new postinst calls touch.
      const holds = [
        `sed -i '1a [ ! -e /run/lab-armed ] || { ${HOLD}; }' /var/lib/dpkg/info/harmony-fleet-updater.postrm`,
        `printf '#!/bin/sh\\n: >${HELD}; sleep 3600' >/root/hold; chmod +x /root/hold; mount --bind /root/hold /bin/touch`,
      ];
      for (const [index, hold] of holds.entries()) {
        await packages.publish(`1.0.${index + 2}`);
        await lab.device.sh(`touch /run/lab-armed; ${hold}; sync --file-system /`);
        await packages.startRun();
        await cutWhenHeld(lab, packages);
        await packages.assertUpdater(`1.0.${index + 1}`);
        assertEquals(await packages.runPhase(), "Failed");
        await packages.run(`1.0.${index + 2}`);
      }
      await packages.publish("1.1.0", serving(`${SPOIL_RECORDS} Deno.exit(78);`));
      // The first ln of a saved record begins to restore them.
      const beforeRestore = `#!/bin/sh
case $2 in */saved/*) rm "$0"; sync --file-system /; ${HOLD} ;; esac; exec /bin/ln "$@"`;
      await lab.device.write("/usr/local/sbin/ln", beforeRestore, "0755");
      await packages.startRun();
      await packages.reboots();
      await cutWhenHeld(lab, packages);
      await packages.assertUpdater("1.0.3");
      assertEquals(await packages.runPhase(), "Complete");
    }),
};

export const UPDATER_PACKAGES: readonly Scenario[] = [
  firstPackage,
  goodPackage,
  compiledPackage,
  brokenPackages,
  installCuts,
  takeoverCuts,
].map((scenario) => ({ ...scenario, tools: [...REPOSITORY_TOOLS, "apt-ftparchive"] }));
