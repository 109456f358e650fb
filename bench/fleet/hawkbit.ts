/**
 * One rollout on Eclipse hawkBit's update server, with its defaults: an in-memory H2 database and no TLS. The devices use its
 * Direct Device Integration API.
 *
 * @module
 */
import type { Readings } from "./report.ts";
import { type FleetRun, until } from "./processes.ts";
import { measureChange, SERVER_SIDE_CPU } from "./scripted_fleet.ts";
import { deviceIds } from "./simulated_device.ts";
import { forEachInTurn } from "./turns.ts";
import { startChild } from "../../testing/child_process.ts";

/** A first rollout to at most this many devices warms up the JVM. */
const WARM_UP_DEVICES = 500;
/** For 2,000 devices. */
const CPU_AIM = 0.02;

type Api = <T>(method: string, path: string, body?: unknown) => Promise<T>;

interface Hawkbit {
  readonly management: Api;
  readonly devices: Api;
}

interface Created {
  readonly id: number;
}

interface Rollout {
  readonly status: string;
  readonly totalTargetsPerStatus?: { readonly finished: number };
}

function api(base: string, authorization: string): Api {
  const headers = { authorization, "content-type": "application/json", "accept": "application/json" };
  return async (method, path, body) => {
    const response = await fetch(new URL(path, base), { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`Cannot ${method} ${path} on hawkBit: ${response.status} ${text.slice(0, 200)}`);
    return JSON.parse(text || "null");
  };
}

/** @param ours The readings of a release to as many scripted devices */
export async function measureHawkbit({ directory, size }: FleetRun, jar: string, ours?: Readings): Promise<Readings> {
  const home = await Deno.makeTempDir({ dir: directory });
  const logFile = await Deno.makeTempFile({ dir: home });
  const javaHome = Deno.env.get("JAVA_HOME");
  await using server = startChild({
    command: [
      ...["env", "-C", home, javaHome === undefined ? "java" : `${javaHome}/bin/java`],
      ...["-Xmx2g", `-Djava.io.tmpdir=${home}`, "-jar", await Deno.realPath(jar)],
      ...["--server.address=127.0.0.1", "--server.port=0"],
    ],
    logFile,
  });
  const port = await until("hawkBit to start", async () => {
    await server.requireRunning();
    return /started on port (\d+)[^]*Started /.exec(await server.log())?.[1];
  });
  const token = crypto.randomUUID();
  const hawkbit = {
    management: api(`http://127.0.0.1:${port}/rest/v1/`, `Basic ${btoa("admin:admin")}`),
    devices: api(`http://127.0.0.1:${port}/DEFAULT/controller/v1/`, `GatewayToken ${token}`),
  };
  await hawkbit.management("PUT", "system/configs/authentication.gatewaytoken.key", { value: token });
  await hawkbit.management("PUT", "system/configs/authentication.gatewaytoken.enabled", { value: true });
  const warmUp = await prepareRollout(hawkbit, "warm", Math.min(size, WARM_UP_DEVICES));
  await warmUp();
  const theirs = await measureChange({ hawkBit: server.pid }, await prepareRollout(hawkbit, "timed", size));
  const ratio = (ours?.[SERVER_SIDE_CPU] ?? NaN) / (theirs[SERVER_SIDE_CPU] ?? NaN);
  return { ...theirs, [`our server-side CPU against hawkBit's (aim ${CPU_AIM})`]: ratio };
}

/** Registers devices and software. The returned function rolls it out and waits until every device is counted. */
async function prepareRollout(
  { devices, management }: Hawkbit,
  name: string,
  size: number,
): Promise<() => Promise<void>> {
  const ids = deviceIds(size).map((deviceId) => `${name}-${deviceId}`);
  await forEachInTurn(ids, (deviceId) => devices("GET", deviceId));
  const create = async (path: string, members: object) =>
    (await management<[Created]>("POST", path, [{ name, version: "1.1.0", ...members }]))[0].id;
  const modules = [{ id: await create("softwaremodules", { type: "application" }) }];
  const distributionSetId = await create("distributionsets", { type: "app", modules });
  return async () => {
    const rollout = { name, distributionSetId, targetFilterQuery: `controllerId==${name}-*`, amountGroups: 1 };
    const path = `rollouts/${(await management<Created>("POST", "rollouts", rollout)).id}`;
    const read = () => management<Rollout>("GET", path);
    await until("the rollout to be ready", async () => (await read()).status === "ready");
    await management("POST", `${path}/start`);
    // Devices that polled earlier would cost hawkBit CPU for nothing.
    await until("the rollout to run", async () => (await read()).status === "running");
    await forEachInTurn(ids, (deviceId) => upgrade(devices, deviceId));
    await until("the rollout to be counted", async () => (await read()).totalTargetsPerStatus?.finished === size);
  };
}

async function upgrade(devices: Api, deviceId: string): Promise<void> {
  const poll = () => devices<{ _links?: { deploymentBase?: { href: string } } }>("GET", deviceId);
  const link = await until(`an action for ${deviceId}`, async () => (await poll())._links?.deploymentBase?.href);
  const { pathname } = new URL(link);
  await devices("GET", pathname);
  for (const execution of ["proceeding", "proceeding", "closed"]) {
    const result = { finished: execution === "closed" ? "success" : "none" };
    await devices("POST", `${pathname}/feedback`, { status: { execution, result } });
  }
}
