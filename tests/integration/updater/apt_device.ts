/**
 * A subscribed device in a temporary folder, on which the updater's real system upgrade runs the real apt and dpkg. Its
 * units run as plain commands, and its reboot starts a new updater. The settings' guard is only a record and a script,
 * and the upgrade's guard keeps only dpkg's status file.
 *
 * @module
 */
import { assert } from "@std/assert";
import { createHash } from "node:crypto";
import { dirname } from "node:path";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import type { SystemUpgradeStatus } from "../../../contracts/updater/system_upgrade.ts";
import { aborted } from "../../../lib/async.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../../lib/log.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { NO_FALLBACK, runUid, sampleSystemAttempt } from "../../../testing/samples/ledger_samples.ts";
import { FakeUpgradeGuard, type SystemCopy, type TrialEnd } from "../../../testing/updater/fake_upgrade_guard.ts";
import { fastClock } from "../../../testing/updater/simulated_device.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { SystemTool } from "../../../updater/services/systemd/system_tool.ts";
import { commandName } from "../../../updater/system_upgrade/apt/apt_commands.ts";
import { AptPackageManager } from "../../../updater/system_upgrade/apt/apt_package_manager.ts";
import { installedCommand, parseInstalled } from "../../../updater/system_upgrade/apt/snapshot.ts";
import type { StepContext } from "../../../updater/system_upgrade/step_context.ts";
import { packageGuard } from "../../../updater/system_upgrade/package_guard.ts";
import type { CommandWords, UnitCommandRun } from "../../../updater/system_upgrade/ports.ts";
import { openSystemUpgrades, type SystemUpgrades } from "../../../updater/system_upgrade/system_upgrade_service.ts";
import { PackageTrial } from "../../../updater/system_upgrade/trial/package_trial.ts";
import { runIn } from "./temporary_apt.ts";

export const SETTINGS = "harmony-fleet-settings";
const TASK_TIMEOUT_MS = 120_000;

interface PackageContent {
  /** Default `all` */
  readonly architecture?: string;
  /** Further lines of the control file. */
  readonly fields?: string;
  /** The text of each file, by its path without the first slash. A path in `DEBIAN/` is a maintainer script. */
  readonly files?: Readonly<Record<string, string>>;
  /** The folder of the repository. Default that of Debian for any package but the settings */
  readonly repository?: string;
}

export class AptDevice implements AsyncDisposable {
  readonly root = Deno.makeTempDirSync({ prefix: "fleet-apt-device-" });
  /** The units that have changed packages, in the order of their starts. */
  readonly units: string[] = [];
  reboots = 0;
  /** The verdict that the guard reaches in a trial. */
  trialVerdict: "accepted" | "undecided" | "rejected" = "accepted";
  readonly upgradeGuard: FakeUpgradeGuard = new FakeUpgradeGuard(() => this.#copySystem());
  packageTrialEnd: TrialEnd = "passes";
  updater!: SystemUpgrades;
  #journal = "";
  #isRebooting = false;
  #tasks = 0;

  /** Creates a device that has version 1 of these packages. */
  static async create(packages: Readonly<Record<string, PackageContent>>): Promise<AptDevice> {
    const device = new AptDevice();
    device.upgradeGuard.setting = "off";
    await device.#writeSystem();
    for (const [name, content] of Object.entries(packages)) await device.publish(name, "1", content);
    await device.run("apt-get", "update");
    await device.run("apt-get", "install", "--assume-yes", ...Object.keys(packages));
    await device.#startUpdater();
    return device;
  }

  async #writeSystem(): Promise<void> {
    const { root } = this;
    const folders = [
      "lib/dpkg/updates",
      "lib/dpkg/info",
      "lib/apt/lists/partial",
      "cache/apt/archives/partial",
      "log/apt",
    ];
    for (const name of folders) await Deno.mkdir(`${root}/var/${name}`, { recursive: true });
    await Deno.mkdir(managedPaths(root).stateDirectory, { recursive: true });
    const dpkgOptions = [
      `--root=${root}`,
      "--force-not-root",
      "--force-script-chrootless",
      "--force-unsafe-io",
      "--log=/dev/null",
    ];
    await this.write({
      "var/lib/dpkg/status": "",
      "debian/Packages": "",
      "fleet/Packages": "",
      "etc/apt/sources.list": `deb [trusted=yes] copy:${root}/debian ./\n`,
      "etc/apt/sources.list.d/harmony-fleet.sources":
        `Types: deb\nURIs: copy:${root}/fleet\nSuites: ./\nTrusted: yes\n`,
      "etc/apt/apt.conf.d/empty": "",
      "etc/apt/preferences.d/empty": "",
      "apt.conf": `Dir "${root}/"; Dir::State::status "${root}/var/lib/dpkg/status"; APT::Sandbox::User "root";
        DPkg::Options { ${dpkgOptions.map((option) => `"${option}";`).join(" ")} };`,
      // A unit syncs whole file systems, which would be those of the test's host.
      "bin/sync": "#!/bin/sh\n",
    });
  }

