/**
 * A team's settings and one device in a temporary folder. The real dpkg installs the real package there, and the real
 * guard runs at each boot, against the systemd, apt and clock of `fakes/system.sh`.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { cpSync, existsSync } from "node:fs";
import { dirname } from "node:path";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../../lib/log.ts";
import { findProgram } from "../../../testing/find_program.ts";
import { type ProgramResult, runProgram, tryProgram } from "../../../testing/run_program.ts";
import type { GuardRecord } from "../../../updater/system_upgrade/guard_record.ts";
import { packageGuard } from "../../../updater/system_upgrade/package_guard.ts";
import { upgradeUnit } from "../../../contracts/updater/ledger.ts";

export const CONFIG = "device/etc/harmony-fleet";
export const GUARD = "device/etc/harmony-fleet-settings";
export const SOURCES = "device/etc/apt/sources.list";
export const PIN = "device/etc/apt/preferences.d/harmony-fleet-debian-13";
export const SERVICE_LINK = "device/etc/systemd/system/sysinit.target.wants/fleet-settings-trial.service";
export const DEBIAN_12 = "deb http://mirror.example/debian bookworm main\n";
/** An uptime that no boot reaches, in seconds. */
export const NEVER = 1e9;

const FAKE = `${REPOSITORY_ROOT}/tests/integration/apt/fakes/system.sh`;
const FAKED = ["systemctl", "systemd-notify", "apt-get", "sleep", "date", "chroot", "mount", "mountpoint", "touch"];

/** What happens in one boot. Times are uptimes, in seconds. */
export interface Boot {
  readonly agentReadyS?: number;
  /** The agent's status text until it is ready. */
  readonly agentStatus?: string;
  /** From when NATS no longer answers, although the agent stays ready. */
  readonly natsLostS?: number;
  /** From when NATS answers again. */
  readonly natsBackS?: number;
  /** From when apt reaches the fleet's repository. */
  readonly repositoryS?: number;
  readonly isEmergency?: boolean;
  readonly updaterIdleS?: number;
  readonly takeoverEndS?: number;
  readonly powerOffS?: number;
  /** How long each of the guard's pauses lasts. */
  readonly stepS?: number;
  /** How long the device was off before. */
  readonly offS?: number;
  /** Whether there is no space for a copy of any file but the record, for which the guard has its reserve. */
  readonly isDiskFull?: boolean;
  /** Whether the root file system is read-only when the guard starts. */
  readonly isReadOnly?: boolean;
  /** The state of `/boot`. A broken one is not mounted, and cannot be. */
  readonly bootMount?: "writable" | "read-only" | "unmounted" | "broken";
  /** Whether `/boot` has the space for a new initramfs or menu. */
  readonly canRebuild?: boolean;
  /** The kind of container in which the device runs, or `none`. */
  readonly container?: string;
  /** The free KiB, all inodes and the free inodes of the root file system. */
  readonly freeSpace?: string;
}

const HEALTHY: Required<Boot> = {
  agentReadyS: 0,
  agentStatus: "[network] no route to host",
  natsLostS: NEVER,
  natsBackS: NEVER,
  repositoryS: 0,
  isEmergency: false,
  updaterIdleS: 0,
  takeoverEndS: 0,
  powerOffS: 3_600,
  stepS: 300,
  offS: 0,
  isDiskFull: false,
  isReadOnly: false,
  bootMount: "writable",
  canRebuild: true,
  container: "none",
  freeSpace: "1000000 100000 50000",
};

/** How the guard's work in a boot has ended. */
export type BootEnd = "runs on" | "reboots" | "loses power";

/** A folder with a team's copy of the example in `settings/`, and the files of the device `till-1` in `device/`. */
export class Workspace {
  /** The time of the latest boot, in seconds since the epoch. */
  bootedAtS = 1_800_000_000;
  /** The source tree whose script builds the settings. */
  source: string = REPOSITORY_ROOT;

  constructor(readonly folder: string) {}

  write(files: Readonly<Record<string, string>>): void {
    for (const [path, text] of Object.entries(files)) {
      Deno.mkdirSync(dirname(`${this.folder}/${path}`), { recursive: true });
      Deno.writeTextFileSync(`${this.folder}/${path}`, text);
    }
  }

