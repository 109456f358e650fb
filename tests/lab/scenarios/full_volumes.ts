/**
 * An application that fills the disk through its volume, and containers that die without Podman noticing.
 *
 * @module
 */
import { assertEquals, assertGreater, assertRejects } from "@std/assert";
import { RESERVE } from "../../../agent/podman/disk/disk_reserve.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { AGENT, DEVICE_ID, type LabFleet, UPDATER } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, withOperator } from "../lab_operator.ts";
import { APP_IMAGE, askPodman, importAppImage, PODMAN_STORAGE, podmanSocket } from "../lab_podman.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const MIB = 1_024 * 1_024;
const DATA = `${PODMAN_STORAGE}/volumes/data/_data`;
const OPTIONS = { ...WORKLOAD_OPTIONS, startTimeoutSec: 240 };

/**
 * Serves its volume. While the file `bulk` is there, it takes all free space twenty times a second. It appends through
 * a descriptor, so that it never creates the file again just after a test has removed it.
 */
const TILL = `[ -e /data/sales ] || echo kept $RANDOM >/data/sales
  busybox httpd -p 80 -h /data
  trap 'busybox rm -f /data/lock; exit 0' TERM
  while sleep 0.05; do
    [ -e /data/bulk ] && busybox dd if=/dev/zero bs=4k count=8192 2>/dev/null 3</data/bulk >>/proc/self/fd/3
  done`;
/** On its stop signal, it removes `lock`, waits for the test to remove `bulk`, and exits. */
const SLOW_TO_STOP = TILL.replace("exit 0", "while [ -e /data/bulk ]; do sleep 0.05; done; exit 0");
/** Keeps a file of its own in the volume until it gets its stop signal. */
const CLERK = `mark=$(busybox mktemp /data/clerk.XXXXXX)
  trap 'busybox rm $mark; exit 0' TERM
  while sleep 0.2; do :; done`;
/** More containers than the agent stops at a time on a full disk. */
const CLERKS = Array.from({ length: 9 }, (_, index) => `clerk-${index}`);
const CLEAN = "busybox rm -f /data/bulk";
const PORTS = [{ hostPort: 8080, containerPort: 80 }];

const until = (what: string, check: () => Promise<boolean>) => waitUntil(what, check, 120_000, 500);

/** A device with the deployment `till`, and its administrator. */
class Shop {
  readonly #lab: LabFleet;
  readonly #fleetctl: Fleetctl;
  #sales: string | undefined;

  constructor(lab: LabFleet, fleetctl: Fleetctl) {
    this.#lab = lab;
    this.#fleetctl = fleetctl;
  }

  async deploy(
    name: string,
    script: string,
    more: Partial<WorkloadContainer> = { ports: PORTS },
    containerNames = ["app"],
  ): Promise<void> {
    const volumes = [{ type: "named", source: "data", target: "/data" }];
    const command = ["/bin/sh", "-c", script];
    const container = { image: APP_IMAGE, pullPolicy: "never", command, volumes, ...more };
    const containers = containerNames.map((name) => ({ name, ...container }));
    const spec = { allowedGroups: [GROUP], targetSelector: {}, soakSeconds: 0, podmanV0: { containers } };
    const manifest = { apiVersion: "fleet.nationtech.io/v1alpha1", kind: "FleetDeployment", metadata: { name }, spec };
    await Deno.writeTextFile(`${this.#lab.fleet.directory}/${name}.json`, JSON.stringify(manifest));
    await this.#fleetctl("apply", "-f", `${name}.json`);
  }

