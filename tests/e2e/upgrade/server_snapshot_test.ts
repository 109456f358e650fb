/** The shipped server goes back to a copy of its disk, under real agents and updaters on simulated machines. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { cp } from "node:fs/promises";
import { BUCKETS, desiredStateFilter } from "../../../contracts/buckets.ts";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { SimulatedMachines } from "../../../demo/simulation/simulated_machines.ts";
import { USERS } from "../../../fleetctl/nats/accounts.ts";
import { FAST_AGENT, Fleet } from "../../../testing/fleet/fleet.ts";
import type { FleetDevice } from "../../../testing/fleet/fleet_device.ts";
import { asAdmin, fleetctl, succeeds } from "../../../testing/fleetctl/run_command.ts";
import { FleetOperator } from "../../../testing/operator/fleet_operator.ts";
import { startControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** The first stays online, the second restarts before and after it notices, and the third is off until after it. */
const EARLY_IDS = ["online", "restarted", "offline"];
/** The last is enrolled before the snapshot, but first connects after it. It restarts as the second does. */
const IDS = [...EARLY_IDS, "late"];
const RESTARTED_IDS = ["restarted", "late"];
const WAIT_MS = 120_000;

function resource(kind: string, name: string, spec: object) {
  return { apiVersion: API_VERSION, kind, metadata: { name }, spec };
}

const EVERYWHERE = { allowedGroups: ["edge"], targetSelector: {}, soakSeconds: 0 };
const imageOf = (version: number) => `registry.example/till:${version}`;
const deployment = (version: number, name = "till") =>
  resource("FleetDeployment", name, {
    ...EVERYWHERE,
    podmanV0: { containers: [{ name: "app", image: imageOf(version) }] },
  });

