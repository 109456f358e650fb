/**
 * A virtual Raspberry Pi. It boots what its card says, or does not boot, and it has no clock.
 *
 * @module
 */
import { assertInstanceOf } from "@std/assert";
import type { DeviceKind } from "../../lab/device.ts";
import type { LabFleet } from "../../lab/lab_fleet.ts";
import { assertSound } from "../../lab/scenario.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { copyDisk, MACHINES, VmDevice } from "../vm_device.ts";
import type { VmBoot } from "../vm_hardware.ts";
import { loadSystem, type Model, MODELS } from "../../../testing/fakes/raspberry_pi_boot_loader.ts";
import { readCard } from "./card.ts";

const NO_CLOCK = "initcall_blacklist=pl031_driver_init";

export class RaspberryPi extends VmDevice {
  /** The model that the card is in at the next boot. */
  model: Model = "pi5";
  /** Whether the clock is set shortly after each boot. */
  reachesTimeServer = true;
  /** The file on the card that the running kernel came from. */
  kernelPath = "";

  override async boot(): Promise<void> {
    await super.boot();
    if (this.reachesTimeServer) await this.setClock();
  }

  /**
   * Stands in for NTP, which needs a fixed port. It shifts the clock, because an absolute time would be seconds old by
   * the time that a starved machine sets it, and apt refuses a signature from the future.
   */
  async setClock(): Promise<void> {
    const ownSeconds = Number(await this.sh("date +%s"));
    await this.sh(`date --set='${Math.ceil(Date.now() / 1_000) - ownSeconds} seconds'`);
  }

  protected override async load(): Promise<VmBoot> {
    const system = await loadSystem((path) => readCard(this.disk, path), this.model);
    this.kernelPath = system.kernelPath;
    const [kernel, initrd] = [`${this.directory}/kernel`, `${this.directory}/initrd`];
    await Deno.writeFile(kernel, system.kernel);
    const boot = { kernel, cpu: MODELS[this.model].cpu, commandLine: `${system.commandLine} ${NO_CLOCK}` };
    if (system.initramfs === null) return boot;
    await Deno.writeFile(initrd, system.initramfs);
    return { ...boot, initrd };
  }
}

export const RASPBERRY_PIS: DeviceKind = {
  ...MACHINES,
  create: async (options) => new RaspberryPi(options, await copyDisk(options.system)),
};

export function piOf({ device }: LabFleet): RaspberryPi {
  assertInstanceOf(device, RaspberryPi);
  return device;
}

/** Reboots a device that has agent 1.0.0, and checks that it is sound again. */
export async function reboot(lab: LabFleet): Promise<void> {
  await lab.device.shutDown("reboot");
  await lab.device.boot();
  await assertSound(lab, "1.0.0");
}

/** Waits until a script succeeds on the device. */
export async function eventually({ device, kind }: LabFleet, script: string): Promise<void> {
  const succeeds = async () => (await device.exec(["sh", "-c", script])).code === 0;
  await waitUntil(script, succeeds, 30_000 * kind.patience, kind.lookIntervalMs);
}
