/**
 * Takes the real stack through everything that happens to an application, while a client outside the device judges it.
 *
 * @module
 */
import { assert, assertEquals, assertNotEquals, assertStringIncludes } from "@std/assert";
import { SERVER_START_MS } from "../../../agent/workloads/observe/planned_downtimes.ts";
import { reportedDeployments } from "../../../testing/agent/reported_deployments.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { PREVIOUS_RELEASE } from "../../compatibility/kept_releases.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, runEnd, withOperator } from "../lab_operator.ts";
import { askPodman, trustRegistry } from "../lab_podman.ts";
import { runParts } from "../parts.ts";
import { RealStack, STACK_NAME, STACK_TOOLS, untilStackIs } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import type { Service } from "../real_stack/stack_images.ts";
import { assertEnd, type Scenario } from "../scenario.ts";
import { SECOND_ID, startSecondDevice } from "../second_device.ts";
import { skipWatch } from "../skip_watch.ts";
import { AptLab, FAST_APT } from "../system_upgrade_lab.ts";

const PACKAGE = { name: "lab-app", version: "1.0" } as const;
const FIRST_GENERATION = "1";
const TODAY = { version: "1.1.0", form: "script" } as const;
const SETUP = { setupOptions: "--podman --allow-exec" } as const;
const SERVICES: readonly Service[] = ["api", "broker", "db", "web"];

interface Versions {
  readonly api: string;
  readonly db: string;
}

interface Step {
  readonly name: string;
  /** The versions that run afterwards. */
  readonly versions: Versions;
  /** The services that get a new process, in alphabetical order. If there are none, no request may fail. */
  readonly restarts: readonly Service[];
  /** The deployment's condition afterwards. Default `Ready` */
  readonly ends?: "Held";
  run(): Promise<unknown>;
}

function stepsOf(lab: LabFleet, stack: RealStack, fleetctl: Fleetctl, client: StackClient) {
  const first = { api: "1", db: "1" };
  const release = (versions: Versions, hasLongStops = false) => ({
    versions,
    async run() {
      await stack.apply(fleetctl, { ...versions, hasLongStops });
      await untilInstalled(lab, fleetctl);
    },
  });
  const brokenRelease = (db: string, rolledBackTo: Versions) => ({
    versions: rolledBackTo,
    ends: "Held" as const,
    run: () => stack.apply(fleetctl, { api: "broken", db }),
  });
  const brokenApi = brokenRelease("1", { api: "2", db: "1" });
  const breakSettledApi = () => untilExitsCount(lab.device).then(brokenApi.run);
  const undo = async () => {
    await fleetctl("deployment", "undo", STACK_NAME, "--to", FIRST_GENERATION, "--yes");
    await untilInstalled(lab, fleetctl);
  };
  const both = ["api", "db"] as const;
  const paying = (name: string, restarts: readonly Service[], disturb: () => Promise<unknown>): Step => ({
    name: `payment_during_${name}`,
    restarts,
    versions: first,
    run: () => payDuring(lab.device, client, disturb),
  });
  const restart = () => fleetctl("restart", DEVICE_ID, STACK_NAME);
  const start: Step[] = [{ name: "agent_upgrade", restarts: [], versions: first, run: () => upgradeAgent(lab) }];
  const changes: Step[] = [
    { name: "api_release", restarts: ["api"], ...release({ api: "2", db: "1" }) },
    { name: "failed_api_release", restarts: ["api"], ...brokenApi, run: breakSettledApi },
    { name: "database_release", restarts: both, ...release({ api: "2", db: "2" }) },
    { name: "release_of_both", restarts: both, ...release({ api: "3", db: "3" }) },
    { name: "failed_release_of_both", restarts: both, ...brokenRelease("4", { api: "3", db: "3" }) },
    { name: "undo", restarts: both, versions: first, run: undo },
    { name: "database_crash", restarts: both, versions: first, run: () => killDatabase(lab.device, fleetctl) },
    { name: "system_upgrade", restarts: SERVICES, versions: first, run: () => upgradeSystem(lab, fleetctl) },
    { name: "power_cut", restarts: SERVICES, versions: first, run: () => cutPower(lab) },
  ];
  const payments: Step[] = [
    { name: "updater_upgrade", restarts: [], versions: first, run: () => upgradeUpdater(lab) },
    { name: "long_stops", restarts: ["api", "web"], ...release({ api: "2", db: "1" }, true) },
    paying("release", ["api"], release(first, true).run),
    paying("restart", SERVICES, restart),
    { name: "end_of_watch", restarts: [], versions: first, run: () => endWatch(lab) },
    paying("export", SERVICES, () => exportStack(fleetctl)),
    paying("reboot", SERVICES, () => reboot(lab, fleetctl)),
  ];
  return { changes, payments, start };
}

