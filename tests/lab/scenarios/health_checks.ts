/**
 * Health checks that write nothing to the disk, on a device that was installed with 0.4.0. `health-check.sh` reads private
 * files of Podman and crun, so only real ones can show that it works.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { RELEASE_0_4_0 } from "../../compatibility/kept_releases.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import { CheckedContainer } from "../checked_container.ts";
import { countWrites } from "../disk_writes/write_counter.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { askPodman, endPodmanService } from "../lab_podman.ts";
import { withPackages } from "../package_lab.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const OPTIONS = { ...WORKLOAD_OPTIONS, commit: RELEASE_0_4_0 };
const TODAY = { version: "1.1.0", form: "script" } as const;
const SCRIPT = "/usr/lib/harmony-fleet/health-check.sh";
const RUNTIME = "/run/user/$(id -u fleet-agent)";
/** Unlike `systemctl -M`, this opens no session, which would write to the journal. */
const SYSTEMCTL =
  `XDG_RUNTIME_DIR=${RUNTIME} setpriv --reuid fleet-agent --regid fleet-agent --init-groups systemctl --user`;
const END_SUSPENSION = `rm ${RUNTIME}/containers/overlay-containers/*/userdata/harmony-fleet/suspended-until`;

/** A check that saves what its process has inherited. It leaves out ignored signals from 33 on, of which libc takes one. */
const DESCRIBE_PROCESS = `{
  busybox id -G; pwd; umask; busybox env | busybox sort
  busybox grep -E '^(Uid|Gid|Cap|NoNewPrivs|Seccomp|SigIgn|SigBlk)' /proc/self/status | busybox sed -E 's/(SigIgn:.).{8}/\\1/'
  cat /proc/self/limits /proc/self/cgroup /proc/self/oom_score_adj
  for name in /proc/$$/ns/*; do busybox readlink $name; done
} >/check/process.new; busybox mv /check/process.new /check/process`;

