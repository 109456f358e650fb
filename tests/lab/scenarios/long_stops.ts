/**
 * Disturbs a device while one of its containers takes long to stop.
 *
 * @module
 */
import { assertEquals, assertGreater, assertLess, assertStringIncludes } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { PREVIOUS_RELEASE } from "../../compatibility/kept_releases.ts";
import { AGENT, DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, withOperator } from "../lab_operator.ts";
import { APP_IMAGE, askPodman, endPodmanService, importAppImage, PODMAN_STORAGE } from "../lab_podman.ts";
import { runParts } from "../parts.ts";
import { assertEnd, type Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const TODAY = { version: "1.1.0", form: "script" } as const;
const DATA = `${PODMAN_STORAGE}/volumes/store/_data`;
const WAIT_MS = 180_000;
const LONGEST_S = 600;
/** The timeout that the application outlasts. */
const OUTLASTED_S = 60;
/** Longer than the shutdown script of the previous release waited. */
const SHUTDOWN_WORK_S = 70;

/** After its first signal, the application works until the file `finish` says for how many more seconds. */
const APP = `
  trap 'echo "app $VERSION is signalled" >>/data/log' TERM
  sleep 86400 & : >"/data/app-$VERSION"; wait $!
  until [ -s /data/finish ]; do sleep 0.2; done
  sleep "$(cat /data/finish)"
  echo "app $VERSION has saved" >>/data/log`;
const DATABASE = `trap 'echo "db $VERSION stops" >>/data/log; exit' TERM; sleep 86400 & wait`;

/** A deployment of an application and its database, which write what happens to them into one log. */
class Shop {
  /** The version that was applied last, which is also the deployment's generation. */
  version = 0;

  constructor(readonly lab: LabFleet, readonly fleetctl: Fleetctl) {}

  async apply(stopTimeoutSeconds: number): Promise<void> {
    const container = (name: string, script: string) => ({
      name,
      image: APP_IMAGE,
      command: ["/bin/sh", "-c", script],
      env: { VERSION: `${this.version}` },
      volumes: [{ type: "named", source: "store", target: "/data" }],
    });
    this.version++;
    const app = { ...container("app", APP), stopTimeoutSeconds, dependsOn: [{ name: "db" }] };
    const podmanV0 = { containers: [container("db", DATABASE), app] };
    const spec = { allowedGroups: [GROUP], targetSelector: {}, soakSeconds: 0, podmanV0 };
    const manifest = { apiVersion: API_VERSION, kind: "FleetDeployment", metadata: { name: "shop" }, spec };
    await Deno.writeTextFile(`${this.lab.fleet.directory}/shop.json`, JSON.stringify(manifest));
    await this.fleetctl("apply", "-f", "shop.json");
  }

  async untilReady(): Promise<void> {
    await untilReported(this.lab.fleet.bus, [`shop ${this.version} ready`], DEVICE_ID, WAIT_MS);
    const hasTrap = async () => (await this.lab.device.exec(["test", "-e", `${DATA}/app-${this.version}`])).code === 0;
    await waitUntil("the application's trap", hasTrap);
  }

  /** Applies the next version, and waits until the running one has its signal. @returns the running version */
  async beginStop(nextTimeoutS = LONGEST_S): Promise<number> {
    await this.lab.device.sh(`rm -f ${DATA}/finish ${DATA}/log; sync -f ${DATA}`);
    await this.apply(nextTimeoutS);
    await waitUntil("the stop signal", async () => (await this.log()).length > 0, WAIT_MS, 500);
    return this.version - 1;
  }

  async finishIn(seconds: number): Promise<void> {
    await this.lab.device.write(`${DATA}/finish`, `${seconds}`);
  }

  async log(): Promise<string[]> {
    return (await this.lab.device.exec(["cat", `${DATA}/log`])).stdout.split("\n").filter(Boolean);
  }

  async app(): Promise<{ Id: string; State: { Status: string; StartedAt: string } }> {
    return JSON.parse(await askPodman(this.lab.device, "GET /libpod/containers/shop.app/json"));
  }
}

function cleanStop(version: number): string[] {
  return [`app ${version} is signalled`, `app ${version} has saved`, `db ${version} stops`];
}

/** Runs a disturbance during a stop, which must go on meanwhile and end as if nothing had happened. */
async function outlive(shop: Shop, disturb: () => Promise<unknown>): Promise<void> {
  const version = await shop.beginStop();
  await disturb();
  await untilReported(shop.lab.fleet.bus, [`shop ${shop.version} progressing Changing`], DEVICE_ID, WAIT_MS);
  assertEquals((await shop.app()).State.Status, "stopping");
  await shop.finishIn(0);
  await shop.untilReady();
  assertEquals(await shop.log(), cleanStop(version));
}

async function killAgent(lab: LabFleet): Promise<void> {
  const restarts = Number(await lab.device.property(AGENT, "NRestarts"));
  await lab.device.sh(`systemctl kill --signal KILL ${AGENT}`);
  await lab.restarted(restarts);
  await lab.agentReady(await lab.selected());
}

/** The previous release keeps its containers, and its updater is named as too old, until each is upgraded. */
async function upgradeFromPrevious(shop: Shop): Promise<void> {
  const { fleetctl, lab } = shop;
  await shop.apply(10);
  await shop.untilReady();
  await shop.finishIn(0);
  const before = await shop.app();
  await shop.apply(LONGEST_S);
  await untilReported(lab.fleet.bus, ["shop 2 failed UnknownWorkload"], DEVICE_ID, WAIT_MS);
  const { Id, State } = await shop.app();
  assertEquals([Id, State.Status, State.StartedAt], [before.Id, "running", before.State.StartedAt]);

  await upgradeAgent(lab, TODAY.version);
  await shop.untilReady();
  const describe = () => fleetctl("describe", "device", DEVICE_ID);
  assertStringIncludes(await describe(), "ShutdownCutsStops");
  await lab.makeRelease(TODAY);
  assertEquals((await lab.installAgain("", TODAY)).code, 0);
  await waitUntil("the warning to end", async () => !(await describe()).includes("ShutdownCutsStops"), WAIT_MS, 1_000);
  await lab.agentReady(TODAY.version);
}

async function upgradeAgent(lab: LabFleet, version: string): Promise<void> {
  await assertEnd(lab, await lab.release({ version }), { version, phase: "complete" });
}

async function cutPower(shop: Shop): Promise<void> {
  const { device } = shop.lab;
  await shop.beginStop();
  await device.cut();
  await device.boot();
  // The change must end whether or not the old application runs once more.
  await shop.finishIn(0);
  await shop.lab.agentReady(await shop.lab.selected());
  await shop.untilReady();
}

async function reboot(shop: Shop): Promise<void> {
  const { device } = shop.lab;
  const version = await shop.beginStop();
  await shop.finishIn(SHUTDOWN_WORK_S);
  await device.shutDown("reboot");
  await device.boot();
  await shop.finishIn(0);
  await shop.untilReady();
  // The old database may start and stop once more after the boot.
  assertEquals((await shop.log()).slice(0, 3), cleanStop(version));
}

/** Podman forgets its timer. The agent's successor must still kill the application, and only when its time is up. */
async function restartPodman(shop: Shop): Promise<void> {
  await shop.finishIn(0);
  await shop.apply(OUTLASTED_S);
  await shop.untilReady();
  const version = await shop.beginStop();
  const signalledMs = performance.now();
  await endPodmanService(shop.lab.device, "restart");
  await killAgent(shop.lab);
  await waitUntil("the kill", async () => (await shop.log()).length > 1, WAIT_MS, 500);
  const tookS = (performance.now() - signalledMs) / 1_000;
  // The scenario has seen the signal a little late.
  assertGreater(tookS, OUTLASTED_S - 5);
  assertLess(tookS, OUTLASTED_S * 1.5);
  await shop.untilReady();
  assertEquals(await shop.log(), [`app ${version} is signalled`, `db ${version} stops`]);
}

const PARTS: Readonly<Record<string, (shop: Shop) => Promise<void>>> = {
  "agent-upgrade": (shop) => outlive(shop, () => upgradeAgent(shop.lab, "1.2.0")),
  "agent-kill": (shop) => outlive(shop, () => killAgent(shop.lab)),
  "power-cut": cutPower,
  "podman-restart": restartPodman,
  "reboot": reboot,
};

export const LONG_STOPS: Scenario = {
  name: "long-stops",
  title: "a long stop keeps its one signal, its time and its order through upgrades, kills, a power cut and a reboot",
  options: { ...WORKLOAD_OPTIONS, commit: PREVIOUS_RELEASE, startTimeoutSec: 90, stopTimeoutSec: 60 },
  tools: ["git"],
  async run(lab, note) {
    await importAppImage(lab.device);
    await withOperator(lab, async (fleetctl) => {
      const shop = new Shop(lab, fleetctl);
      await upgradeFromPrevious(shop);
      await runParts(shop, PARTS, note, async () => (await shop.log()).join("\n"));
    });
  },
};