Deno.test("no device goes back when the server returns to a snapshot, before the resume or after it", async () => {
  await using folder = await tempFolder();
  await using plane = await startControlPlane({ deviceIds: IDS, fleetSize: 10 });
  await using machines = await SimulatedMachines.start(folder.dir, IDS);
  const bus = await plane.connect("admin");
  const login = (user: string, owner: string) => ({
    servers: [plane.url],
    caFile: plane.caFile,
    user,
    passwordFile: `${plane.dir}/${owner}/password`,
  });
  const { passwordFile, ...operatorLogin } = login(USERS.operator, "operator");
  await using operator = await FleetOperator.create({
    ...operatorLogin,
    password: (await Deno.readTextFile(passwordFile)).trim(),
    directory: folder.dir,
    fleetSize: 10,
  });
  operator.start();
  await using fleet = await Fleet.start({
    deviceIds: IDS,
    broker: { server: plane.server, bus },
    unstartedIds: ["late"],
    makesBuckets: false,
    agentBounds: { ...FAST_AGENT, containerProvenMs: 100 },
    changes: Object.fromEntries(IDS.map((id) => [id, {
      ...machines.setupOf(id),
      login: { nats: login(id, `devices/${id}`) },
    }])),
  });
  machines.attach(fleet.devices);

  const run = (line: string) => succeeds(`${asAdmin(plane)} ${line}`);
  const untilSaid = async (line: string, pattern: RegExp) => {
    let said = "";
    await waitUntil(
      `${line} to say ${pattern}`,
      async () => {
        const { err, out } = await fleetctl(`${asAdmin(plane)} ${line}`);
        return pattern.test(said = out + err);
      },
      WAIT_MS,
      500,
    ).catch((cause) => Promise.reject(new Error(said, { cause })));
    return said;
  };
  const apply = async (...documents: object[]) => {
    await Deno.writeTextFile(`${folder.dir}/apply.yaml`, documents.map((one) => JSON.stringify(one)).join("\n---\n"));
    await run(`apply -f ${folder.dir}/apply.yaml --yes`);
  };
  const release = (version: string, built: { url: string; sha256: string; sizeBytes: number }) => {
    const { sha256, sizeBytes: maxBytes, url } = built;
    const artifacts = [{ arch: Deno.build.arch, form: "script", url, sha256, maxBytes }];
    return resource("AgentRelease", "agent", { ...EVERYWHERE, version, artifacts });
  };
  const untilReady = (name: string) => run(`wait ${name} --for condition=Ready --timeout 2m`);
  /** Copies the server's disk while the server is off. */
  const copyDisk = async (from: string, to: string) => {
    await operator.kill9();
    await plane.server.kill9();
    await Deno.remove(to, { recursive: true }).catch(() => {});
    await cp(from, to, { recursive: true });
    await plane.server.restart();
    operator.start();
    await waitUntil("the administrator's connection", () => bus.connected, WAIT_MS);
  };
  const containersOf = (deviceId: string) => {
    const podman = machines.podmanOf(deviceId);
    return podman.all.map(({ id }) => ({ id, image: podman.specOf(id).image }));
  };
  const historyOf = async (device: FleetDevice) => {
    const { systemUpgrade, transaction } = await device.waitForState("to answer", () => true);
    return { containers: containersOf(device.id), upgrade: transaction?.attemptId, task: systemUpgrade?.runId };
  };

  await untilSaid("get devices -o name", /(device\/\w+\n){3}/);
  const [first, second] = [await fleet.publish({ version: "1.1.0" }), await fleet.publish({ version: "1.2.0" })];
  const enrolled = (id: string) => resource("Device", id, { groups: ["edge"] });
  await apply(...EARLY_IDS.map(enrolled), deployment(1), deployment(1, "sign"), release("1.1.0", first));
  await untilReady("release/agent");
  await untilReady("deployment/till");
  await untilReady("deployment/sign");
  // The snapshot has a task whose devices have yet to do their part.
  for (const device of fleet.devices) await device.killUpdater();
  await run("task run patch --group edge --yes");
  const tasks = await bus.bucket(BUCKETS.systemUpgradeIntent);
  await waitUntil("the task's intent", () => tasks.last?.(), WAIT_MS);
  await apply(enrolled("late"));
  const desired = await bus.bucket(BUCKETS.desiredState);
  await waitUntil("the late device's desired state", () => desired.last?.(desiredStateFilter("late")), WAIT_MS);
  await copyDisk(`${plane.dir}/data`, `${folder.dir}/snapshot`);

  for (const device of fleet.devices) device.startUpdater();
  await untilSaid("get task patch", /Complete/);
  await waitUntil("the late device's container", () => containersOf("late").length > 0, WAIT_MS);
  await run("delete deployment sign --yes");
  for (const id of IDS) await waitUntil(`${id} to remove sign`, () => containersOf(id).length === 1, WAIT_MS);
  const current = [deployment(2), release("1.2.0", second)];
  await apply(...current);
  await untilReady("release/agent");
  await untilReady("deployment/till");
  const before = await Promise.all(fleet.devices.map(historyOf));
  assertEquals(before.map(({ containers }) => containers.map(({ image }) => image)), IDS.map(() => [imageOf(2)]));
  for (const id of [...RESTARTED_IDS, "offline"]) await fleet.device(id).stop();
  await copyDisk(`${folder.dir}/snapshot`, `${plane.dir}/data`);
  for (const id of RESTARTED_IDS) fleet.device(id).startUpdater();

  const infos = await bus.bucket(BUCKETS.deviceInfo);
  const infoOf = async (id: string) => JSON.parse(new TextDecoder().decode((await infos.get(id))?.value));
  await waitUntil("the late device's info", () => infos.get("late"), WAIT_MS);
  assert((await infoOf("late")).serverWentBack, "the late device follows the snapshot");
  const status = await untilSaid("status", /gone back in time, according to 3 devices: late, online, restarted/);
  assertStringIncludes(status, "Revocations of join tokens");
  assertStringIncludes(await run("describe device online"), "The server has gone back in time");
  await Promise.all(RESTARTED_IDS.map(async (id) => {
    const { startedAt } = await infoOf(id);
    await fleet.device(id).stop();
    fleet.device(id).startUpdater();
    const restarted = await waitUntil(`${id} to be ready again`, async () => {
      const info = await infoOf(id);
      return info.startedAt !== startedAt && info.step === "ready" && info;
    }, WAIT_MS);
    assert(restarted.serverWentBack);
  }));
  const reverted =
    /revert deployment\/till to the snapshot's older version .* on 3 devices \(late, online, restarted\)/;
  assertStringIncludes(await untilSaid("nats resume --dry-run", reverted), "from 1.2.0 to 1.1.0");
  const revived = /start the containers of deployment\/sign on \d devices \([^)]*online, restarted\)/;
  await untilSaid("nats resume --dry-run", revived);
  await untilSaid("wait deployment/sign --for condition=Ready --timeout 0", /timed out .* gone back to a snapshot/);
  await untilSaid("deployment status sign", /ServerWentBack: /);
  await run("delete deployment sign --yes");

  await apply(...current);
  await run("nats resume --yes");
  fleet.device("offline").startUpdater();
  for (const id of IDS) {
    await waitUntil(`${id} to follow the server`, async () => {
      const { agentVersion, serverWentBack, step } = await infoOf(id);
      return agentVersion === "1.2.0" && step === "ready" && serverWentBack === undefined;
    }, WAIT_MS);
  }
  await untilReady("release/agent");
  await untilReady("deployment/till");
  assertEquals(await Promise.all(fleet.devices.map(historyOf)), before);

  await apply(deployment(3));
  await untilReady("deployment/till");
  for (const id of IDS) assertEquals(containersOf(id).map(({ image }) => image), [imageOf(3)]);
  assert(!(await fleetctl(`${asAdmin(plane)} status`)).out.includes("gone back"));
});
