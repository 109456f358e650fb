/**
 * Sends bad settings to a canary that runs the real stack, and to a second device. The scenario types no command on
 * either device to bring it back. It uses their shells to look, to shorten a trial, and to time its power cuts.
 *
 * `HARMONY_LAB_PARTS=fstab,outage` runs only those parts.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { dirname } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { fleetAccountsConfig } from "../../../testing/servers/nats/server_config.ts";
import { deviceDeno } from "../../../testing/builds/lab_toolchain.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { GROUP } from "../lab_operator.ts";
import { commandsUnder, type PackageLab, withSubscription } from "../package_lab.ts";
import { RealStack, STACK_TOOLS } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import type { Scenario } from "../scenario.ts";

const SECOND_ID = "lab-2";
const SECOND_GROUP = "rest";
const GUARD = "/etc/harmony-fleet-settings";
const GUARD_LINK = "/etc/systemd/system/sysinit.target.wants/fleet-settings-trial.service";
const SHORT_TRIAL = "etc/systemd/system/fleet-settings-trial.service.d/short.conf";
const FLEET_SOURCE = "/etc/apt/sources.list.d/harmony-fleet.sources";
const FLEET_KEY = "/etc/apt/keyrings/harmony-fleet.asc";
const CERTIFICATE = "usr/local/share/ca-certificates/lab.crt";
const TASK_TIMEOUT_MS = 6 * 60_000;

type Files = Readonly<Record<string, string>>;

const BAD_FSTAB: Files = { "etc/fstab": "data /mnt/data mistyped defaults 0 0\n" };

function shortTrial(seconds: number): string {
  return `[Service]\nEnvironment=TRIAL_SECONDS=${seconds}\n`;
}

/** Settings that run a command before the network is up. Their own trial is short, but not that of the good ones. */
function atBoot(command: string, trialSeconds: number): Files {
  return {
    "etc/systemd/system/fault.service":
      `[Unit]\nBefore=network.target\n[Service]\nType=oneshot\nExecStart=sh -ec '${command}'\n`,
    "etc/systemd/system/multi-user.target.wants/fault.service": "../fault.service",
    [SHORT_TRIAL]: shortTrial(trialSeconds),
  };
}

/** Switches a device on whenever it is off, until it is disposed of. */
function keepOn(device: Device): AsyncDisposable {
  let isClosed = false;
  const running = (async () => {
    while (!isClosed) {
      // A boot that the guard ends early counts as failed.
      if (!device.isOn) await device.boot().catch(() => {});
      await pause(200);
    }
  })();
  return { [Symbol.asyncDispose]: () => (isClosed = true, running) };
}

/** Publishes the example with these additions, as the guide says. */
async function publishSettings(lab: LabFleet, packages: PackageLab, files: Files, depends?: string): Promise<void> {
  const { directory, artifactCaFile } = lab.fleet;
  await packages.type(`rm -rf settings; ${commandsUnder("Describe the settings", "docs/guides/settings.md")}`);
  await packages.type(`sed -i '${depends ? `s/^Depends:.*/Depends: ${depends}/` : "/^Depends:/d"}' settings/control`);
  const all = { ...files, [CERTIFICATE]: await Deno.readTextFile(artifactCaFile) };
  for (const [path, text] of Object.entries(all)) {
    await Deno.mkdir(dirname(`${directory}/settings/files/${path}`), { recursive: true });
    await Deno.writeTextFile(`${directory}/settings/files/${path}`, text);
  }
  await packages.type("release/deploy/apt/build-settings.sh settings /srv/harmony-fleet/apt");
  await packages.sign();
}

async function untilGuardIs(device: Device, ...states: readonly string[]): Promise<void> {
  const isThere = async () => {
    const record = await Deno.readTextFile(device.hostPath(`${GUARD}/record`)).catch(() => "");
    return states.some((state) => record.startsWith(`state=${state}\n`));
  };
  await waitUntil(`the guard to be ${states.join(" or ")}`, isThere, TASK_TIMEOUT_MS, 500);
}

/** The two devices, and what a team does with their settings. */
class Shop {
  /** The name of the settings that both devices should have. Empty before the first good ones. */
  #good = "";
  #tasks = 0;

  constructor(
    readonly lab: LabFleet,
    readonly second: Device,
    readonly packages: PackageLab,
    readonly client: StackClient,
  ) {}

  publish(name: string, files: Files = {}, depends?: string): Promise<void> {
    return publishSettings(this.lab, this.packages, { ...files, "etc/settings-name": name }, depends);
  }

  async startTask(): Promise<void> {
    const groups = ["--group", GROUP, "--group", SECOND_GROUP];
    await this.packages.fleetctl("task", "run", `task-${++this.#tasks}`, ...groups, "--yes");
  }