  read(path: string): string {
    return Deno.readTextFileSync(`${this.folder}/${path}`);
  }

  /** The file's text, or null if it does not exist. */
  find(path: string): string | null {
    return this.has(path) ? this.read(path) : null;
  }

  has(path: string): boolean {
    return existsSync(`${this.folder}/${path}`);
  }

  mode(path: string): string {
    return ((Deno.statSync(`${this.folder}/${path}`).mode ?? 0) & 0o7777).toString(8);
  }

  remove(...paths: readonly string[]): void {
    for (const path of paths) Deno.removeSync(`${this.folder}/${path}`, { recursive: true });
  }

  /** Puts the fake in place of these programs. */
  fake(...paths: readonly string[]): void {
    for (const path of paths) {
      Deno.mkdirSync(dirname(`${this.folder}/${path}`), { recursive: true });
      Deno.symlinkSync(FAKE, `${this.folder}/${path}`);
    }
  }

  /** The calls of faked programs since the last time, each as `UPTIME PROGRAM ARGUMENTS`. */
  takeCalls(): string[] {
    const calls = this.find("calls")?.split("\n").slice(0, -1) ?? [];
    this.write({ calls: "" });
    return calls;
  }

  get uptimeS(): number {
    return Number(this.find("device/proc/uptime"));
  }

  /** The guard's state. */
  get state(): string | undefined {
    return /^state=(.*)$/m.exec(this.find(`${GUARD}/record`) ?? "")?.[1];
  }

  /** The guard's record, as the updater reads it. */
  record(): Promise<GuardRecord | null> {
    const command = () => Promise.reject(new Error("reading runs no command"));
    return packageGuard({ fs: osFileSystem, log: silentLogger, command, folder: `${this.folder}/${GUARD}` }).read();
  }

  build(...options: readonly string[]): Promise<ProgramResult> {
    return tryProgram(`${this.source}/deploy/apt/build-settings.sh`, [...options, "settings", "apt"], {
      cwd: this.folder,
    });
  }

  /** Builds the next version, which counts from 1, and returns the package's path. */
  async publish(): Promise<string> {
    const control = this.read("settings/control").replace(/\nVersion: \d+/, "").trimEnd();
    const version = Number(this.find("version")) + 1;
    this.write({ "settings/control": `${control}\nVersion: ${version}\n`, version: `${version}` });
    const built = await this.build();
    assertEquals([built.code, built.err], [0, ""]);
    return built.out.trim();
  }

  /** Builds a package without maintainer scripts, like one of Debian's, and returns its path. */
  async packPlain(name: string, files: Readonly<Record<string, string>>, fields = ""): Promise<string> {
    const control = `Package: ${name}\nVersion: 0\nArchitecture: all\nMaintainer: t\nDescription: t\n${fields}`;
    for (const [path, text] of Object.entries({ ...files, "DEBIAN/control": control })) {
      this.write({ [`${name}/${path}`]: text });
    }
    await runProgram("chmod", ["-R", "go=rX", name], { cwd: this.folder });
    await runProgram("dpkg-deb", ["--build", name], { cwd: this.folder });
    return `${name}.deb`;
  }

  /** Builds the package, installs it by hand, and returns dpkg's error output. */
  async install(): Promise<string> {
    const { code, err } = await this.dpkg("--install", await this.publish());
    assertEquals(code, 0, err);
    return err;
  }

  dpkg(...args: readonly string[]): Promise<ProgramResult> {
    const force = "--force-not-root,script-chrootless,depends,bad-path,confold,unsafe-io";
    return this.run("dpkg", `--root=${this.folder}/device`, "--log=/dev/null", force, ...args);
  }

  /** Runs dpkg as a new task does. */
  dpkgInTask(...args: readonly string[]): Promise<ProgramResult> {
    return this.dpkgAs(crypto.randomUUID(), ...args);
  }

