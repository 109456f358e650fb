/**
 * A device with systemd as pid 1: a container with a disk of its own over a system's image, and its own network. It can be
 * powered off and rebooted, and its power can be cut: what was not synced is lost. Everything of it ends with the process
 * that made it.
 *
 * @module
 */
import type { AgentCommand } from "../../updater/services/agent_command.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { Device, type DeviceKind, type DeviceRun, type LabDeviceOptions } from "./device.ts";
import { CONTAINER_STORAGE, imagePath, type LabSystem } from "./lab_image.ts";
import { applyRules, CONNECT_DEVICE, connectAsNeighbour, FIRST_ADDRESS, GATEWAY } from "./lab_network.ts";
import { endingWithUs, makeRunFolder, removeRunFolder } from "./run_folder.ts";

const BOOT_TIMEOUT_MS = 90_000;
const POWEROFF_TIMEOUT_MS = 120_000;
/** A sparse file: it takes what is written. */
const DISK_BYTES = 16 * 1024 ** 3;

/** Where control groups are mounted: the unified hierarchy, alone or beside the legacy ones, and systemd's own there. */
const CONTROL_GROUPS = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/systemd"];

/*
 * The ext4 ioctl EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH (include/uapi/linux/ext4.h of Linux 6.11): from now on
 * the disk takes nothing, neither dirty pages nor the file system's own journal. It must only ever reach a loop
 * device (major number 7): until the disk is mounted, its folder belongs to this machine's own file system.
 */
const CUT_DISK = `open(my $root, "<", $ARGV[0]) or die "Cannot cut: $!\\n";
((stat $root)[0] >> 8 & 0xfff) == 7 && (stat $root)[1] == 2 or die "Cannot cut: the disk is not mounted\\n";
my $flags = pack("L", 2); # Perl writes to this argument, and dies if it is a constant.
ioctl($root, 0x8004587d, $flags) or die "Cannot cut: $!\\n"`;

/** Mounts the disk itself as the root if it holds a system, and otherwise as an overlay on the image. */
const MOUNT_ROOT = `mount -o loop,noinit_itable "$directory/disk.img" "$directory/disk"
mkdir -p -m 1777 "$directory/disk/containers"
if [ -d "$directory/disk/etc" ]; then
  mount --bind "$directory/disk" "$directory/root"
else
  mkdir -p "$directory/disk/upper" "$directory/disk/work"
  mount -t overlay overlay -o "lowerdir=$image,upperdir=$directory/disk/upper,workdir=$directory/disk/work" "$directory/root"
fi`;

/*
 * The keeper of one device that is on. Each device has control groups of its own: two systems that manage the same ones
 * kill each other's processes. Its disk and its overlay are mounted in a mount namespace of its own. The keeper is told by
 * the kernel when the process that started it has died, and then cuts the device's power: it freezes the groups, stops the
 * disk and kills the groups. Without the freeze, the device would go on for a moment with a dead disk, and could report a
 * rollback that its journal never saw. It ends the servers whose files are in the device's folder: a run that is
 * interrupted, however hard, leaves neither a mount nor a process; its files go with the next run.
 */