/** The fields of Podman's answer that the scenario reads. */
interface Container {
  readonly Config: { readonly Hostname: string };
  readonly State: { readonly Pid: number; readonly StartedAt: string; readonly Status: string };
}

type Containers = Readonly<Record<Service, Container>>;

async function inspectStack(device: Device): Promise<Containers> {
  const entries = SERVICES.map(async (service) => {
    const answer = await askPodman(device, `GET /libpod/containers/${STACK_NAME}.${service}/json`);
    return [service, JSON.parse(answer)];
  });
  return Object.fromEntries(await Promise.all(entries));
}

async function assertContainers(device: Device, step: Step, before: Containers, after: Containers): Promise<void> {
  const changed = (field: (container: Container) => string) =>
    SERVICES.filter((service) => field(after[service]) !== field(before[service]));
  assertEquals(changed(({ State }) => State.StartedAt), step.restarts, "the restarted services");
  assertEquals(changed(({ Config }) => Config.Hostname), [], "the services with another host name");
  const dbVersion = await device.sh(`cat /proc/${after.db.State.Pid}/root/app/version`);
  assertEquals(dbVersion, step.versions.db, "the database's version");
}

/**
 * Waits until the device runs the newest generation, and fails if it reports a crash on the way. `fleetctl wait` would sit
 * that out with one device, whereas a fleet's rollout would be held.
 */
async function untilInstalled({ fleet }: LabFleet, fleetctl: Fleetctl): Promise<void> {
  const { generation } = JSON.parse(await fleetctl("get", "deployment", STACK_NAME, "-o", "json")).metadata;
  const isInstalled = async () => {
    const [report] = await reportedDeployments(fleet.bus, DEVICE_ID);
    if (report === undefined || report.generation !== generation) return false;
    assertNotEquals(report.phase, "failed", JSON.stringify(report));
    return report.phase === "ready";
  };
  await waitUntil(`generation ${generation} to be ready`, isInstalled, 300_000, 1_000);
}

/** Waits until the API's exits count as crashes. Otherwise its outage would depend on the speed of the earlier steps. */
async function untilExitsCount(device: Device): Promise<void> {
  const { broker, db } = await inspectStack(device);
  const startedMs = Math.max(...[broker, db].map(({ State }) => Date.parse(State.StartedAt)));
  await waitUntil("the API's servers to settle", () => Date.now() >= startedMs + SERVER_START_MS, 2 * SERVER_START_MS);
}

async function upgradeAgent(lab: LabFleet): Promise<void> {
  await assertEnd(lab, await lab.release({ version: TODAY.version }), { version: TODAY.version, phase: "complete" });
}

/** Kills PostgreSQL, and waits until the deployment shows the crash. The API exits too, at its next query. */
async function killDatabase(device: Device, fleetctl: Fleetctl): Promise<void> {
  const { db } = await inspectStack(device);
  assert(db.State.Pid > 0, "the database does not run");
  await device.sh(`kill -KILL ${db.State.Pid}`);
  await untilStackIs(fleetctl, "Degraded");
}

async function upgradeSystem(lab: LabFleet, fleetctl: Fleetctl): Promise<void> {
  await using apt = await AptLab.start(lab, PACKAGE);
  await apt.repository.add({ ...PACKAGE, version: "2.0" });
  await fleetctl("task", "run", "upgrade", "--group", GROUP, "--yes");
  await apt.reboots();
  assertStringIncludes(await runEnd(lab, fleetctl, "upgrade"), "Complete AllSucceeded");
  assertEquals(await apt.version(PACKAGE.name), "2.0");
}

async function cutPower(lab: LabFleet): Promise<void> {
  await lab.device.cut();
  await lab.device.boot();
  await lab.agentReady(TODAY.version);
}

async function reboot(lab: LabFleet, fleetctl: Fleetctl): Promise<void> {
  await fleetctl("device", "reboot", DEVICE_ID, "--yes");
  await waitUntil("the device to go down", () => !lab.device.isOn, 180_000);
  await lab.device.boot();
  await lab.agentReady(TODAY.version);
}

async function upgradeUpdater(lab: LabFleet): Promise<void> {
  await lab.makeRelease(TODAY);
  const { code, stderr } = await lab.installAgain("", TODAY);
  assertEquals(code, 0, stderr);
  await lab.agentReady(TODAY.version);
}

async function endWatch(lab: LabFleet): Promise<void> {
  await skipWatch(lab.device);
  await lab.agentReady(TODAY.version);
}

