/**
 * A scripted fleet as it is in everyday use: sites, package lists, an agent release, a task, a secret and five
 * deployments. The real operator writes all desired state, and the devices' documents are of the usual size.
 *
 * @module
 */
import { BUCKETS, deploymentStatusKey } from "../../contracts/buckets.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { RELEASE_NUMBER } from "../../contracts/core/release_number.ts";
import { DESIRED_ENTRY_SCHEMA_NEWEST } from "../../contracts/deployments/entry_schema.ts";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { APT_FULL_UPGRADE_V1 } from "../../contracts/updater/system_upgrade.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { TILL_INVENTORY } from "../../testing/samples/inventory.ts";
import { reportPackages } from "../../testing/samples/package_lists.ts";
import { SOURCES } from "../fleet/packages.ts";
import { type FleetRun, loginOf, releaseToAll, until, untilDeployed } from "../fleet/processes.ts";
import type { DeviceDetails } from "../fleet/scripted_devices.ts";
import { type ScriptedFleet, startScriptedFleet } from "../fleet/scripted_fleet.ts";
import { deviceIds, FIRST_VERSION } from "../fleet/simulated_device.ts";
import { forEachInTurn } from "../fleet/turns.ts";

/** The smallest fleet that has a device of each kind. */
export const SIZE_MIN = 10;
const FAILING = "monitor";
const DEPLOYMENTS = ["pos", "stock", "signage", "printer", FAILING];
const DEVICES_PER_SITE = 4;
const PACKAGE_LISTS = 40;
/** The operator marks a silent device as offline after this long, in ms, which saves most of the usual wait. */
const STALE_AFTER_MS = 50_000;

const numberOf = (deviceId: string) => Number(deviceId.replace(/\D+/, ""));
const isOff = (deviceId: string) => numberOf(deviceId) % 33 === 5;
const isFailing = (deviceId: string) => numberOf(deviceId) % 200 === 7;

const DETAILS: DeviceDetails = {
  labels: (id) => ({ site: `shop-${Math.floor(numberOf(id) / DEVICES_PER_SITE)}`, region: `r${numberOf(id) % 12}` }),
  info: (id) => ({
    inventory: { ...TILL_INVENTORY, hostName: `till-${numberOf(id)}`, serialNumber: id, macAddresses: [macOf(id)] },
    workloads: { enabled: true, schema: DESIRED_ENTRY_SCHEMA_NEWEST, windows: true },
    updater: { version: FIRST_VERSION, releaseNumber: RELEASE_NUMBER, capabilities: ["https", APT_FULL_UPGRADE_V1] },
  }),
  report: ({ podmanV0, revision, values, version }, startedAt) => ({
    version,
    revision,
    values: valuesDigest(values),
    containers: podmanV0.containers.map(({ image, name }) => {
      const id = sha256Hex(image);
      return {
        name,
        state: "running",
        restarts: 0,
        image,
        digest: `sha256:${id}`,
        imageId: id.slice(0, 12),
        startedAt,
      };
    }),
  }),
};

function macOf(deviceId: string): string {
  return `02${numberOf(deviceId).toString(16).padStart(10, "0").replaceAll(/../g, ":$&")}`;
}

/** A deployment of two containers for all devices. Only `stock` uses the secret. */
export function manifestOf(name: string, tag: string): string {
  const app = {
    name: `${name}-app`,
    image: `registry.example/shop/${name}:${tag}`,
    env: { LOG_LEVEL: "info", DATABASE_URL: `postgres://db/${name}`, TZ: "Europe/Berlin" },
    files: [{ target: "/etc/app.conf", content: "x".repeat(600) }],
    secrets: name === "stock" ? [{ name: "api-token", env: "API_TOKEN" }] : undefined,
  };
  const database = { name: `${name}-db`, image: "registry.example/library/postgres:17", env: { POSTGRES_DB: name } };
  const spec = {
    allowedGroups: ["edge"],
    targetSelector: {},
    soakSeconds: 0,
    podmanV0: { containers: [app, database] },
  };
  return JSON.stringify({ apiVersion: API_VERSION, kind: "FleetDeployment", metadata: { name }, spec });
}

