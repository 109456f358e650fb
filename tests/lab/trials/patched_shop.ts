/**
 * A shop whose devices have the upgrade trial, and get patches from a weekly schedule.
 *
 * @module
 */
import { assert, assertEquals, assertNotMatch } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { buildLabPackage, type LabPackage } from "../apt_repository.ts";
import type { Device } from "../device.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { GROUP } from "../lab_operator.ts";
import { addCorePatches, CORE_PACKAGES, installOldVersions, sharePatches } from "./debian_patches.ts";
import { KEPT_SYSTEM, shortTrial, UPGRADE_GUARD } from "./guard.ts";
import type { Files } from "./settings.ts";
import { SECOND_GROUP, type Shop } from "./shop.ts";

/** The package that can cut the network. */
export const NETWORK = "lab-network";
/** A harmless package, with a file in each place outside `/usr` that a rollback restores. */
export const TOOL = "lab-tool";
export const TOOL_FILES: readonly string[] = ["/boot/lab-tool", "/etc/lab-tool.conf", "/opt/lab-tool/version"];
/** The good packages of every round of patches. */
export const GOOD_PATCHES: readonly string[] = [...CORE_PACKAGES, TOOL];
/** The length of a trial that is meant to fail. */
const SHORT_TRIAL_SECONDS = 15;
/**
 * The length of a trial that the old system is meant to fail too. The device then has the long trial until a boot is
 * ready within this time, which must be possible on a busy machine.
 */
export const PROMPT_BOOT_SECONDS = 45;

const SCHEDULE = "weekly";
export const SETTINGS = "harmony-fleet-settings";

/** The drop-in is undone with the package, so every boot that must pass has the full time. */
const NETWORK_FAULT: Files = {
  "usr/lib/systemd/system/lab-network.service": "[Unit]\nDefaultDependencies=no\nBefore=sysinit.target\n" +
    "[Service]\nType=oneshot\nExecStart=ip address flush dev eth0\n",
  "usr/lib/systemd/system/sysinit.target.d/lab-network.conf": "[Unit]\nWants=lab-network.service\n",
  [`usr/lib/${UPGRADE_GUARD.dropIn}`]: shortTrial(SHORT_TRIAL_SECONDS),
};

/** dpkg --verify compares only contents, so the list of setuid and setgid files follows its findings. */
const VERIFY = `dpkg --audit; dpkg --verify || :; find /usr -type f -perm /6000 -printf '%m %u:%g %p\\n' | sort`;

type Versions = Readonly<Record<string, string>>;

async function installedVersions(device: Device): Promise<Versions> {
  const listing = await device.sh("dpkg-query --show --showformat='${Package} ${Version}\\n'");
  return Object.fromEntries(listing.split("\n").map((line) => line.split(" ")));
}

/** What a device had after the last task that succeeded. */
interface Baseline {
  readonly versions: Versions;
  readonly findings: readonly string[];
}

/** Publishes patches, and checks after each task what the devices have installed. */
export class PatchedShop {
  readonly lab: LabFleet;
  readonly #baselines = new Map<Device, Baseline>();
  #round = 0;
  /** The latest version of the lab's own packages, which count together. */
  #version = 0;

  private constructor(readonly shop: Shop) {
    this.lab = shop.lab;
  }

  /** Gives both devices an old libc6 and systemd. A first task then brings the lab's packages, and grants the trial. */
  static async start(shop: Shop): Promise<PatchedShop> {
    const patched = new PatchedShop(shop);
    const devices = [shop.lab.device, shop.second];
    await sharePatches(shop.lab);
    await Promise.all(devices.map((device) => installOldVersions(device, CORE_PACKAGES)));
    await patched.addTool();
    await patched.addNetwork("good");
    await patched.publishSettings("first");
    await patched.#applySchedule();
    await shop.assertReachesBoth("first");
    for (const device of devices) {
      const findings = (await device.sh(VERIFY)).split("\n");
      patched.#baselines.set(device, { versions: await installedVersions(device), findings });
    }
    return patched;
  }

