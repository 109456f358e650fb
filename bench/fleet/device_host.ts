/**
 * A process full of agents, or of bare connections with three subscriptions each. It prints a line when all are up, and
 * exits when its input ends. It answers the line `behind` with the number of watches that are not current, `requests`
 * with those since the server's restart, and `warnings` with the agents' new warnings. At `collect` it collects its garbage,
 * and `stall` asks for the longest time since then for which all its agents stood still, in ms.
 *
 * usage: device_host.ts agents|bare URL ROOT FIRST COUNT HEARTBEAT_SECONDS
 *
 * @module
 */
import { createInterface } from "node:readline";
import process from "node:process";
import { deliveryPrefix } from "../../contracts/subjects.ts";
import { connectBus } from "../../lib/bus/client/connect.ts";
import { deviceIds, deviceLogin, SimulatedDevice } from "./simulated_device.ts";
import { forEachInTurn, IN_FLIGHT, turns } from "./turns.ts";
import { WatchTally } from "./watch_tally.ts";

/** V8 provides it with `--expose-gc`. */
declare function gc(): void;

/** A stall is noticed by a timer of this interval that fires late. */
const STALL_CHECK_MS = 100;

const [kind, url = "", root = "", first, count, heartbeatS] = Deno.args;
const ids = deviceIds(Number(count), Number(first));
const watches = new WatchTally();
const warnings = new Map<string, number>();
let stall = { checkedAtMs: performance.now(), longestMs: 0 };

setInterval(() => {
  const nowMs = performance.now();
  stall = { checkedAtMs: nowMs, longestMs: Math.max(stall.longestMs, nowMs - stall.checkedAtMs - STALL_CHECK_MS) };
}, STALL_CHECK_MS);

async function connectBare(deviceId: string): Promise<void> {
  const { connection } = (await connectBus(deviceLogin(url, deviceId))).core;
  for (const name of ["a", "b", "c"]) connection.subscribe(`${deliveryPrefix(deviceId)}.${name}`, { callback() {} });
  await connection.flush();
}

createInterface({ input: process.stdin }).on("close", () => Deno.exit()).on("line", (question) => {
  if (question === "behind") return void process.stdout.write(`${watches.behind}\n`);
  if (question === "requests") return void process.stdout.write(`${watches.requestsSinceLoss}\n`);
  if (question === "stall") return void process.stdout.write(`${stall.longestMs}\n`);
  if (question === "collect") {
    gc();
    stall = { checkedAtMs: performance.now(), longestMs: 0 };
    return void process.stdout.write("0\n");
  }
  process.stdout.write(`${JSON.stringify([...warnings])}\n`);
  warnings.clear();
});

if (kind === "bare") {
  await forEachInTurn(ids, connectBare);
} else {
  const inTurn = turns(IN_FLIGHT);
  const onWarning = (message: string) => void warnings.set(message, (warnings.get(message) ?? 0) + 1);
  const shared = { url, root, heartbeatIntervalMs: Number(heartbeatS) * 1_000, inTurn, watches, onWarning };
  await Promise.all(ids.map((deviceId) => new SimulatedDevice({ deviceId, ...shared }).boot()));
}
process.stdout.write("up\n");