const KEEPER = `
image=$1; directory=$2; connect=$3; shift 3
child=
groups=
for hierarchy in ${CONTROL_GROUPS.join(" ")}; do
  if [ -f "$hierarchy/cgroup.procs" ]; then groups="$groups $hierarchy/$(basename "$directory")"; fi
done
tell() { for group in $groups; do if [ -f "$group/cgroup.$1" ]; then echo $2 >"$group/cgroup.$1"; fi; done; }
end() { tell kill 1; tell freeze 0; }
cut() { tell freeze 1; perl -e '${CUT_DISK}' "/proc/$child/root$directory/disk"; end; }
sweep() {
  for process in /proc/[0-9]*; do
    if tr '\\0' ' ' <"$process/cmdline" | grep -qF -- " $directory/"; then kill "\${process#/proc/}"; fi
  done 2>/dev/null
}
trap cut TERM
trap 'cut; sweep' HUP INT
mkdir -p $groups
unshare --mount --propagation private \${connect:+--net} sh -euc '
  groups=$1; image=$2; directory=$3; connect=$4; shift 4
  for group in $groups; do echo $$ >"$group/cgroup.procs"; done
  sh -euc "$connect" sh $PPID "$directory/network"
  ${MOUNT_ROOT}
  exec systemd-nspawn --directory="$directory/root" "$@"
' sh "$groups" "$image" "$directory" "$connect" "$@" &
child=$!
until wait $child; [ ! -d /proc/$child ]; do :; done
end
# The last process has taken its mounts with it, but the kernel writes what is left a moment later.
until [ -z "$(losetup --associated "$directory/disk.img")" ]; do sleep 0.02; done
for try in $(seq 100); do
  find $groups -depth -type d -exec rmdir {} + 2>/dev/null && break
  sleep 0.05
done
exit 0`;

/** What only a container can be given. */
export interface ContainerOptions extends LabDeviceOptions {
  /** A device that is off, whose disk it gets a copy of. Default an empty disk */
  readonly copyOf?: LabDevice;
  /** A device that is on, whose site it shares under this address. Default a site of its own */
  readonly neighbour?: { readonly of: LabDevice; readonly address: string };
  /** Arguments of `iptables` for its own network, applied before each boot. Default none */
  readonly firewall?: readonly string[];
}

/** A booted, or switched off, device. */
export class LabDevice extends Device {
  override readonly system: LabSystem;
  override readonly directory: string;
  readonly #binds: Record<string, string>;
  readonly #sharesNetwork: boolean;
  readonly #neighbour: ContainerOptions["neighbour"];
  readonly #firewall: readonly string[];
  #keeper: Deno.ChildProcess | null = null;
  #ended: Promise<unknown> = Promise.resolve();
  /** The process that holds its site's network namespace. */
  #nspawn = 0;
  /** Its systemd, or 0 until that runs. */
  #init = 0;
  /** Control group of its systemd. */
  #controlGroup = "";

  private constructor(
    { system, binds, sharesNetwork = false, neighbour, firewall = [] }: ContainerOptions,
    directory: string,
  ) {
    super();
    this.system = system;
    this.directory = directory;
    this.#binds = { ...binds };
    this.#sharesNetwork = sharesNetwork;
    this.#neighbour = neighbour;
    this.#firewall = firewall;
  }

  /**
   * Makes a device, switched off.
   *
   * @param options System, shared files
   */
  static async create(options: ContainerOptions): Promise<LabDevice> {
    const directory = await makeRunFolder();
    for (const name of ["disk", "root"]) await Deno.mkdir(`${directory}/${name}`, { mode: 0o755 });
    const disk = `${directory}/disk.img`;
    await Deno.writeFile(disk, new Uint8Array());
    await Deno.truncate(disk, DISK_BYTES);
    const contents = options.hasPlainRoot ? ["-d", imagePath(options.system)] : [];
    const command = options.copyOf === undefined
      ? new Deno.Command("mkfs.ext4", { args: ["-q", "-m", "0", "-e", "remount-ro", ...contents, disk] })
      : new Deno.Command("cp", { args: ["--sparse=always", `${options.copyOf.directory}/disk.img`, disk] });
    const { success, stderr } = await command.output();
    if (!success) throw new Error(`Cannot make the device's disk: ${new TextDecoder().decode(stderr)}`);
    return new LabDevice(options, directory);
  }

  override get isOn(): boolean {
    return this.#keeper !== null;
  }

  override share(inside: string, outside: string): void {
    this.#binds[inside] = outside;
  }

  /** Its folders are the host's own. */
  override async refresh(): Promise<void> {}