  /** The schedule's tick is days away. `schedule run-now` stands in for the passing of a week. */
  async #applySchedule(): Promise<void> {
    const day = (new Date().getUTCDay() + 3) % 7;
    const template = { allowedGroups: [GROUP, SECOND_GROUP], targetSelector: {}, systemUpgradeV1: {} };
    const spec = { schedule: { cron: `0 0 * * ${day}` }, template: { ...template, deadlineSeconds: 3_600 } };
    const resource = { apiVersion: API_VERSION, kind: "TaskSchedule", metadata: { name: SCHEDULE }, spec };
    await Deno.writeTextFile(`${this.lab.fleet.directory}/schedule.json`, JSON.stringify(resource));
    await this.shop.packages.fleetctl("apply", "-f", "schedule.json");
  }

  publishSettings(name: string, files: Files = {}): Promise<void> {
    return this.shop.publish(name, { ...files, "../grants": "--upgrade-trial\n" }, `${NETWORK}, ${TOOL}`);
  }

  /** Adds a new version of {@link NETWORK} to the repository, and returns that version. `changes` may bring another fault. */
  async addNetwork(quality: "good" | "bad", changes: Pick<LabPackage, "files" | "postinst"> = {}): Promise<string> {
    const version = `${++this.#version}`;
    const files = quality === "bad" ? NETWORK_FAULT : {};
    await buildLabPackage({ name: NETWORK, version, files, ...changes }, this.shop.packages.folder);
    return version;
  }

  /** Adds a new version of {@link TOOL} to the repository. */
  async addTool(): Promise<void> {
    const version = `${++this.#version}`;
    const files = Object.fromEntries(TOOL_FILES.map((path) => [path.slice(1), `${version}\n`]));
    await buildLabPackage({ name: TOOL, version, files, conffiles: ["etc/lab-tool.conf"] }, this.shop.packages.folder);
  }

  /** Adds new versions of {@link GOOD_PATCHES} to the repository. */
  async addGoodPatches(): Promise<void> {
    await addCorePatches(this.shop.packages, ++this.#round);
    await this.addTool();
  }

  /** Signs the repository, and starts the schedule's next task. */
  async startTask(): Promise<void> {
    await this.shop.packages.sign();
    await this.shop.startTaskOf(SCHEDULE);
  }

  /** Runs a task that must stop at the canary, and must not stop the schedule. See {@link assertStopped}. */
  async assertStops(error: RegExp, upgraded: readonly string[] = []): Promise<void> {
    await this.startTask();
    await this.assertStopped(error, upgraded);
    await this.assertScheduleGoesOn();
  }

  /** Waits for the task to stop at the canary, which must differ from its baseline in exactly the `upgraded` packages. */
  async assertStopped(error: RegExp, upgraded: readonly string[] = []): Promise<void> {
    await this.shop.assertStopped(error);
    const { device } = this.lab;
    await this.#assertUpgraded(device, upgraded);
    await this.#assertUpgraded(this.shop.second, []);
    // dpkg goes on listing settings that were undone without the packages.
    const undone = upgraded.includes(SETTINGS) ? await device.sh(`dpkg --listfiles ${SETTINGS}`) : "";
    await this.#assertWhole(device, undone.split("\n"));
  }

  /** Checks that a device has exactly the packages and files of its baseline. */
  async assertUnchanged(device: Device): Promise<void> {
    await this.#assertUpgraded(device, []);
    await this.#assertWhole(device);
  }

  /** Lets the schedule go on after a task that has stopped it. */
  async resumeSchedule(): Promise<void> {
    await this.shop.packages.fleetctl("schedule", "resume", SCHEDULE);
  }

  async assertScheduleGoesOn(): Promise<void> {
    assertNotMatch(await this.shop.packages.fleetctl("status", "-o", "json").catch(String), /ScheduleStopped/);
  }

  /** Runs a task after which both devices must differ from their baselines in exactly the `upgraded` packages. */
  async assertReachesBoth(upgraded: readonly string[], settings?: string): Promise<void> {
    await this.shop.packages.sign();
    await this.shop.assertReachesBoth(settings);
    for (const [device, baseline] of this.#baselines) {
      await UPGRADE_GUARD.finished(device);
      const versions = await this.#assertUpgraded(device, upgraded);
      await this.#assertWhole(device);
      assertEquals(await device.sh("apt-get --simulate full-upgrade | grep ^Inst || :"), "", "patches that are left");
      this.#baselines.set(device, { ...baseline, versions });
    }
    await this.untilShown(["status", "-o", "json"], /^(?!.*(?:PackagesUndone|UpgradeTrialUnavailable))/s);
  }

  /** Waits until the output of a command of fleetctl matches all patterns. Its line breaks count as spaces. */
  async untilShown(command: readonly string[], ...patterns: readonly RegExp[]): Promise<void> {
    let output = "";
    const isShown = async () => {
      output = await this.shop.packages.fleetctl(...command).catch(String);
      return patterns.every((pattern) => pattern.test(output.replaceAll(/\s+/g, " ")));
    };
    await waitUntil(patterns.join(" and "), isShown, 90_000, 2_000).catch((cause) => {
      throw new Error(`fleetctl ${command.join(" ")} printed:\n${output}`, { cause });
    });
  }

  /** Waits until a device that had the long trial has the usual one again, which the later parts expect. */
  untilTrialIsUsual(deviceId: string): Promise<void> {
    return this.untilShown(["describe", "device", deviceId], /Upgrade trial: on /);
  }

  #baseline(device: Device): Baseline {
    const baseline = this.#baselines.get(device);
    assert(baseline !== undefined);
    return baseline;
  }

  async #assertUpgraded(device: Device, upgraded: readonly string[]): Promise<Versions> {
    const before = this.#baseline(device).versions;
    const now = await installedVersions(device);
    const changed = Object.keys({ ...before, ...now }).filter((name) => before[name] !== now[name]);
    assertEquals(changed.toSorted(), upgraded.toSorted(), "packages that have changed");
    return now;
  }

  /** Checks that the device's files match dpkg's database, and that nothing is left of the other system. */
  async #assertWhole(device: Device, ignoredPaths: readonly string[] = []): Promise<void> {
    const counts = (finding: string) => !ignoredPaths.some((path) => finding.endsWith(` ${path}`));
    const findings = (await device.sh(VERIFY)).split("\n");
    assertEquals(findings.filter(counts), this.#baseline(device).findings.filter(counts));
    const leftovers = [KEPT_SYSTEM, "/var/lib/dpkg.kept", ...Object.keys(NETWORK_FAULT).map((path) => `/${path}`)];
    assertEquals(await device.sh(`ls -d ${leftovers.join(" ")} || :`), "", "leftovers");
  }
}