  /** Waits until the till serves the data that it had at first. */
  async untilServing(): Promise<void> {
    const read = () => this.#lab.device.sh("curl -sf -m 15 127.0.0.1:8080/sales || true");
    const sales = await waitUntil("the till to serve", async () => await read() || null, 120_000, 500);
    assertEquals(sales, this.#sales ??= sales);
    await until("the end of any startup check", async () => await this.listed() !== undefined);
  }

  async untilRecovered(): Promise<void> {
    await until("room on the disk", async () => await this.#freeBytes() > 1_000 * MIB);
    await this.untilServing();
    await until("the whole reserve", async () => await this.reserveBytes() === RESERVE.bytes);
  }

  /** Most of the space is only allocated, so that this machine's disk has room for it. The till writes the rest. */
  async fillDisk(): Promise<void> {
    await this.#lab.device.sh(`cd ${DATA}; touch lock; fallocate -l ${await this.#freeBytes() - 8 * MIB} new
      chown fleet-agent: new; mv new bulk`);
    await until("the disk to be full", async () => await this.#freeBytes() === 0);
  }

  async reserveBytes(): Promise<number> {
    const { device, paths } = this.#lab;
    return Number(await device.sh(`stat -c %s ${paths.agentStateDirectory}/reserved-space || echo 0`));
  }

  /** What Podman lists of the till. Unlike an inspection, a listing does not make Podman notice an exit. */
  async listed(): Promise<{ Pid: number; State: string } | undefined> {
    const all = JSON.parse(await askPodman(this.#lab.device, "GET /libpod/containers/json?all=true"));
    return all.find(({ Names }: { Names: string[] }) => Names.includes("till.app"));
  }

  async #freeBytes(): Promise<number> {
    return Number(await this.#lab.device.sh("df --output=avail -B1 /var | tail -1"));
  }
}

function withShop(lab: LabFleet, story: (shop: Shop, fleetctl: Fleetctl) => Promise<void>): Promise<void> {
  return withOperator(lab, async (fleetctl) => {
    const shop = new Shop(lab, fleetctl);
    await importAppImage(lab.device);
    await shop.deploy("till", TILL);
    await shop.untilRecovered();
    await story(shop, fleetctl);
  });
}

/** A reboot frees a few blocks, with which Podman may just start. This unit takes them. */
const REFILL_UNIT = `[Unit]
Before=systemd-logind.service
[Service]
Type=oneshot
ExecStart=-sh -c 'for round in 1 2 3; do sync -f ${DATA}; dd if=/dev/zero bs=4k >>${DATA}/bulk; done'
[Install]
WantedBy=multi-user.target
`;

const afterReboot: Scenario = {
  name: "volume-full-reboot",
  title: "a device that reboots on a disk which a volume has filled shows in status, and a cleaning job brings it back",
  options: OPTIONS,
  run: (lab) =>
    withShop(lab, async (shop, fleetctl) => {
      const { device } = lab;
      const showsFullDisk = async () => (await fleetctl("status", "-o", "json").catch(String)).includes("DisksFull");
      await device.write("/etc/systemd/system/refill.service", REFILL_UNIT);
      // The agent starts last, so that Podman has surely met the full disk by then.
      await device.sh(`systemctl enable refill; systemctl disable ${AGENT} ${UPDATER}`);
      await shop.fillDisk();
      await device.shutDown("reboot");
      await device.boot();
      const socket = await podmanSocket(device);
      await until("Podman's socket", async () => (await device.exec(["test", "-S", socket])).code === 0);
      await assertRejects(() => device.sh(`curl -sf -m 5 --unix-socket ${socket} http://podman/_ping`));
      await device.sh(`systemctl start ${AGENT}`);
      await lab.agentReady("1.0.0");
      await until("status to show the disk", showsFullDisk);
      await shop.deploy("clean", CLEAN, { restartPolicy: "no" });
      await shop.untilRecovered();
      await until("status to drop the disk", async () => !await showsFullDisk());
      await device.sh(`systemctl enable ${AGENT} ${UPDATER}`);
    }),
};

const whileWriting: Scenario = {
  name: "volume-full",
  title: "a container is recreated, corrected and deleted while it takes all free space, and its volume keeps its data",
  options: OPTIONS,
  run: (lab) =>
    withShop(lab, async (shop, fleetctl) => {
      await shop.fillDisk();
      await fleetctl("restart", DEVICE_ID, "till", "--recreate");
      await shop.untilServing();
      assertEquals(await lab.device.sh(`ls ${DATA} | xargs`), "bulk sales", "the stop signal removes the lock");
      assertGreater(await shop.reserveBytes(), RESERVE.bytes / 2);

      await shop.deploy("till", `${CLEAN}; ${TILL}`);
      await shop.untilRecovered();

      await shop.fillDisk();
      await fleetctl("delete", "deployment", "till", "--yes");
      await until("the removal", async () => await shop.listed() === undefined);
      assertEquals(await lab.device.sh(`ls ${DATA} | xargs`), "bulk sales");
      await shop.deploy("till", `${CLEAN}; ${TILL}`);
      await shop.untilRecovered();
    }),
};

const roomAtExit: Scenario = {
  name: "volume-full-stop",
  title: "a container that is stopped on a full disk does not start again if the disk has room when it exits",
  options: OPTIONS,
  run: (lab) =>
    withShop(lab, async (shop, fleetctl) => {
      const { device } = lab;
      const first = await shop.listed();
      await shop.deploy("till", SLOW_TO_STOP, { ports: PORTS, stopTimeoutSeconds: 30 });
      await until("the new till", async () => ![undefined, 0, first?.Pid].includes((await shop.listed())?.Pid));
      await shop.untilRecovered();
      const stopped = await shop.listed();
      await shop.fillDisk();
      await fleetctl("delete", "deployment", "till", "--yes");
      await until("the stop signal", async () => await device.sh(`ls ${DATA} | xargs`) === "bulk sales");
      // With the agent suspended, Podman alone decides what follows the exit.
      await device.sh(`systemctl kill --kill-who=main --signal=STOP ${AGENT}; rm ${DATA}/bulk`);
      try {
        const settled = await waitUntil("Podman to clean up or restart the till", async () => {
          const listed = await shop.listed();
          const isRestarted = listed?.State === "running" && listed.Pid !== stopped?.Pid;
          return isRestarted || listed?.State === "exited" ? listed : null;
        });
        assertEquals(settled.State, "exited");
      } finally {
        await device.sh(`systemctl kill --kill-who=main --signal=CONT ${AGENT}`);
      }
      await until("the removal", async () => await shop.listed() === undefined);
    }),
};

const manyStops: Scenario = {
  name: "volume-full-many",
  title: "each of nine containers acts on its stop signal when they are restarted together on a full disk",
  options: OPTIONS,
  run: (lab) =>
    withShop(lab, async (shop, fleetctl) => {
      const { device } = lab;
      const listMarks = async () =>
        (await device.sh(`ls ${DATA}`)).split("\n").filter((name) => name.includes("clerk"));
      await shop.deploy("clerks", CLERK, { stopTimeoutSeconds: 30 }, CLERKS);
      await until("the clerks to run", async () => (await listMarks()).length === CLERKS.length);
      const firstMarks = await listMarks();
      await shop.fillDisk();
      await fleetctl("restart", DEVICE_ID, "clerks");
      assertEquals((await listMarks()).filter((mark) => firstMarks.includes(mark)), []);
      await device.sh(`rm ${DATA}/bulk`);
      await shop.untilRecovered();
    }),
};

const unnoticedExits: Scenario = {
  name: "dead-containers",
  title: "a container runs again after it has died together with its monitor, or on a full disk",
  options: OPTIONS,
  run: (lab) =>
    withShop(lab, async (shop) => {
      const killAndAwaitRestart = async (...processes: ("ConmonPid" | "Pid")[]) => {
        const { State } = JSON.parse(await askPodman(lab.device, "GET /libpod/containers/till.app/json"));
        await lab.device.sh(`kill -KILL ${processes.map((name) => State[name]).join(" ")}`);
        await until("another run", async () => {
          const listed = await shop.listed();
          return listed?.State === "running" && listed.Pid !== State.Pid;
        });
        await shop.untilServing();
      };
      await killAndAwaitRestart("ConmonPid", "Pid");
      await shop.fillDisk();
      await killAndAwaitRestart("Pid");
      await lab.device.sh(`rm ${DATA}/bulk`);
      await shop.untilRecovered();
    }),
};

export const FULL_VOLUMES: readonly Scenario[] = [afterReboot, whileWriting, roomAtExit, manyStops, unnoticedExits];