  /** Runs a script on this machine, with the file system of the device, which must be off, mounted at `$root`. */
  async withRootMounted(script: string): Promise<void> {
    const mounted = `image=$1; directory=$2; root=$2/root\n${MOUNT_ROOT}\n${script}\numount "$root" "$directory/disk"`;
    const { program, args } = endingWithUs(["sh", "-euc", mounted, "sh", imagePath(this.system), this.directory]);
    const { success, stderr } = await new Deno.Command(program, { args, stdin: "null" }).output();
    if (!success) throw new Error(`Cannot run on the device's disk: ${script}\n${new TextDecoder().decode(stderr)}`);
  }

  /** The words that make a program of this machine run in the device's network. */
  get inNetwork(): readonly string[] {
    return ["nsenter", "--target", `${this.#init}`, "--net"];
  }

  /** The words that make a program of this machine run on the gateway of the device's site. */
  get onGateway(): readonly string[] {
    return this.#neighbour?.of.onGateway ?? ["nsenter", "--target", `${this.#nspawn}`, "--net"];
  }

  /** The device's address in its site. */
  get address(): string {
    return this.#neighbour?.address ?? FIRST_ADDRESS;
  }

  #connectScript(): string {
    if (this.#sharesNetwork) return "";
    const neighbour = this.#neighbour;
    const connect = neighbour ? connectAsNeighbour(neighbour.of.#nspawn, neighbour.address) : CONNECT_DEVICE;
    return connect + applyRules(this.#firewall);
  }

  override async boot(): Promise<void> {
    const args = [
      "--boot",
      "--register=no",
      "--keep-unit",
      "--console=read-only",
      "--kill-signal=SIGRTMIN+3",
      "--capability=all",
      // The device shares this machine's clock, which even `timedatectl set-timezone` can move.
      "--drop-capability=CAP_SYS_TIME",
      // Containers on the device make a keyring each.
      "--system-call-filter=@keyring",
      "--machine=device",
      // The device keeps the time zone that it was given, and does not take that of this machine.
      "--timezone=off",
      "--resolv-conf=off",
      `--bind=${this.directory}/disk/containers:${CONTAINER_STORAGE}`,
      ...(this.#sharesNetwork ? [] : [`--network-namespace-path=${this.directory}/network`]),
      ...Object.entries(this.#binds).map(([inside, outside]) => `--bind-ro=${outside}:${inside}`),
    ];
    const words = ["--pdeathsig", "HUP", "sh", "-c", KEEPER, "sh"];
    const log = await Deno.open(`${this.directory}/console.log`, { create: true, append: true });
    const child = new Deno.Command("setpriv", {
      args: [...words, imagePath(this.system), this.directory, this.#connectScript(), ...args],
      env: {
        SYSTEMD_NSPAWN_UNIFIED_HIERARCHY: "1",
        // Podman sets network parameters for its containers.
        SYSTEMD_NSPAWN_API_VFS_WRITABLE: this.#sharesNetwork ? "no" : "network",
      },
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    this.#keeper = child;
    const output = Promise.all([
      child.stdout.pipeTo(log.writable, { preventClose: true }),
      child.stderr.pipeTo(new WritableStream({ write: (chunk) => void log.writeSync(chunk) })),
    ]).catch(() => {}).finally(() => log.close());
    this.#ended = Promise.all([child.status, output]).then(() => {
      this.#keeper = null;
      this.#init = 0;
    });
    await waitUntil("the device to boot", async () => {
      if (this.#keeper === null) throw new Error(`Cannot boot the device:\n${await this.#lastConsoleLines()}`);
      const nspawn = await firstChild(child.pid);
      const init = await firstChild(nspawn);
      const group = await controlGroup(init);
      // Until systemd has moved into its own group, the process may be a helper that still has the host's root. The
      // group above must also have no process once it has groups below.
      if (!group.endsWith("/init.scope")) return false;
      this.#nspawn = nspawn;
      this.#init = init;
      this.#controlGroup = group;
      const { stdout } = await this.exec(["systemctl", "is-system-running"]);
      return /^(?:initializing|starting|running|degraded)$/.test(stdout.trim());
    }, BOOT_TIMEOUT_MS);
  }

  /** The end of the console's log, for an error. The log itself is deleted with the device. */
  async #lastConsoleLines(): Promise<string> {
    const log = await Deno.readTextFile(`${this.directory}/console.log`);
    return log.trimEnd().split("\n").slice(-20).join("\n");
  }

  override hostPath(path: string): string {
    return `/proc/${this.#init}/root${path}`;
  }

  /** A command of the host that is a command of the device. */
  command(inside: AgentCommand): AgentCommand {
    return {
      program: "sh",
      args: this.#enter([inside.program, ...inside.args]),
      environment: inside.environment,
    };
  }

  /*
   * A process of the device is also in its control groups: logind and others refuse one from outside, and what is in
   * them ends with the device. nsenter keeps the host's capabilities, so the one that the device lacks is dropped first.
   */
  #enter(command: readonly string[]): string[] {
    if (this.#init === 0) return ["-c", "echo 'the device is not running' >&2; exit 1"];
    const script = 'echo $$ >"$1" && shift && exec setpriv --bounding-set -sys_time --inh-caps -sys_time nsenter "$@"';
    const processes = `${this.#controlGroup}/cgroup.procs`;
    return ["-euc", script, "sh", processes, "--target", `${this.#init}`, "--all", "--", ...command];
  }

  override async exec(command: readonly string[], stdin?: string): Promise<DeviceRun> {
    const child = new Deno.Command("sh", {
      args: this.#enter(command),
      env: { LC_ALL: "C.UTF-8", PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin" },
      clearEnv: true,
      stdin: stdin === undefined ? "null" : "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    if (stdin !== undefined) {
      const writer = child.stdin.getWriter();
      await writer.write(new TextEncoder().encode(stdin)).then(() => writer.close(), () => {});
    }
    const { code, stdout, stderr } = await child.output();
    return { code, stdout: new TextDecoder().decode(stdout), stderr: new TextDecoder().decode(stderr) };
  }

  override async shutDown(verb: "poweroff" | "reboot"): Promise<void> {
    let hasEnded = false;
    this.#ended.then(() => hasEnded = true);
    await this.exec(["systemctl", "--no-block", verb]);
    await waitUntil(`the device to ${verb}`, () => hasEnded, POWEROFF_TIMEOUT_MS);
  }

  override async cut(): Promise<void> {
    this.#keeper?.kill("SIGTERM");
    await this.#ended;
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.cut();
    await removeRunFolder(this.directory);
  }
}

async function firstChild(pid: number): Promise<number> {
  if (pid === 0) return 0;
  try {
    return Number((await Deno.readTextFile(`/proc/${pid}/task/${pid}/children`)).trim().split(" ")[0] ?? "0") || 0;
  } catch {
    return 0;
  }
}

/** Folder of a process's control group in the unified hierarchy; empty when there is none, or no such process. */
async function controlGroup(pid: number): Promise<string> {
  const path = /^0::(.*)$/m.exec(await Deno.readTextFile(`/proc/${pid}/cgroup`).catch(() => ""))?.[1];
  if (pid === 0 || path === undefined) return "";
  for (const mount of CONTROL_GROUPS) {
    const folder = `${mount}${path}`;
    if (await exists(`${folder}/cgroup.procs`)) return folder;
  }
  return "";
}

/** Devices that are containers on this machine. */
export const CONTAINERS: DeviceKind = {
  create: (options) => LabDevice.create(options),
  hostAddress: GATEWAY,
  patience: 1,
  // Long enough to act in it on a busy machine.
  holdMs: 4_000,
  lookIntervalMs: 200,
  quickLookIntervalMs: 10,
};

async function exists(path: string): Promise<boolean> {
  try {
    await Deno.stat(path);
    return true;
  } catch {
    return false;
  }
}
