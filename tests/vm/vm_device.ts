/**
 * A device that is a virtual machine: a kernel and a disk of its own, emulated by qemu. A cut of its power is SIGKILL to
 * qemu: what the device had not written to its disk is gone with its memory. Everything of it ends with the process that
 * made it.
 *
 * @module
 */
import { freePort } from "../../testing/free_port.ts";
import { runProgram, shellQuote } from "../../testing/run_program.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { Device, type DeviceKind, type DeviceRun, type LabDeviceOptions } from "../lab/device.ts";
import { type LabSystem, systemArchitecture } from "../lab/lab_image.ts";
import { makeRunFolder, removeRunFolder } from "../lab/run_folder.ts";
import { machineCommand, UEFI_FIRMWARE, type VmBoot } from "./vm_hardware.ts";
import { GUEST_PORTS, SHARED_FOLDER, vmImage } from "./vm_image.ts";
import { bridgeSocket, runScript, sendFiles } from "./vm_wires.ts";

const BOOT_TIMEOUT_MS = 1_800_000;
const POWEROFF_TIMEOUT_MS = 1_800_000;
/** What qemu says when somebody has taken a port since it was found free. */
const PORT_TAKEN = "Could not set up host forwarding rule";
/** Lines of the console that are told when a machine does not boot. */
const LAST_LINES = 20;
const PROBE_TIMEOUT_MS = 60_000;
/** A look starts half a dozen programs on an emulated processor: often, it would do little else. */
const LOOK_INTERVAL_MS = 2_000;
const COMMAND_TIMEOUT_MS = 1_800_000;

/*
 * The keeper of one machine. It is told by the kernel when the process that started it has died, and then ends the
 * machine and the servers whose files are in the device's folder.
 */
const KEEPER = `
directory=$1; shift
sweep() {
  for process in /proc/[0-9]*; do
    if tr '\\0' ' ' <"$process/cmdline" | grep -qF -- " $directory/"; then kill "\${process#/proc/}"; fi
  done 2>/dev/null
}
trap 'kill -KILL $child' TERM
trap 'kill -KILL $child; sweep' HUP INT
"$@" &
child=$!
until wait $child; [ ! -d /proc/$child ]; do :; done
exit 0`;

/** Makes the folder of a new device, with its own copy of a system's disk. */
export async function copyDisk(system: LabSystem): Promise<string> {
  const directory = await makeRunFolder();
  await runProgram("cp", ["--sparse=always", "--reflink=auto", vmImage(system).disk, `${directory}/disk.img`]);
  return directory;
}

/** A booted, or switched off, virtual machine. */
export class VmDevice extends Device {
  override readonly system: LabSystem;
  override readonly directory: string;
  readonly #binds: Record<string, string>;
  readonly #ports: Record<keyof typeof GUEST_PORTS, number> = { shell: 0, updater: 0, files: 0 };
  readonly #bridge: Disposable;
  #sent = new Map<string, number>();
  #keeper: Deno.ChildProcess | null = null;
  #ended: Promise<unknown> = Promise.resolve();

  /** @param directory From {@link copyDisk} */
  constructor({ system, binds }: LabDeviceOptions, directory: string) {
    super();
    this.system = system;
    this.directory = directory;
    this.#binds = { ...binds };
    this.#bridge = bridgeSocket(this.hostPath(), () => this.#ports.updater);
  }

  protected get disk(): string {
    return `${this.directory}/disk.img`;
  }

  /** Chooses what to boot, each time the machine is switched on. */
  protected load(): Promise<VmBoot> {
    if (this.system === "debian-12-uefi") return Promise.resolve({ firmware: UEFI_FIRMWARE });
    return Promise.resolve(this.system === "debian-12-grub" ? {} : { kernel: vmImage(this.system).kernel });
  }

  override get isOn(): boolean {
    return this.#keeper !== null;
  }

  override share(inside: string, outside: string): void {
    if (!inside.startsWith(`${SHARED_FOLDER}/`)) throw new RangeError(`${inside} is not below ${SHARED_FOLDER}`);
    this.#binds[inside] = outside;
  }