  /** Runs dpkg as the task with this id does. */
  async dpkgAs(task: string, ...args: readonly string[]): Promise<ProgramResult> {
    this.write({ "device/proc/self/cgroup": `0::/system.slice/${upgradeUnit(task)}\n` });
    const result = await this.dpkg(...args);
    this.remove("device/proc/self/cgroup");
    return result;
  }

  /** Builds the package, and installs it as a task does. */
  async installInTask(): Promise<void> {
    const { code, err } = await this.dpkgInTask("--install", await this.publish());
    assertEquals([code, err.match(/harmony-fleet-settings: .* failed.*/)], [0, null], err);
  }

  /** Does what the updater does for an undecided version, in a new task. */
  retryInTask(): Promise<ProgramResult> {
    return this.run("sh", `${GUARD}/guard.sh`, "retry", crypto.randomUUID());
  }

  /** Begins a new boot, without running anything. */
  powerOn(changes: Boot = {}): void {
    const boot = { ...HEALTHY, ...changes };
    this.bootedAtS += this.uptimeS + boot.offS;
    const lines = Object.entries({ ...boot, bootedAtS: this.bootedAtS }).map(([name, value]) => `${name}='${value}'\n`);
    this.write({
      boot: lines.join(""),
      calls: "",
      "device/proc/uptime": "0\n",
      "device/proc/sys/kernel/random/boot_id": crypto.randomUUID(),
    });
  }

  /** Boots the device, which starts the guard's service if that is enabled. */
  boot(changes: Boot = {}): Promise<BootEnd> {
    this.powerOn(changes);
    return this.startService();
  }

  /** Starts the service with this link, whose guard is in that folder. */
  async startService(link = SERVICE_LINK, folder = GUARD): Promise<BootEnd> {
    if (!this.has(link)) return "runs on";
    const { code, err } = await this.run("sh", `${folder}/guard.sh`, "watch");
    if (code === 128 + 9) return "loses power";
    assertEquals(code, 0, err);
    return this.read("calls").includes(" reboot\n") ? "reboots" : "runs on";
  }

  /** Runs a program in a process group of its own, which a power cut kills. */
  run(...words: readonly string[]): Promise<ProgramResult> {
    const { folder } = this;
    const env = {
      PATH: `${folder}/bin:${Deno.env.get("PATH")}`,
      TMPDIR: `${folder}/tmp`,
      HOME: `${folder}/device/root`,
      DPKG_ROOT: `${folder}/device`,
      WORKSPACE: folder,
    };
    return tryProgram("setsid", ["--wait", ...words], { cwd: folder, env });
  }
}

const ignore = findProgram("dpkg") === null;

/** Declares a test on a Debian 12 device that is subscribed to the fleet's repository. */
export function test(title: string, fn: (space: Workspace) => Promise<void>): void {
  Deno.test(ignore ? `${title} (skipped: needs dpkg)` : title, { ignore }, () => withWorkspace(fn));
}

/** Runs the function with a new workspace, for a test that {@link test} cannot declare. */
export async function withWorkspace(fn: (space: Workspace) => Promise<void>): Promise<void> {
  const space = new Workspace(await Deno.makeTempDir({ prefix: "fleet settings " }));
  try {
    cpSync(`${REPOSITORY_ROOT}/examples/settings`, `${space.folder}/settings`, { recursive: true });
    space.write({
      [`${CONFIG}/agent.json`]: '{ "deviceId": "till-1" }',
      [SOURCES]: DEBIAN_12,
      [`${SOURCES}.d/harmony-fleet.sources`]: "Types: deb\nURIs: http://apt.example/\nSuites: /\n",
      "device/etc/os-release": "VERSION_CODENAME=bookworm\n",
      "device/run/utmp": "",
      "device/var/lib/dpkg/status": "",
      "tmp/.keep": "",
    });
    space.fake(...FAKED.map((name) => `bin/${name}`), "device/usr/local/sbin/fleet-updater");
    // The lab cuts the power of a real disk. Here, syncing would only make the tests slow.
    await Deno.symlink("/bin/true", `${space.folder}/bin/sync`);
    space.powerOn();
    await fn(space);
  } finally {
    await Deno.remove(space.folder, { recursive: true });
  }
}
