/**
 * The guards of a device, as the host sees them. Reading their files also works while the device shuts down.
 *
 * @module
 */
import { readdir } from "node:fs/promises";
import { waitUntil } from "../../../testing/wait_until.ts";
import type { Device } from "../device.ts";

/** How long a task may take, with all its reboots. */
export const TASK_TIMEOUT_MS = 10 * 60_000;

/** Where a device keeps its system during an upgrade's trial. */
export const KEPT_SYSTEM = "/.harmony-fleet-kept";

/** The pause between a trial's two rounds of checks, where a story needs no longer one. */
const SETTLE_SECONDS = 1;

const TABLE = new URL("../../../deploy/apt/guard/states.sh", import.meta.url);

/** The text of a drop-in that lowers the length of a trial, and the pause between its two rounds of checks. */
export function shortTrial(seconds: number, settleSeconds = SETTLE_SECONDS): string {
  return `[Service]\nEnvironment=TRIAL_SECONDS=${seconds} SETTLE_SECONDS=${settleSeconds}\n`;
}

class Guard {
  readonly folder: string;
  readonly unit: string;
  /** The path for {@link shortTrial}, from `/etc` or `/usr/lib`. */
  readonly dropIn: string;
  readonly #statePrefix: string;

  constructor(name: string, statePrefix: string) {
    this.folder = `/etc/harmony-fleet-${name}`;
    this.unit = `fleet-${name}-trial.service`;
    this.dropIn = `systemd/system/${this.unit}.d/short.conf`;
    this.#statePrefix = statePrefix;
  }

  /** Lists the guard's states, from the product's table. */
  async states(): Promise<string[]> {
    const table = await Deno.readTextFile(TABLE);
    return table.match(new RegExp(`^${this.#statePrefix}[a-z]+(?= +(?:good|new|mixed) )`, "gm")) ?? [];
  }

  /** Waits until the guard is in one of these states. */
  until(device: Device, ...states: readonly string[]): Promise<void> {
    return this.#untilRecordHas(device, states.map((state) => `state=${state}`));
  }

  /** Waits until a local hold delays the rollback. */
  untilHeld(device: Device): Promise<void> {
    return this.#untilRecordHas(device, ["awaits_hold=yes"]);
  }

  async #untilRecordHas(device: Device, lines: readonly string[]): Promise<void> {
    const isThere = async () => {
      const record = await Deno.readTextFile(device.hostPath(`${this.folder}/record`)).catch(() => "");
      return record.split("\n").some((line) => lines.includes(line));
    };
    await waitUntil(`the guard to record ${lines.join(" or ")}`, isThere, TASK_TIMEOUT_MS, 200);
  }

  /** Waits until the guard has disabled itself. Before that, it may still reboot the device or change its state. */
  async finished(device: Device): Promise<void> {
    const isDisabled = () =>
      readdir(device.hostPath("/etc/systemd/system/sysinit.target.wants"))
        .then((units) => !units.includes(this.unit), () => false);
    await waitUntil(`${this.unit} to finish`, isDisabled, TASK_TIMEOUT_MS, 200);
  }
}

export const SETTINGS_GUARD = new Guard("settings", "");
export const UPGRADE_GUARD = new Guard("upgrade", "system-");

/** Shortens the pause between the rounds of every trial. A {@link shortTrial} overrides this, since its name sorts later. */
export async function settleQuickly(device: Device): Promise<void> {
  for (const { unit } of [SETTINGS_GUARD, UPGRADE_GUARD]) {
    const folder = `/etc/systemd/system/${unit}.d`;
    await device.sh(`mkdir -p ${folder}`);
    await device.write(`${folder}/quick.conf`, `[Service]\nEnvironment=SETTLE_SECONDS=${SETTLE_SECONDS}\n`);
  }
}

/** The latest lines that the guards of both trials have logged. */
export async function guardLogs(device: Device): Promise<string> {
  return (await device.exec(["journalctl", "-n", "100", "-u", "fleet-*-trial.service"])).stdout;
}