  /** Writes files, by their paths below the root. */
  async write(files: Readonly<Record<string, string>>, folder = this.root): Promise<void> {
    for (const [path, text] of Object.entries(files)) {
      await Deno.mkdir(dirname(`${folder}/${path}`), { recursive: true, mode: 0o755 });
      await Deno.writeTextFile(`${folder}/${path}`, text, { mode: text.startsWith("#!") ? 0o755 : 0o644 });
    }
  }

  async publish(name: string, version: string, content: PackageContent = {}): Promise<void> {
    const { architecture = "all", fields, files, repository = name === SETTINGS ? "fleet" : "debian" } = content;
    const lines = [
      `Package: ${name}`,
      `Version: ${version}`,
      `Architecture: ${architecture}`,
      "Maintainer: none",
      "Description: none",
    ];
    const control = `${[...lines, ...fields === undefined ? [] : [fields]].join("\n")}\n`;
    const fileName = `${name}_${version}_${architecture}.deb`;
    const [tree, archive] = [`${this.root}/build/${fileName}`, `${this.root}/${repository}/${fileName}`];
    await this.write({ ...files, "DEBIAN/control": control }, tree);
    await Deno.mkdir(dirname(archive), { recursive: true });
    await runProgram("dpkg-deb", ["-Znone", "--build", tree, archive]);
    const bytes = await Deno.readFile(archive);
    const sha256 = createHash("sha256").update(bytes).digest("hex");
    const entry = `${control}Filename: ${fileName}\nSize: ${bytes.length}\nSHA256: ${sha256}\n\n`;
    await Deno.writeTextFile(`${dirname(archive)}/Packages`, entry, { append: true });
    // apt would not notice a change within the second of its last refresh.
    const changedAtS = Date.now() / 1_000 + 10 * (this.#tasks + 1);
    await Deno.utime(`${dirname(archive)}/Packages`, changedAtS, changedAtS);
  }

  /** Publishes settings whose postinst puts them on trial. */
  publishSettings(version: string, content: PackageContent = {}): Promise<void> {
    const postinst = `#!/bin/sh\nprintf 'verdict=installed\\nversion=${version}\\n' >${this.root}/guard/record\n`;
    const files = {
      "DEBIAN/postinst": postinst,
      "guard/empty": "",
      [`usr/lib/${SETTINGS}/empty`]: "",
      ...content.files,
    };
    return this.publish(SETTINGS, version, { ...content, files });
  }

  /** Runs a command that must succeed, and returns its output. */
  async run(...words: CommandWords): Promise<string> {
    const run = await this.#command(words);
    assert(run.succeeded, run.lines.join("\n"));
    return run.stdout;
  }

  /** Every package that is completely installed, as `NAME=VERSION`. */
  async installed(): Promise<string> {
    const list = await this.run("dpkg-query", "--show", "--showformat=${db:Status-Status} ${Package}=${Version}\n");
    return list.matchAll(/^installed (.*)$/gm).map(([, entry]) => entry).toArray().join(" ").replace(
      SETTINGS,
      "settings",
    );
  }

  /** Runs a task to its end, through a reboot and a trial if it asks for them. */
  async task(): Promise<SystemUpgradeStatus> {
    const attempt = sampleSystemAttempt({ attemptId: runUid(++this.#tasks) });
    assert((await this.updater.request(attempt, attempt)).ok);
    await waitUntil("the task to end or reboot", () => this.#isRebooting || !this.updater.active, TASK_TIMEOUT_MS);
    if (this.#isRebooting) await this.#reboot();
    await this.updater.readVerdicts();
    assert(this.updater.status !== undefined);
    return this.updater.status;
  }

  async #reboot(): Promise<void> {
    await this.updater.stop();
    this.reboots++;
    this.#isRebooting = false;
    const record = await Deno.readTextFile(`${this.root}/guard/record`).catch(() => null);
    if (record !== null) await this.write({ "guard/record": record.replace("=installed", `=${this.trialVerdict}`) });
    await this.upgradeGuard.endTrial(this.packageTrialEnd);
    await this.#startUpdater();
  }

  async #copySystem(): Promise<SystemCopy> {
    const path = `${this.root}/var/lib/dpkg/status`;
    const status = await Deno.readFile(path);
    const versions = parseInstalled(await this.run(...installedCommand()));
    return { versions, restore: () => Deno.writeFileSync(path, status) };
  }

  async #startUpdater(): Promise<void> {
    this.updater = await openSystemUpgrades({
      fs: osFileSystem,
      paths: managedPaths(this.root),
      clock: fastClock(),
      log: silentLogger,
      deviceId: sampleSystemAttempt().deviceId,
      lock: new Mutex(),
      agentSide: () => ({ active: false, quarantined: false }),
      onFatal: (error) => assert(false, String(error)),
      boot: { bootId: `boot-${this.reboots}`, kernel: "6.1" },
      context: await this.#steps(),
    });
  }

  async #steps(): Promise<StepContext> {
    const { root } = this;
    const command = (words: CommandWords) => this.#command(words);
    const stat = (path: string) => osFileSystem.stat(path.startsWith(root) ? path : `${root}${path}`);
    const fs = new Proxy(osFileSystem, { get: (real, name) => name === "stat" ? stat : Reflect.get(real, name) });
    const options = { fs, log: silentLogger, command };
    const unitOptions = { paths: managedPaths(root), clock: fastClock(), tool: this.#tool };
    const packages = new AptPackageManager({ ...options, ...unitOptions, snapshots: `${root}/snapshots` });
    const trialOptions = { paths: unitOptions.paths, guard: this.upgradeGuard, packages, versions: packages.versions };
    return {
      packages,
      trial: await PackageTrial.open({ ...options, ...trialOptions }),
      settings: packageGuard({ ...options, folder: `${root}/guard`, dpkgStatus: `${root}/var/lib/dpkg/status` }),
      fallback: NO_FALLBACK,
      host: {
        spaces: () => Promise.resolve([]),
        isRebootDue: () => Promise.resolve(false),
        reboot: async (signal) => {
          this.#isRebooting = true;
          await aborted(signal);
          throw signal.reason;
        },
      },
    };
  }

  #command(words: CommandWords): Promise<UnitCommandRun> {
    // The write test would probe the folders of the test's host.
    return runIn(this.root, commandName(words) === "write test" ? ["true"] : words);
  }

  /** Stands in for systemd. A unit has ended by the time that `systemd-run` returns. */
  readonly #tool: SystemTool = async (program, args) => {
    if (program === "systemd-run") {
      this.units.push(args.find((word) => word.startsWith("--unit="))?.slice("--unit=".length) ?? "");
      const words = args.slice(args.indexOf("--") + 1);
      this.#journal += (await this.#command(["sh", "-c", 'exec "$@" 2>&1', "unit", ...words])).stdout;
    }
    const text = program === "journalctl" ? this.#journal : "ActiveState=inactive\n";
    return { end: "exit", exitCode: 0, stdout: new TextEncoder().encode(text), message: "" };
  };

  async [Symbol.asyncDispose](): Promise<void> {
    await this.updater?.stop();
    await Deno.remove(this.root, { recursive: true });
  }
}