function exportStack(fleetctl: Fleetctl, file = "backup.tgz"): Promise<string> {
  return fleetctl("volume", "export", DEVICE_ID, STACK_NAME, "-o", file);
}

/** Begins a payment, and then a disturbance that stops the API. The payment must end well, and only after a stop has begun. */
async function payDuring(device: Device, client: StackClient, disturb: () => Promise<unknown>): Promise<void> {
  const { api } = await inspectStack(device);
  const isPaying = async () => (await device.exec(["test", "-e", `/proc/${api.State.Pid}/root/tmp/paying`])).code === 0;
  const isStopping = async () =>
    Object.values(await inspectStack(device)).some(({ State }) => State.Status === "stopping");
  const disturbPayment = async () => {
    await waitUntil("the payment to begin", isPaying);
    const overlap = async () => {
      await waitUntil("a stop to begin", isStopping, 60_000, 1_000);
      assert(await isPaying(), "the payment has ended before the stop began");
    };
    await Promise.all([disturb(), overlap()]);
  };
  await Promise.all([client.pay(), disturbPayment()]);
}

/** Moves the stack to a second device during a payment. That device must serve every row that the first has acknowledged. */
async function move(lab: LabFleet, stack: RealStack, fleetctl: Fleetctl, client: StackClient): Promise<void> {
  await using second = await startSecondDevice(lab, SETUP, TODAY.version);
  await trustRegistry(second, stack.registry);
  await waitUntil("the successor to be known", () => fleetctl("get", "device", SECOND_ID).catch(() => null));
  await fleetctl("device", "hold", SECOND_ID, "--reason", "move");
  await payDuring(lab.device, client, async () => {
    await fleetctl("device", "replace", DEVICE_ID, SECOND_ID, "--yes");
    await exportStack(fleetctl, "move.tgz");
  });
  await fleetctl("volume", "import", SECOND_ID, "-f", "move.tgz", "--yes");
  await fleetctl("device", "unhold", SECOND_ID);
  await using successorClient = new StackClient(second);
  successorClient.record.acknowledged.push(...client.record.acknowledged);
  await successorClient.served("1");
}

async function assertNoFindings(fleetctl: Fleetctl): Promise<void> {
  // Right after a boot, the condition Ready may still have been the one from before.
  await untilStackIs(fleetctl, "Ready");
  const { findings }: { findings: { code: string }[] } = JSON.parse(await fleetctl("status", "-o", "json"));
  // The lab's NATS server has no TLS.
  assertEquals(findings.filter(({ code }) => code !== "LoginInClear"), []);
}

export const REAL_STACK: Scenario = {
  name: "real-stack",
  title: "nginx, an API, PostgreSQL and Mosquitto serve a client through releases, upgrades, failures and a move",
  // The container loop keeps its default timings, because the outages depend on them.
  options: { commit: PREVIOUS_RELEASE, ...SETUP, updaterBounds: FAST_APT },
  tools: ["git", ...STACK_TOOLS, ...REPOSITORY_TOOLS],
  async run(lab, note) {
    const { device } = lab;
    await using stack = await RealStack.start(lab);
    await withOperator(lab, async (fleetctl) => {
      await stack.release(fleetctl);
      await using client = new StackClient(device);
      await client.served("1");

      let containers = await inspectStack(device);
      const play = async (step: Step) => {
        const { ends = "Ready", name, restarts, run, versions } = step;
        await run();
        await untilStackIs(fleetctl, ends);
        const outagesMs = await client.served(versions.api);
        const totalMs = outagesMs.reduce((sum, ms) => sum + ms, 0);
        note(`${name}_outage_s`, Math.ceil(totalMs / 1_000));
        const before = containers;
        containers = await inspectStack(device);
        await assertContainers(device, step, before, containers);
        if (restarts.length === 0) assertEquals(outagesMs, [], "the outages");
        if (ends === "Ready") await assertNoFindings(fleetctl);
      };
      const playAll = async (steps: readonly Step[]) => {
        for (const step of steps) {
          await play(step).catch((cause) => {
            throw new Error(`The step ${step.name} failed`, { cause });
          });
        }
      };
      const { changes, payments, start } = stepsOf(lab, stack, fleetctl, client);
      await playAll(start);
      const parts = {
        changes: () => playAll(changes),
        async payments() {
          await playAll(payments);
          await move(lab, stack, fleetctl, client);
        },
      };
      await runParts(lab, parts, note, () => fleetctl("describe", "deployment", STACK_NAME));
      note("acknowledged_rows", client.record.acknowledged.length);
    });
  },
};
