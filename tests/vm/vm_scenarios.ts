/**
 * Every scenario of the virtual devices: cuts of power, and what of the lab is about upgrades and the end of a system.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { REPOSITORY_TOOLS } from "../lab/apt_repository.ts";
import type { LabSystem } from "../lab/lab_image.ts";
import { CutRounds } from "../lab/power_cuts/cut_round.ts";
import { assertSound, isMeantFor, type Scenario } from "../lab/scenario.ts";
import { INTERRUPTIONS } from "../lab/scenarios/interruptions.ts";
import { POWER_CUTS } from "../lab/scenarios/power_cuts.ts";
import { SYSTEM_UPGRADES } from "../lab/scenarios/system_upgrades.ts";
import { UPGRADES } from "../lab/scenarios/upgrades.ts";
import { withApt } from "../lab/system_upgrade_lab.ts";
import { KERNEL_TRIAL } from "./grub/kernel_trial.ts";
import { KERNEL_LOG } from "./kernel_log.ts";
import { FAULT_SCENARIOS } from "./raspberry_pi/faults.ts";
import { KERNEL_SCENARIOS } from "./raspberry_pi/kernel_upgrades.ts";
import { PAGE_SIZE_SCENARIOS } from "./raspberry_pi/page_size.ts";
import { PI_TRIAL } from "./raspberry_pi/trial.ts";
import { STOCK_PODMAN } from "./stock_podman.ts";

/*
 * The product's own bounds of the agent's start and stop; for the rest more than an emulated processor needs on a busy
 * machine, and looks that are rare enough for it.
 */
const BOUNDS = {
  startTimeoutSec: 240,
  stopTimeoutSec: 60,
  agentDropIn: "WatchdogSec=15min\n",
  updaterDropIn: "TimeoutStartSec=15min\n",
  agentBounds: {
    heartbeatIntervalMs: 10_000,
    natsReconnectMinMs: 50,
    natsReconnectMaxMs: 500,
    updaterPollActiveMs: 500,
    updaterPollIdleMs: 2_000,
    intentRecheckMs: 2_000,
  },
} as const;

/** Scenarios of the lab that machines run as well. */
const FROM_LAB: ReadonlySet<string> = new Set([
  ...["good-upgrade", "reboot-in-each-phase", "poweroff-in-each-phase"],
  ...["apt-plain", "apt-power-cuts"],
]);

const oneOfEach: Scenario = {
  name: "one-of-each",
  title: "a release is installed, a bad one is rolled back, and the system is upgraded with its reboot, on one device",
  tools: REPOSITORY_TOOLS,
  async run(lab, note) {
    const { lengths } = await CutRounds.begin(lab);
    note("upgrade_s", Math.round(lengths.whole.good / 1_000));
    note("rollback_s", Math.round(lengths.whole.bad / 1_000));
    const startMs = performance.now();
    await withApt(lab, [{ name: "lab-app", version: "1.0" }], async (apt) => {
      await apt.repository.add({ name: "lab-app", version: "2.0" });
      await apt.upgrades(await apt.request());
      assertEquals(await apt.version("lab-app"), "2.0");
    });
    await assertSound(lab, "2.0.0");
    note("system_upgrade_s", Math.round((performance.now() - startMs) / 1_000));
  },
};

/** The product's own bounds of apt hold: those of a container are too short here. */
function onMachines({ options: { updaterBounds: _fast, ...options } = {}, ...scenario }: Scenario): Scenario {
  return { ...scenario, options: { ...BOUNDS, ...options } };
}

const PI_SCENARIOS: readonly Scenario[] = [...KERNEL_SCENARIOS, ...FAULT_SCENARIOS, ...PAGE_SIZE_SCENARIOS, PI_TRIAL];

/** Every scenario of the virtual devices. */
export const VM_SCENARIOS: readonly Scenario[] = [
  ...[...UPGRADES, ...INTERRUPTIONS, ...SYSTEM_UPGRADES].filter(({ name }) => FROM_LAB.has(name)),
  oneOfEach,
  STOCK_PODMAN,
  KERNEL_LOG,
  KERNEL_TRIAL,
  ...POWER_CUTS,
  ...PI_SCENARIOS.map((scenario): Scenario => ({ ...scenario, systems: ["raspberry-pi"] })),
].map(onMachines);

export function scenariosOf(system: LabSystem): Scenario[] {
  return VM_SCENARIOS.filter((scenario) => isMeantFor(scenario, system));
}