  /** Waits for the latest task to end, and returns its reason and its last error. */
  async taskEnd(): Promise<string> {
    const ended = async () => {
      const { status } = JSON.parse(await this.packages.fleetctl("get", "task", `task-${this.#tasks}`, "-o", "json"));
      return ["Complete", "Failed"].includes(status?.phase) ? `${status.reason} ${status.lastError ?? ""}` : null;
    };
    return await waitUntil("the task to end", ended, TASK_TIMEOUT_MS, 3_000);
  }

  /** Runs a task that must stop at the canary, with an error that matches. */
  async assertStops(error: RegExp): Promise<void> {
    await this.startTask();
    await this.assertStopped(error);
  }

  async assertStopped(error: RegExp): Promise<void> {
    const end = await this.taskEnd();
    assertMatch(end, /^CanaryFailed /);
    assertMatch(end, error);
    await this.#assertRunning();
  }

  /** Runs a task that must bring these settings to both devices. */
  async assertReachesBoth(name: string): Promise<void> {
    await this.startTask();
    assertMatch(await this.taskEnd(), /^AllSucceeded/);
    this.#good = name;
    await this.#assertRunning();
  }

  /** Checks that the canary serves its client, and that both devices have exactly the good settings. */
  async #assertRunning(): Promise<void> {
    // Until the guard has disabled itself, it may still reboot the device, or enter a state in which the power is cut.
    const isGuardDone = () => this.lab.device.sh(`test ! -L ${GUARD_LINK}`).then(() => true, () => false);
    await waitUntil("the guard to finish", isGuardDone, TASK_TIMEOUT_MS, 1_000);
    await this.lab.agentReady(await this.lab.selected(), 120_000);
    await this.client.served("1");
    const look = `cat /etc/settings-name 2>/dev/null || :; grep -s mistyped /etc/fstab || :
      find /etc/systemd/system -name fault.service; ! systemctl is-active --quiet delete-old-logs.timer || echo ' timer'
      ! grep -qF "$(sed -n 2p /${CERTIFICATE} 2>/dev/null || echo none-)" /etc/ssl/certs/ca-certificates.crt || echo CA`;
    for (const device of [this.lab.device, this.second]) {
      assertEquals(await device.sh(look), this.#good && `${this.#good} timer\nCA`);
    }
  }
}

/** The first package is bad, and arrives in the same task as a new updater. */
async function wrongAddress(shop: Shop): Promise<void> {
  await shop.publish("bad", atBoot("ip address flush dev eth0; ip address add 198.51.100.9/24 dev eth0", 25));
  await shop.assertStops(/SettingsRejected: .* the agent did not become ready/);
  const { fleetctl } = shop.packages;
  const described = async () => /undone\s+\(rejected\).*/s.exec(await fleetctl("describe", "device", DEVICE_ID));
  assertMatch((await waitUntil("the verdict to show", described, 60_000, 1_000))[0], /canary.*new\s+build/s);
  assertStringIncludes(await fleetctl("status", "-o", "json").catch(String), "CanarySettingsUndone");
  await shop.assertStops(/SettingsRejected/);
}

