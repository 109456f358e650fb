/**
 * Measures a fleet that joins all at once, and then its logins by key beside those by token. The server, the callout
 * and the operator are the real ones, with the generated configuration.
 *
 * @module
 */
import { openStore } from "../../fleet/access/open_store.ts";
import { loadConfig } from "../../operator/config.ts";
import { asAdmin, succeeds } from "../../testing/fleetctl/run_command.ts";
import { startOperator } from "../../testing/operator/start_operator.ts";
import { startSecuredPlane } from "../../testing/servers/identity/secured_plane.ts";
import { cpuS, nowS } from "./meters.ts";
import { type FleetRun, startHost, until } from "./processes.ts";
import type { Readings } from "./report.ts";
import { deviceIds } from "./simulated_device.ts";

const JOIN_HOST = new URL("./join_host.ts", import.meta.url);

/** Each kind comes first once, after a round that only warms up. */
const ROUNDS = ["token", "key", "key", "token"] as const;

export async function measureJoins({ directory, size }: FleetRun): Promise<Readings> {
  await using plane = await startSecuredPlane({ parent: directory, fleetSize: size });
  const config = await loadConfig(`${plane.dir}/operator/operator.json`);
  await using operator = startOperator({ config, connect: () => plane.connect("operator") });
  await operator.says("caches are synced");
  const callout = await plane.startCalloutProcess();
  const [joinPath, tokensPath] = [`${plane.dir}/join.json`, `${plane.dir}/tokens.json`];
  await succeeds(`${asAdmin(plane)} token create --group edge --uses ${size} --out ${joinPath}`);
  await Deno.writeTextFile(tokensPath, JSON.stringify(deviceIds(size).map((id) => plane.issuer.token(id))));
  await using host = startHost(JOIN_HOST, plane.caFile, [joinPath, tokensPath]);
  const store = await openStore({ bus: await plane.connect("admin") });

  async function measure(command: string) {
    const [startedS, beforeS] = [nowS(), cpuS(callout.pid)];
    await host.writeLine(command);
    await host.readLine();
    return { tookS: nowS() - startedS, calloutS: cpuS(callout.pid) - beforeS };
  }

  await measure("make keys");
  const startedS = nowS();
  const joining = await measure("join");
  await until("all Devices", async () => (await store.list("Device")).length === size);
  const createdS = nowS() - startedS;
  await measure("token");
  const totals = { key: { tookS: 0, calloutS: 0 }, token: { tookS: 0, calloutS: 0 } };
  for (const kind of ROUNDS) {
    const { calloutS, tookS } = await measure(kind);
    totals[kind].tookS += tookS;
    totals[kind].calloutS += calloutS;
  }
  const { key, token } = totals;
  const logins = size * ROUNDS.length / 2;
  return {
    "until all have joined and logged in, s": joining.tookS,
    "until all have their Device, s": createdS,
    "callout CPU per key login, ms": 1_000 * key.calloutS / logins,
    "callout CPU per token login, ms": 1_000 * token.calloutS / logins,
    "key logins to token logins, callout CPU": key.calloutS / token.calloutS,
    "key logins to token logins, time": key.tookS / token.tookS,
  };
}
