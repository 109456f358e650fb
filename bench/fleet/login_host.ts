/**
 * A process full of devices that only log in, with the agent's connection code and pauses. It answers each line with
 * the number of logins so far. `connect` opens the connections in turn and `boot` all at once, `beat` sends a heartbeat
 * on each, `close` closes them, and `count` does nothing else.
 *
 * usage: login_host.ts URL TOKENS_FILE
 *
 * @module
 */
import process from "node:process";
import { createInterface } from "node:readline";
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { connectBusWithin } from "../../lib/bus/client/connect.ts";
import type { Bus } from "../../lib/bus/port.ts";
import { forEachInTurn } from "./turns.ts";

const [url = "", tokensFile = ""] = Deno.args;
const tokens: [deviceId: string, token: string][] = JSON.parse(await Deno.readTextFile(tokensFile));
const buses = new Map<string, Bus>();
let logins = 0;

async function connect([deviceId, value]: [string, string]): Promise<void> {
  const options = { servers: [url], name: deviceId, deviceId, auth: { kind: "token", token: { value } } } as const;
  const bus = await connectBusWithin(options, { windowMs: Number.MAX_SAFE_INTEGER });
  logins++;
  bus.onStatus(({ kind }) => logins += Number(kind === "connected"));
  buses.set(deviceId, bus);
}

async function beat([deviceId, bus]: [string, Bus]): Promise<void> {
  await (await bus.bucket(BUCKETS.deviceHeartbeat)).put(deviceKey(deviceId), new Uint8Array(1));
}

for await (const command of createInterface({ input: process.stdin })) {
  if (command === "connect") await forEachInTurn(tokens, connect);
  if (command === "beat") await forEachInTurn([...buses], beat);
  if (command === "boot") tokens.forEach(connect);
  if (command === "close") await forEachInTurn([...buses.values()], (bus) => bus.close());
  process.stdout.write(`${logins}\n`);
}
Deno.exit();
