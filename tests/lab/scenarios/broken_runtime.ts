/**
 * A scheduled system upgrade after which the agent is READY, but no container starts.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { AptRepository, type LabPackage, REPOSITORY_TOOLS } from "../apt_repository.ts";
import type { Device } from "../device.ts";
import { DOWNLOADS } from "../lab_downloads.ts";
import { askPodman } from "../lab_podman.ts";
import { installSite } from "../lab_site.ts";
import { shows, type } from "../root_shell.ts";
import type { Scenario } from "../scenario.ts";
import { installFrom } from "../system_upgrade_lab.ts";

const GOOD: LabPackage = { name: "lab-runtime", version: "1.0" };
/** Podman still answers with this version, but its runtime refuses to create a container. */
const BROKEN: LabPackage = {
  ...GOOD,
  version: "2.0",
  files: {
    "usr/lib/lab-runtime/crun": `#!/bin/sh
case " $* " in *" create "*) echo "cannot mount /proc" >&2; exit 1 ;; esac
exec /usr/bin/crun.good "$@"
`,
  },
  postinst: "mv /usr/bin/crun /usr/bin/crun.good; cp /usr/lib/lab-runtime/crun /usr/bin/crun",
};
const CORRECTED: LabPackage = {
  ...GOOD,
  version: "2.1",
  postinst: "[ ! -e /usr/bin/crun.good ] || mv /usr/bin/crun.good /usr/bin/crun",
};

const PLACEMENT = { allowedGroups: ["edge"], targetSelector: {} };
/** Ends the first task long before its canary's 15 minutes are over. */
const SHORT_DEADLINE_S = 150;

async function apply(server: Device, kind: string, name: string, spec: object): Promise<void> {
  await server.write(`/root/${name}.json`, JSON.stringify({ apiVersion: API_VERSION, kind, metadata: { name }, spec }));
  await type(server, `fleetctl apply -f ${name}.json`);
}

function applySchedule(server: Device, deadlineSeconds: number): Promise<void> {
  const template = { ...PLACEMENT, deadlineSeconds, systemUpgradeV1: {} };
  return apply(server, "TaskSchedule", "patch", { schedule: { cron: "* * * * *" }, template });
}

/** Waits until a device has joined. @returns its id */
async function idOf(server: Device, hostName: string): Promise<string> {
  const search = `fleetctl get devices --search ${hostName} -o name`;
  await shows(server, search, /^device\/\S+$/);
  return (await type(server, search)).replace("device/", "");
}

/** Switches a device on again once it has gone down for its reboot. */
async function completeReboot(device: Device): Promise<void> {
  await waitUntil("the device to go down", () => !device.isOn, 180_000);
  await device.boot();
}

async function runsApplication(device: Device): Promise<boolean> {
  const running = await askPodman(device, "GET /libpod/containers/json");
  return running.includes('"web.app"');
}

export const BROKEN_RUNTIME: Scenario = {
  name: "broken-runtime-stops-schedule",
  title:
    "an upgrade that breaks the container runtime stops its schedule at the canary; a corrected one reaches everyone",
  tools: REPOSITORY_TOOLS,
  async run(lab) {
    await using stack = new AsyncDisposableStack();
    const repository = stack.use(await AptRepository.start(lab.kind.hostAddress));
    const { addDevice, server } = await installSite(lab, stack);
    const canary = await addDevice("till-1", "192.0.2.11");
    const other = await addDevice("till-2", "192.0.2.12");
    const canaryId = await idOf(server, "till-1");
    const otherId = await idOf(server, "till-2");
    const listsOnly = (filter: string, ...ids: string[]) => {
      const lines = ids.toSorted().map((id) => `device/${id}`).join("\n");
      return shows(server, `fleetctl get devices --package '${filter}' -o name`, new RegExp(`^${lines}$`));
    };
    for (const device of [canary, other]) await installFrom(repository, device, [GOOD]);
    await type(server, `fleetctl label device ${canaryId} canary=true`);
    const app = {
      name: "app",
      image: `${DOWNLOADS.name}/app:1`,
      command: ["/bin/sleep", "3600"],
      stopTimeoutSeconds: 1,
    };
    await apply(server, "FleetDeployment", "web", { ...PLACEMENT, soakSeconds: 0, podmanV0: { containers: [app] } });
    await shows(server, "fleetctl get deployment web -o json", /"ready": 2/);

    await repository.add(BROKEN);
    await applySchedule(server, SHORT_DEADLINE_S);
    await completeReboot(canary);
    await type(server, "fleetctl wait task --all --for condition=Complete --timeout 40s || true");
    await shows(server, "fleetctl get tasks -o json", /deployment web did not recover from the upgrade/);
    await applySchedule(server, 900);
    await shows(server, "fleetctl describe schedule patch", /Suspended: a canary of task/);
    assertMatch(await type(server, "fleetctl get tasks -o name"), /^\S+$/);
    assertMatch(await type(server, "fleetctl status || true"), /schedule\/patch\W+A canary has stopped it/);
    assertEquals([await runsApplication(canary), await runsApplication(other)], [false, true]);
    await listsOnly("lab-runtime>1.0", canaryId);

    await repository.add(CORRECTED);
    await type(server, "fleetctl schedule resume patch");
    await completeReboot(canary);
    await completeReboot(other);
    await shows(server, "fleetctl get tasks", /AllSucceeded +2\/2/);
    await listsOnly("lab-runtime=2.1", canaryId, otherId);
    await listsOnly("lab-runtime<2.1");
    for (const device of [canary, other]) {
      await waitUntil(
        "the application",
        () => runsApplication(device),
        60_000,
        500,
      );
    }
  },
};
