/**
 * The built programs' dashboards, on a server with the logins that `fleetctl nats init` generates.
 *
 * @module
 */
import { keptScript } from "../../../testing/builds/kept_script.ts";
import { ownCache } from "../../../testing/builds/own_cache.ts";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { keySubject } from "../../../contracts/subjects.ts";
import { type RunningDashboard, startDashboard } from "../../../testing/fleetctl/fleetctl_program.ts";
import type { ControlPlane } from "../../../testing/servers/nats/control_plane.ts";
import { BadNight } from "./bad_night.ts";

/** Breaks out of text, attributes and raw-text elements alike, if anything fails to escape it. */
export const MARKUP = `"'></title></textarea><img class=injected src=x>&amp;`;

const BATCH = 1_000;

export async function teamDashboard(plane: ControlPlane, settings: object = {}): Promise<RunningDashboard> {
  const generated = JSON.parse(await Deno.readTextFile(`${plane.dir}/dashboard/dashboard.json`));
  const file = `${plane.dir}/${crypto.randomUUID()}`;
  await Deno.writeTextFile(file, JSON.stringify({ ...generated, port: 0, ...settings }));
  const variables = Object.entries(ownCache("fleet-operator")).map((pair) => pair.join("="));
  const command = [await keptScript("fleet-operator"), "dashboard", "--config", file];
  return await startDashboard(["env", ...variables, ...command], `${file}.log`);
}

export async function personalDashboard(plane: ControlPlane, login = "admins/admin"): Promise<RunningDashboard> {
  const folder = `${plane.dir}/${login}`;
  const command = [await keptScript("fleetctl"), "--config", `${folder}/fleetctl.json`, "dashboard"];
  return await startDashboard(["env", `FLEETCTL_AUTHOR=${MARKUP}`, ...command], `${folder}/dashboard.log`);
}

export async function storeBadNight(plane: ControlPlane, size: number, taint = "") {
  // Waiting for the disk after each of 100,000 writes would take minutes.
  const file = `${plane.dir}/nats-1/nats.conf`;
  await Deno.writeTextFile(file, (await Deno.readTextFile(file)).replace(/^.*sync_interval.*\n/m, ""));
  await plane.server.restart();
  const bus = await plane.connect("operator");
  await bus.ensureBuckets(BUCKET_SPECS, 1_000, 1);
  // Only this bucket fills, and the others would reserve gigabytes.
  await bus.ensureBuckets(BUCKET_SPECS.filter(({ name }) => name === BUCKETS.resources), size, 1);
  const buckets = new Map(
    await Promise.all(BUCKET_SPECS.map(async ({ name }) => [name, await bus.bucket(name)] as const)),
  );
  let count = 0;
  for (const [bucket, key, bytes] of new BadNight(Date.now(), size, taint)) {
    // A stream stores in order, so one acknowledgement covers the devices before it.
    const isBatched = bucket === BUCKETS.resources && ++count % BATCH !== 0 && count < size;
    if (isBatched) bus.core.connection.publish(keySubject(bucket, key), bytes);
    else await buckets.get(bucket)?.put(key, bytes);
  }
  return bus;
}
