/**
 * The fleet of the scenarios of trials: a canary that runs the real stack, a second device, and their apt repository.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import type { Device, LabDeviceOptions } from "../device.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { GROUP } from "../lab_operator.ts";
import { type PackageLab, withSubscription } from "../package_lab.ts";
import { RealStack, STACK_TOOLS } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import { SECOND_ID, startSecondDevice } from "../second_device.ts";
import { SETTINGS_GUARD, settleQuickly, TASK_TIMEOUT_MS, UPGRADE_GUARD } from "./guard.ts";
import { keepOn } from "./power.ts";
import { CERTIFICATE, type Files, publishSettings } from "./settings.ts";

export const SHOP_TOOLS: readonly string[] = [...REPOSITORY_TOOLS, ...STACK_TOOLS, "apt-ftparchive"];
export const FLEET_SOURCE = "/etc/apt/sources.list.d/harmony-fleet.sources";
export const FLEET_KEY = "/etc/apt/keyrings/harmony-fleet.asc";
export const SECOND_GROUP = "rest";
const CLIENT_PAUSE_MS = 750;

/** The two devices, and what a team does with their settings. */
export class Shop {
  /** The name of the settings that both devices should have. Empty before the first good ones. */
  #good = "";
  #tasks = 0;
  #latestTask = "";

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
    this.#latestTask = `task-${++this.#tasks}`;
    await this.packages.fleetctl("task", "run", this.#latestTask, "--group", GROUP, "--group", SECOND_GROUP, "--yes");
  }

  /** Starts a task of a schedule, and waits until the operator has created it. */
  async startTaskOf(schedule: string): Promise<void> {
    const { fleetctl } = this.packages;
    const { task } = JSON.parse(await fleetctl("schedule", "run-now", schedule, "--yes", "-o", "json"));
    await waitUntil("the schedule's task", () => fleetctl("get", "task", task).catch(() => null), 60_000, 1_000);
    this.#latestTask = task;
  }

  /** Waits for the latest task to end, and returns its reason and its last error. */
  async taskEnd(): Promise<string> {
    const ended = async () => {
      // Waiting costs less CPU time than polling. The command also ends when the task fails.
      await this.packages.fleetctl("wait", `task/${this.#latestTask}`, "--for", "condition=Complete", "--timeout", "60")
        .catch(() => {});
      const { status } = JSON.parse(await this.packages.fleetctl("get", "task", this.#latestTask, "-o", "json"));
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

  /** Runs a task that must succeed on both devices, and leave them with these settings. */
  async assertReachesBoth(name = this.#good): Promise<void> {
    await this.startTask();
    assertMatch(await this.taskEnd(), /^AllSucceeded/);
    this.#good = name;
    await this.#assertRunning();
  }

  /** Checks that the canary serves its client, and that both devices have exactly the good settings. */
  async #assertRunning(): Promise<void> {
    for (const guard of [UPGRADE_GUARD, SETTINGS_GUARD]) await guard.finished(this.lab.device);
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

/** Subscribes the second device as the canary is. */
async function subscribe(lab: LabFleet, { fleetctl }: PackageLab, second: Device): Promise<void> {
  await second.sh("rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/*; mkdir -p /etc/apt/keyrings");
  for (const path of [FLEET_SOURCE, FLEET_KEY]) await second.write(path, `${await lab.device.sh(`cat ${path}`)}\n`);
  const resource = { apiVersion: API_VERSION, kind: "Device", metadata: { name: SECOND_ID } };
  const manifest = JSON.stringify({ ...resource, spec: { groups: [SECOND_GROUP] } });
  await Deno.writeTextFile(`${lab.fleet.directory}/second.json`, manifest);
  await fleetctl("apply", "-f", "second.json");
}

/** Runs a story once the canary serves the stack. Both devices come back by themselves after a reboot or a power cut. */
export function withShop(
  lab: LabFleet,
  secondOptions: Pick<LabDeviceOptions, "hasPlainRoot">,
  story: (shop: Shop) => Promise<void>,
): Promise<void> {
  return withSubscription(lab, {}, async (packages) => {
    await using stack = await RealStack.start(lab);
    await using second = await startSecondDevice(lab, secondOptions);
    await subscribe(lab, packages, second);
    await Promise.all([lab.device, second].map(settleQuickly));
    await stack.release(packages.fleetctl);
    await using client = new StackClient(lab.device, CLIENT_PAUSE_MS);
    await using _canaryOn = keepOn(lab.device);
    await using _secondOn = keepOn(second);
    await story(new Shop(lab, second, packages, client));
  });
}