async function assertQuiet({ device }: LabFleet, app: CheckedContainer): Promise<void> {
  await app.untilPodmanIsSkipped();
  const { files, journalLines } = await countWrites(device, async () => {
    await device.sh(`${SYSTEMCTL} restart podman.service`);
    await app.untilPodmanIsSkipped();
  });
  // Debian's own services and the agent may still be writing so soon after a boot and a change.
  assertEquals(
    journalLines.filter((line) => /podman|[0-9a-f]{64}| sh\[/i.test(line) && !/fleet-agent\[/.test(line)),
    [],
  );
  assertEquals(files.filter((path) => /\/(?:bolt_state\.db|db\.sql)$/.test(path)), []);
}

async function assertNoDropIns({ device }: LabFleet): Promise<void> {
  assertEquals(await device.sh("find /etc/systemd /run/systemd -path '*/user-generators/*'"), "");
  assertEquals(await device.sh(`${SYSTEMCTL} show --value -p ExecCondition podman.service`), "");
  assertEquals(await device.sh(`${SYSTEMCTL} log-level`), "info");
}

async function failAndRecover(lab: LabFleet, app: CheckedContainer): Promise<void> {
  // This is also the code with which the script skips Podman's check.
  await app.checkWith("exit 77");
  await app.untilStatus("unhealthy");
  await app.untilPodmanChecks();
  await lab.device.sh(END_SUSPENSION);
  await app.untilPodmanIsSkipped();
  await app.checkWith("exit 0");
  await app.untilStatus("healthy");
  await lab.device.sh(END_SUSPENSION);
}

async function hangAndRecover({ device, fleet }: LabFleet, app: CheckedContainer): Promise<void> {
  await app.untilPodmanIsSkipped();
  await app.checkWith("while [ -e /check/script ]; do sleep 1; done");
  await untilReported(fleet.bus, ["web-1 1 failed ContainerUnhealthy"], DEVICE_ID);
  await app.sh("busybox rm script");
  await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID);
  await device.sh(END_SUSPENSION);
}

async function breakCrunAndScript({ device }: LabFleet, app: CheckedContainer): Promise<void> {
  await device.sh(`for file in ${RUNTIME}/containers/*/*/userdata/harmony-fleet/process.json; do echo { >$file; done`);
  await app.untilPodmanChecks();
  await device.sh(`cp ${SCRIPT} /root/script; echo '(' >${SCRIPT}; ${END_SUSPENSION}`);
  await device.sh(`${SYSTEMCTL} restart podman.service`);
  await app.untilPodmanChecks();
  await device.sh(`cp /root/script ${SCRIPT}`);
}

/** Lets the container exit while the script checks it. Its next run must be checked, and its exit code be known. */
async function exitDuringCheck({ device }: LabFleet, app: CheckedContainer): Promise<void> {
  await app.untilStatus("healthy");
  await app.untilPodmanIsSkipped();
  const before = await app.inspect();
  await app.checkWith("echo 3 >/check/exit; sleep 60");
  await app.until("the next run", async () => ![0, before.State.Pid].includes((await app.inspect()).State.Pid));
  await app.untilStatus("healthy");
  await app.untilPodmanChecks();
  assertStringIncludes(await askPodman(device, "GET /libpod/events?stream=false&since=1"), '"containerExitCode":"3"');
}

async function assertErrorsAreLogged({ device }: LabFleet, app: CheckedContainer): Promise<void> {
  const config = "/etc/containers/containers.conf";
  await device.sh(`echo broken >>${config}; ${SYSTEMCTL} restart podman.service || :`);
  await app.until("Podman's error in the journal", async () => {
    const journal = await device.sh("journalctl -q -n 100");
    return journal.includes(config) && journal.includes("podman.service: Failed");
  });
  await device.sh(`sed -i '$d' ${config}`);
}

const fromInstaller: Scenario = {
  name: "health-checks",
  title: "after install.sh, a running container's checks write nothing, and judge as Podman's own do",
  options: OPTIONS,
  tools: ["git"],
  async run(lab) {
    const { device } = lab;
    const app = await CheckedContainer.deploy(lab);
    await app.checkWith(DESCRIBE_PROCESS);
    await app.untilPodmanChecks();
    const underPodman = await app.sh("cat process");
    const before = await app.inspect();

    await lab.makeRelease(TODAY);
    assertEquals((await lab.installAgain("", TODAY)).code, 0);
    await endPodmanService(device, "restart");
    await assertQuiet(lab, app);
    assertEquals(await app.sh("cat process"), underPodman);
    assertEquals(await device.sh("systemctl start user@0; find /run/user/0/systemd -name 'harmony-fleet*'"), "");
    await failAndRecover(lab, app);
    await hangAndRecover(lab, app);
    await breakCrunAndScript(lab, app);
    assertEquals((await app.inspect()).State.Pid, before.State.Pid, "the container has restarted");

    await device.shutDown("reboot");
    await device.boot();
    await lab.agentReady("1.0.0");
    await exitDuringCheck(lab, app);
    await assertErrorsAreLogged(lab, app);

    assertEquals((await lab.installAgain("--uninstall", TODAY)).code, 0);
    await assertNoDropIns(lab);
    await app.untilPodmanChecks();
  },
};

/** Edits of a release after which Podman cannot start. */
const BAD_GENERATOR = "sed -i 's/^ExecCondition=.*/ExecCondition=false/' containers/user-generator.sh";
const BAD_DROP_IN = "echo ExecStartPre=false >>containers/podman-service.conf";

const CONTAINERS_START = "fleet-containers-start.service";
const SMOKE_GENERATOR = "/run/systemd/user-generators/harmony-fleet";
/** Outlasts the takeover's wait, so that the container's start asks for the user's bus while `BAD_GENERATOR` blocks it. */
const UNTIL_BUS_IS_BLOCKED = "until systemctl --user cat dbus.service | grep -q =false; do sleep 0.2; done";
/** Takes 15 seconds, as many containers would, and fails if the smoke test begins meanwhile. */
const SLOW_START = `! timeout 15 sh -c "until test -e ${SMOKE_GENERATOR}; do sleep 0.2; done"`;

/** Sets the one command that later boots run before they start the container. If it fails, so does `CONTAINERS_START`. */
async function beforeContainersStart({ device }: LabFleet, command: string): Promise<void> {
  const folder = `/etc/systemd/user/${CONTAINERS_START}.d`;
  await device.sh(`mkdir -p ${folder}`);
  await device.write(`${folder}/lab.conf`, `[Service]\nExecStartPre=/bin/sh -c '${command}'\n`);
}

/** The takeover must have refused the package, and left the container running with the earlier files. */
async function assertRefused(lab: LabFleet, app: CheckedContainer): Promise<void> {
  assertMatch((await lab.state())?.packageProblem ?? "", /Podman does not answer/);
  await assertNoDropIns(lab);
  await app.untilStatus("healthy");
  await app.untilPodmanChecks();
}

const fromPackage: Scenario = {
  name: "health-checks-takeover",
  title: "the updater's package brings checks that write nothing, but no file with which Podman cannot start",
  options: OPTIONS,
  tools: ["git", ...REPOSITORY_TOOLS],
  async run(lab) {
    const app = await CheckedContainer.deploy(lab);
    await withPackages(lab, {}, async (packages) => {
      await beforeContainersStart(lab, UNTIL_BUS_IS_BLOCKED);
      await packages.publish("1.1.0", { edit: BAD_GENERATOR });
      await packages.run("1.0.0");
      assertStringIncludes(await lab.device.sh("journalctl -b -q -g dbus.socket"), "service-start-limit-hit");
      await assertRefused(lab, app);

      await beforeContainersStart(lab, "true");
      await packages.publish("1.1.1", { edit: BAD_DROP_IN });
      await packages.run("1.0.0");
      await assertRefused(lab, app);

      await beforeContainersStart(lab, SLOW_START);
      await packages.publish("1.2.0");
      await packages.run("1.2.0");
      assertEquals(await lab.device.sh(`${SYSTEMCTL} is-active ${CONTAINERS_START} || :`), "active");
      await app.untilStatus("healthy");
      await assertQuiet(lab, app);
    });
  },
};

export const HEALTH_CHECKS: readonly Scenario[] = [fromInstaller, fromPackage];