/** Writes the manifests of new devices twice: as a folder with a file for each, and as one file. */
export async function writeDeviceManifests(parent: string, count: number): Promise<{ folder: string; file: string }> {
  const folder = await Deno.makeTempDir({ dir: parent });
  const documents = deviceIds(count).map((id) => {
    const metadata = { name: `new-${id}`, labels: DETAILS.labels(id) };
    return JSON.stringify({ apiVersion: API_VERSION, kind: "Device", metadata, spec: { groups: ["spare"] } });
  });
  await forEachInTurn(documents.entries(), ([index, text]) => Deno.writeTextFile(`${folder}/${index}.yaml`, text));
  await Deno.writeTextFile(`${folder}.yaml`, documents.join("\n---\n"));
  return { folder, file: `${folder}.yaml` };
}

export interface EverydayFleet extends ScriptedFleet {
  /** Connects directly, so that no meter counts it. */
  readonly admin: FleetctlProgram;
}

async function change({ admin }: EverydayFleet, line: string, stdin?: string): Promise<void> {
  const { code, err } = await admin.run([...line.split(" "), "--yes"], { stdin });
  if (code !== 0) throw new Error(`Cannot run fleetctl ${line}: ${err}`);
}

/** Applies a version of a deployment, and resolves when every device runs it, which takes at least `spreadMs`. */
export async function rollOut(fleet: EverydayFleet, name: string, tag: string, spreadMs = 0): Promise<void> {
  const { devices, operator, signal } = fleet;
  await change(fleet, "apply -f -", manifestOf(name, tag));
  await Promise.all([
    devices.deploy(signal, {
      isWanted: ({ podmanV0 }) => podmanV0.containers.some(({ image }) => image.endsWith(`/${name}:${tag}`)),
      spreadMs,
    }),
    untilDeployed(operator, name, devices.size),
  ]);
}

/** Resolves when nothing is under way, and all is well. */
export async function startEverydayFleet(
  stack: AsyncDisposableStack,
  { directory, report, size }: Pick<FleetRun, "directory" | "report" | "size">,
): Promise<EverydayFleet> {
  const bounds = { staleAfterMs: STALE_AFTER_MS };
  const scripted = await startScriptedFleet(stack, { directory, size, details: DETAILS }, { bounds });
  const { broker, devices, operator, signal } = scripted;
  const fleet = { ...scripted, admin: await FleetctlProgram.create(loginOf(broker)) };
  report("package lists, a release and a task");
  await forEachInTurn(
    deviceIds(size),
    (id) => reportPackages(operator.bus, id, `${SOURCES} openssl=3.0.${numberOf(id) % PACKAGE_LISTS}-1`),
  );
  await Promise.all([devices.upgrade(signal), releaseToAll(operator, size)]);
  await change(fleet, "task run patch --group edge");
  await Promise.all([
    devices.upgradeSystems(signal),
    until("the task to end", async () => (await operator.store.get("TaskRun", "patch"))?.status?.completedAt),
  ]);
  await change(fleet, "secret set api-token --group edge", "first-token");
  report("deployments");
  await Promise.all(DEPLOYMENTS.map((name) => rollOut(fleet, name, "1.0")));
  return fleet;
}

/** Lets one deployment fail on 0.5% of the devices, and switches off 3%. Resolves when the failures are counted. */
export async function causeTrouble({ devices, operator: { bus, store } }: EverydayFleet): Promise<void> {
  const ids = deviceIds(devices.size);
  const uid = (await store.get("FleetDeployment", FAILING))?.metadata.uid ?? "";
  const reports = await bus.bucket(BUCKETS.deploymentStatus);
  await forEachInTurn(ids.filter(isFailing), async (id) => {
    const key = deploymentStatusKey(id, uid);
    const report = JSON.parse(new TextDecoder().decode((await reports.get(key))?.value));
    const [app] = report.containers;
    app.state = "failed";
    const failure = { phase: "failed", reason: "StartFailed", error: "it does not start", failedContainer: app.name };
    await reports.put(key, bytesOf({ ...report, ...failure }));
  });
  for (const id of ids.filter(isOff)) devices.switchOff(id);
  await until("the failures", async () => (await store.get("FleetDeployment", FAILING))?.status?.failed);
}

/** Resolves when the operator has noticed the devices that {@link causeTrouble} has switched off. */
export async function untilOffline({ devices, operator: { store } }: EverydayFleet): Promise<void> {
  await forEachInTurn(
    deviceIds(devices.size).filter(isOff),
    (id) => until(`${id} to be offline`, async () => (await store.get("Device", id))?.status?.liveness === "Stale"),
  );
}