  /** Files are sent once, and again when they have changed. */
  override async refresh(): Promise<void> {
    for (const [inside, outside] of Object.entries(this.#binds)) {
      await sendFiles(this.#ports.files, inside.slice(SHARED_FOLDER.length + 1), outside, this.#sent);
    }
    await this.sh("sync");
  }

  override async boot(): Promise<void> {
    await this.switchOn();
    await waitUntil(
      "the machine to boot",
      async () => {
        if (this.#keeper === null) {
          const said = (await this.readConsole()).trimEnd().split("\n").slice(-LAST_LINES);
          if (!said.at(-1)?.includes(PORT_TAKEN)) throw new Error(`Cannot boot the machine: ${said.join("\n")}`);
          await this.switchOn();
        }
        const { stdout } = await this.#run(["systemctl", "is-system-running"], PROBE_TIMEOUT_MS);
        return /^(?:initializing|starting|running|degraded)$/.test(stdout.trim());
      },
      BOOT_TIMEOUT_MS,
      LOOK_INTERVAL_MS,
    );
    if (this.#sent.size === 0) await this.refresh();
  }

  /** What the machine has written to its serial console, in all of its boots. */
  readConsole(): Promise<string> {
    return Deno.readTextFile(`${this.directory}/console.log`);
  }

  /** Starts the machine. Unlike {@link boot}, it does not wait for the machine's shell, which needs the network. */
  async switchOn(): Promise<void> {
    const boot = await this.load();
    for (const name of ["shell", "updater", "files"] as const) this.#ports[name] = freePort();
    const log = await Deno.open(`${this.directory}/console.log`, { create: true, append: true });
    const child = new Deno.Command("setpriv", {
      args: ["--pdeathsig", "HUP", "sh", "-c", KEEPER, "sh", this.directory, ...this.#machine(boot)],
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    this.#keeper = child;
    // `log.writable` would buffer the last lines, which say why a machine did not boot.
    const output = Promise.all(
      [child.stdout, child.stderr].map((stream) =>
        stream.pipeTo(new WritableStream({ write: (chunk) => void log.writeSync(chunk) }))
      ),
    ).catch(() => {}).finally(() => log.close());
    this.#ended = Promise.all([child.status, output]).then(() => {
      this.#keeper = null;
    });
  }

  #machine(boot: VmBoot): string[] {
    return machineCommand({
      arch: systemArchitecture(this.system),
      disk: this.disk,
      ...boot,
      ports: (["shell", "updater", "files"] as const).map((name) => [this.#ports[name], GUEST_PORTS[name]]),
    });
  }

  override hostPath(): string {
    return `${this.directory}/updater.sock`;
  }

  override exec(command: readonly string[], stdin?: string): Promise<DeviceRun> {
    return this.#run(command, COMMAND_TIMEOUT_MS, stdin);
  }

  async #run(command: readonly string[], timeoutMs: number, stdin = ""): Promise<DeviceRun> {
    const unreachable = { code: 255, stdout: "", stderr: "the machine cannot be reached" };
    if (this.#keeper === null) return unreachable;
    const line = command.map(shellQuote).join(" ");
    return await runScript(this.#ports.shell, line, { stdin, timeoutMs, ended: this.#ended }) ?? unreachable;
  }

  override async shutDown(verb: "poweroff" | "reboot"): Promise<void> {
    let hasEnded = false;
    this.#ended.then(() => hasEnded = true);
    await this.exec(["systemctl", "--no-block", verb]);
    await waitUntil(`the machine to ${verb}`, () => hasEnded, POWEROFF_TIMEOUT_MS);
  }

  override async cut(): Promise<void> {
    this.#keeper?.kill("SIGTERM");
    await this.#ended;
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.cut();
    this.#bridge[Symbol.dispose]();
    await removeRunFolder(this.directory);
  }
}

/** Devices that are virtual machines. */
export const MACHINES: DeviceKind = {
  create: async (options) => new VmDevice(options, await copyDisk(options.system)),
  // The user network of qemu.
  hostAddress: "10.0.2.2",
  // A machine that is emulated on a busy one can be starved for minutes.
  patience: 30,
  holdMs: 20_000,
  lookIntervalMs: LOOK_INTERVAL_MS,
  quickLookIntervalMs: LOOK_INTERVAL_MS,
};
