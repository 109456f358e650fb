/**
 * A process full of devices that only log in, with the agent's connection code and pauses. It answers each line with
 * the number of logins so far: `connect` opens the connections, `beat` sends a heartbeat on each, `count` does nothing.
 *
 * usage: login_host.ts URL TOKENS_FILE
 *
 * @module
 */
import process from "node:process";
import { createInterface } from "node:readline";
import { BUCKETS, deviceKey } from "../../contracts/buckets.ts";
import { NATS_RETRY_WINDOW_MS } from "../../contracts/limits.ts";
import { connectBusWithin } from "../../lib/bus/connect.ts";
import { forEachInTurn } from "./turns.ts";

const [url = "", tokensFile = ""] = Deno.args;
const tokens: [deviceId: string, token: string][] = JSON.parse(await Deno.readTextFile(tokensFile));
const beats: (() => Promise<number>)[] = [];
let logins = 0;

async function connect([deviceId, value]: [string, string]): Promise<void> {
  const options = { servers: [url], name: deviceId, deviceId, auth: { kind: "token", token: { value } } } as const;
  const bus = await connectBusWithin(options, { windowMs: NATS_RETRY_WINDOW_MS });
  logins++;
  bus.onStatus(({ kind }) => logins += Number(kind === "connected"));
  beats.push(async () => (await bus.bucket(BUCKETS.deviceHeartbeat)).put(deviceKey(deviceId), new Uint8Array(1)));
}

for await (const command of createInterface({ input: process.stdin })) {
  if (command === "connect") await forEachInTurn(tokens, connect);
  if (command === "beat") await forEachInTurn(beats, (beat) => beat());
  process.stdout.write(`${logins}\n`);
}
Deno.exit();