async function firewall(shop: Shop): Promise<void> {
  const port = /:(\d+)\/?$/m.exec(await shop.second.sh(`cat ${FLEET_SOURCE}`))?.[1];
  await shop.publish("bad", atBoot(`iptables -A OUTPUT -p tcp --dport ${port} -j DROP`, 60));
  await shop.assertStops(/SettingsRejected: .* apt did not reach the fleet's repository/);
}

async function fstab(shop: Shop): Promise<void> {
  await shop.publish("bad", BAD_FSTAB);
  await shop.assertStops(/SettingsRejected: .* the boot ended in emergency mode/);
}

/** The settings name a vendor's source that the canary has already, but with the key under another path. */
async function clashingSource(shop: Shop): Promise<void> {
  const { device } = shop.lab;
  const ownSource = "/etc/apt/sources.list.d/vendor.sources";
  // The fleet's repository stands in for the vendor's, under another spelling of its URL.
  const url = `${/^URIs: (\S+?)\/?$/m.exec(await device.sh(`cat ${FLEET_SOURCE}`))?.[1]}/./`;
  await device.write(ownSource, `Types: deb\nURIs: ${url}\nSuites: /\nSigned-By: ${FLEET_KEY}\n`);
  await shop.publish("bad", {
    "etc/apt/keyrings/vendor.asc": await device.sh(`cat ${FLEET_KEY}`),
    "etc/apt/sources.list.d/vendor.list": `deb [signed-by=/etc/apt/keyrings/vendor.asc] ${url} /\n`,
    [SHORT_TRIAL]: shortTrial(60),
  });
  await shop.assertStops(/SettingsRejected: .* the next task could not start: Conflicting values .* Signed-By/);
  await device.sh(`apt-get update --error-on=any; rm ${ownSource}; sync -f /etc`);
}

async function outage(shop: Shop): Promise<void> {
  const { device, fleet: { server } } = shop.lab;
  await shop.publish("good");
  await device.sh(`mkdir -p /${dirname(SHORT_TRIAL)}`);
  await device.write(`/${SHORT_TRIAL}`, shortTrial(15));
  await shop.startTask();
  await untilGuardIs(device, "armed", "trial");
  await server.pause();
  try {
    await untilGuardIs(device, "offline");
    await device.sh(`rm /${SHORT_TRIAL}; sync -f /etc`);
  } finally {
    server.resume();
  }
  await shop.assertStopped(/SettingsUndecided/);
  await shop.assertReachesBoth("good");
}

async function mistypedDependency(shop: Shop): Promise<void> {
  await shop.publish("bad", {}, "mistyped");
  await shop.assertStops(/SettingsNotInstalled: .*Depends: mistyped/);
}

/** The pin of the guide, for another source package and version. */
function guidePin(source: string, version: string): Files {
  const commands = commandsUnder("Keep a bad package from the fleet", "docs/guides/settings.md");
  const [, path = "", pin = ""] = /settings\/files\/(\S+) <<EOF\n(.*)EOF/s.exec(commands) ?? [];
  return { [path]: pin.replace(/src:\S+/, `src:${source}`).replace(/version \S+/, `version ${version}`) };
}

/** A patch and the pin that forbids it are published together. */
async function pinnedPackage(shop: Shop): Promise<void> {
  const { lab, packages, second } = shop;
  const publishPatches = (version: number) =>
    packages.type(`for name in lab-tool lab-wifi; do
      mkdir -pm 755 $name $name/DEBIAN
      printf '%s\\n' "Package: $name" 'Version: ${version}' 'Architecture: all' 'Maintainer: lab' 'Description: lab' >$name/DEBIAN/control
      dpkg-deb --root-owner-group --build $name /srv/harmony-fleet/apt
    done`);
  await publishPatches(1);
  await shop.publish("unpinned", {}, "lab-tool, lab-wifi");
  await shop.assertReachesBoth("unpinned");
  await publishPatches(2);
  await shop.publish("pinned", guidePin("lab-wifi", "2"), "lab-tool, lab-wifi");
  await shop.assertReachesBoth("pinned");
  for (const device of [lab.device, second]) {
    assertEquals(await device.sh("dpkg-query --show lab-tool lab-wifi"), "lab-tool\t2\nlab-wifi\t1");
  }
  // The summary counts the settings and lab-tool.
  assertMatch(await packages.fleetctl("describe", "device", DEVICE_ID), /Packages:? +2 upgraded/);
}

/** Stands in for `sync`. Once the guard's record is on disk, it holds the guard until the lab lets it go on. */
const HOLDING_SYNC = `#!/bin/sh
/usr/bin/sync.real "$@" || exit
[ "$*" = '-- ${GUARD}/' ] || exit 0
head -n 1 ${GUARD}/record >/run/lab-next 2>/dev/null && mv /run/lab-next /run/lab-held
while [ -e /run/lab-held ]; do sleep 0.05; done
`;

/** Cuts the canary's power in each of these states, the first time that the guard enters it from `unpacking` on. */
function cutInEachState(device: Device, uncut: Set<string>): AsyncDisposable {
  let isClosed = false;
  const running = (async () => {
    while (!isClosed) {
      const path = device.hostPath("/run/lab-held");
      const state = (await Deno.readTextFile(path).catch(() => null))?.trim().replace("state=", "");
      const isDue = state !== undefined && (state === "unpacking" || !uncut.has("unpacking")) && uncut.delete(state);
      if (isDue) await device.cut();
      else if (state !== undefined) await Deno.remove(path).catch(() => {});
      await pause(50);
    }
  })();
  return { [Symbol.asyncDispose]: () => (isClosed = true, running) };
}

async function powerCuts(shop: Shop): Promise<void> {
  const { device, fleet: { directory } } = shop.lab;
  const table = await Deno.readTextFile(`${directory}/release/deploy/apt/settings/guard/states.sh`);
  const uncut = new Set(table.matchAll(/^(\w+) +(?:good|new|mixed) /gm).map(([, state = ""]) => state));
  await device.write("/usr/bin/sync.holding", HOLDING_SYNC, "0755");
  await device.sh("cd /usr/bin; cp sync sync.real; mv sync.holding sync; sync -f .");
  await using _cuts = cutInEachState(device, uncut);
  await shop.publish("bad", BAD_FSTAB);
  // The first cut hits dpkg before it has unpacked anything, and the second once it has configured the package. In the
  // third task, a cut hits the guard while it puts the undecided settings back.
  for (let task = 1; task <= 3; task++) await shop.assertStops(/Interrupted/);
  await shop.assertStops(/SettingsRejected/);
  await shop.publish("corrected");
  await shop.assertReachesBoth("corrected");
  assertEquals([...uncut], [], "states without a power cut");
  await device.sh("mv /usr/bin/sync.real /usr/bin/sync");
}

const PARTS = {
  address: wrongAddress,
  firewall,
  fstab,
  source: clashingSource,
  outage,
  dependency: mistypedDependency,
  pin: pinnedPackage,
  "power-cuts": powerCuts,
};

/** Installs a second device, without Podman, and subscribes it as the canary is. */
async function addSecondDevice(lab: LabFleet, { fleetctl }: PackageLab, second: Device): Promise<void> {
  const { operatorPassword, passwords, server } = lab.fleet;
  await server.reload(fleetAccountsConfig({
    programs: [{ user: "operator", password: operatorPassword }],
    devices: [DEVICE_ID, SECOND_ID].map((deviceId) => ({ deviceId, password: passwords.get(DEVICE_ID) ?? "" })),
  }));
  await second.boot();
  await second.exec(["systemctl", "is-system-running", "--wait"]);
  const configuration = lab.configuration.replaceAll(DEVICE_ID, SECOND_ID);
  await second.sh(
    `sh /mnt/share/release-1.0.0-script/install.sh --form script --deno ${lab.denoCopy} ${configuration}`,
  );
  await second.sh("rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/*; mkdir -p /etc/apt/keyrings");
  for (const path of [FLEET_SOURCE, FLEET_KEY]) await second.write(path, `${await lab.device.sh(`cat ${path}`)}\n`);
  const resource = { apiVersion: API_VERSION, kind: "Device", metadata: { name: SECOND_ID } };
  const manifest = JSON.stringify({ ...resource, spec: { groups: [SECOND_GROUP] } });
  await Deno.writeTextFile(`${lab.fleet.directory}/second.json`, manifest);
  await fleetctl("apply", "-f", "second.json");
}

export const SETTINGS_TRIAL: Scenario = {
  name: "settings-trial",
  title:
    "a canary undoes a wrong address, firewall, fstab and source, and survives an outage and a power cut in each state",
  options: { setupOptions: "--podman", startTimeoutSec: 90 },
  tools: [...REPOSITORY_TOOLS, ...STACK_TOOLS, "apt-ftparchive"],
  run: (lab, note) =>
    withSubscription(lab, {}, async (packages) => {
      await using stack = await RealStack.start(lab);
      const binds = {
        [lab.denoCopy]: await deviceDeno(lab.arch, () => {}),
        "/mnt/share": `${lab.fleet.directory}/share`,
      };
      await using second = await lab.kind.create({ system: lab.device.system, binds });
      await addSecondDevice(lab, packages, second);
      await stack.release(packages.fleetctl);
      await using client = new StackClient(lab.device);
      await using _canaryOn = keepOn(lab.device);
      await using _secondOn = keepOn(second);
      const shop = new Shop(lab, second, packages, client);
      const chosen = Deno.env.get("HARMONY_LAB_PARTS")?.split(",");
      for (const [name, part] of Object.entries(PARTS)) {
        if (chosen?.includes(name) === false) continue;
        const startMs = performance.now();
        await part(shop).catch(async (cause) => {
          const log = await lab.device.exec(["journalctl", "-n", "60", "-u", "fleet-settings-trial"]);
          throw new Error(`The part ${name} failed. The guard's log:\n${log.stdout}`, { cause });
        });
        note(`${name}_s`, Math.round((performance.now() - startMs) / 1_000));
      }
    }),
};

export const SETTINGS_OLDER_UPDATER: Scenario = {
  name: "settings-older-updater",
  title: "a device with the programs of 0.3.0 undoes a bad fstab, and then takes corrected settings",
  options: { commit: "e847f62" },
  tools: [...REPOSITORY_TOOLS, "apt-ftparchive"],
  run: (lab) =>
    withSubscription(lab, {}, async (packages) => {
      await packages.sh(packages.folder, "rm harmony-fleet-updater*.deb");
      await using _on = keepOn(lab.device);
      const steps = [[BAD_FSTAB, "rejected", ""], [{ "etc/fstab": "# corrected\n" }, "accepted", "corrected"]] as const;
      for (const [files, verdict, found] of steps) {
        await publishSettings(lab, packages, files);
        await packages.startRun();
        await untilGuardIs(lab.device, verdict);
        // An older updater knows nothing of the verdict.
        assertEquals(await packages.runPhase(), "Complete");
        await lab.agentReady("1.0.0");
        assertEquals(await lab.device.sh("grep -Eso 'mistyped|corrected' /etc/fstab || :"), found);
      }
    }),
};
