/**
 * Takes the real stack through everything that happens to an application, while a client outside the device judges it.
 *
 * @module
 */
import { assert, assertEquals, assertNotEquals, assertStringIncludes } from "@std/assert";
import { reportedDeployments } from "../../../testing/agent/reported_deployments.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { RELEASE_0_2_0 } from "../../compatibility/kept_releases.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, runEnd, withOperator } from "../lab_operator.ts";
import { askPodman } from "../lab_podman.ts";
import { RealStack, STACK_NAME, STACK_TOOLS, untilStackIs } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import type { Service } from "../real_stack/stack_images.ts";
import { assertEnd, type Scenario } from "../scenario.ts";
import { AptLab, FAST_APT } from "../system_upgrade_lab.ts";

const PACKAGE = { name: "lab-app", version: "1.0" } as const;
/** The generation of the stack's first complete version. The one before it has only the servers. */
const FIRST_GENERATION = "2";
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

function stepsOf(lab: LabFleet, stack: RealStack, fleetctl: Fleetctl): Step[] {
  const first = { api: "1", db: "1" };
  const release = (versions: Versions) => ({
    versions,
    async run() {
      await stack.apply(fleetctl, versions);
      await untilInstalled(lab, fleetctl);
    },
  });
  const brokenRelease = (db: string, rolledBackTo: Versions) => ({
    versions: rolledBackTo,
    ends: "Held" as const,
    run: () => stack.apply(fleetctl, { api: "broken", db }),
  });
  const undo = async () => {
    await fleetctl("deployment", "undo", STACK_NAME, "--to", FIRST_GENERATION, "--yes");
    await untilInstalled(lab, fleetctl);
  };
  const both = ["api", "db"] as const;
  return [
    { name: "agent_upgrade", restarts: [], versions: first, run: () => upgradeAgent(lab) },
    { name: "api_release", restarts: ["api"], ...release({ api: "2", db: "1" }) },
    // This step must precede the database's releases. Each of those excuses the API's exits for a minute.
    { name: "failed_api_release", restarts: ["api"], ...brokenRelease("1", { api: "2", db: "1" }) },
    { name: "database_release", restarts: both, ...release({ api: "2", db: "2" }) },
    { name: "release_of_both", restarts: both, ...release({ api: "3", db: "3" }) },
    { name: "failed_release_of_both", restarts: both, ...brokenRelease("4", { api: "3", db: "3" }) },
    { name: "undo", restarts: both, versions: first, run: undo },
    { name: "database_crash", restarts: both, versions: first, run: () => killDatabase(lab.device, fleetctl) },
    { name: "system_upgrade", restarts: SERVICES, versions: first, run: () => upgradeSystem(lab, fleetctl) },
    { name: "power_cut", restarts: SERVICES, versions: first, run: () => cutPower(lab) },
  ];
}

/** The fields of Podman's answer that the scenario reads. */
interface Container {
  readonly Config: { readonly Hostname: string };
  readonly State: { readonly Pid: number; readonly StartedAt: string };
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

async function upgradeAgent(lab: LabFleet): Promise<void> {
  await assertEnd(lab, await lab.release({ version: "1.1.0" }), { version: "1.1.0", phase: "complete" });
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
  await lab.agentReady("1.1.0");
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
  title: "nginx, an API, PostgreSQL and Mosquitto serve a client after releases, upgrades, a crash and a power cut",
  // The container loop keeps its default timings, because the outages depend on them.
  options: { commit: RELEASE_0_2_0, setupOptions: "--podman", updaterBounds: FAST_APT },
  tools: ["git", ...STACK_TOOLS, ...REPOSITORY_TOOLS],
  async run(lab, note) {
    const { device } = lab;
    await using stack = await RealStack.start(lab);
    await withOperator(lab, async (fleetctl) => {
      await stack.install(fleetctl);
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
      for (const step of stepsOf(lab, stack, fleetctl)) {
        await play(step).catch((cause) => {
          throw new Error(`The step ${step.name} failed`, { cause });
        });
      }
      note("acknowledged_rows", client.record.acknowledged.length);
    });
  },
};
