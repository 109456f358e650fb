/**
 * A process with a few agents whose clock may run faster, and whose traffic is sorted by its cause. It prints a line when
 * all are up, and exits when its input ends. It answers the line `parts` with the bytes of each part so far, `warnings`
 * with the agents' new warnings, and `real-time` once the clock runs at its true speed.
 *
 * usage: traffic_host.ts URL CA_FILE ROOT COUNT SPEED IMAGE
 *
 * @module
 */
import { createInterface } from "node:readline";
import process from "node:process";
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import { SILENT_SERVER } from "../../lib/bus/connection/reconnector.ts";
import { BusTransport } from "../../lib/bus/transport/transport.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { FakeEngine } from "../../testing/fakes/fake_engine.ts";
import { deviceIds, SimulatedDevice } from "./simulated_device.ts";
import { WatchTally } from "./watch_tally.ts";

/** The headers of IPv4, TCP and a TLS 1.3 record. */
const PACKET_OVERHEAD_BYTES = 52 + 22;

/** The first that matches what a device sends names the part. The server's answer belongs to the same. */
const PARTS: readonly (readonly [string, RegExp])[] = [
  ["heartbeats", /\$KV\.device-heartbeat/],
  ["clock checks", /USER\.INFO/],
  ["rereads of watches", /KV_(desired-state|\w+-upgrade-intent)/],
  ["other rereads", /PUB /],
  ["pings", /P[IO]NG/],
];

const REAL_CLOCK = { ...systemClock };

/** The bus uses the system clock directly, so that one is changed. */
function setSpeed(speed: number): void {
  const [realMs, monotonicMs, nowMs] = [REAL_CLOCK.monotonicMs(), systemClock.monotonicMs(), systemClock.nowMs()];
  const passedMs = () => (REAL_CLOCK.monotonicMs() - realMs) * speed;
  const clock: Clock = {
    nowMs: () => Math.round(nowMs + passedMs()),
    monotonicMs: () => monotonicMs + passedMs(),
    sleep: (ms, signal) => REAL_CLOCK.sleep(Math.ceil(ms / speed), signal),
  };
  Object.assign(systemClock, clock);
}

function countTraffic(): Record<string, number> {
  const bytes = Object.fromEntries(PARTS.map(([part]) => [part, 0]));
  const lastParts = new WeakMap<BusTransport, string>();
  const count = (part: string | undefined, packet: Uint8Array) => {
    if (part !== undefined) bytes[part] = (bytes[part] ?? 0) + packet.length + PACKET_OVERHEAD_BYTES;
  };
  const { send, [Symbol.asyncIterator]: receive } = BusTransport.prototype;
  BusTransport.prototype.send = function (packet) {
    const text = new TextDecoder().decode(packet);
    lastParts.set(this, PARTS.find(([, pattern]) => pattern.test(text))?.[0] ?? "other rereads");
    count(lastParts.get(this), packet);
    send.call(this, packet);
  };
  BusTransport.prototype[Symbol.asyncIterator] = async function* (this: BusTransport) {
    for await (const packet of receive.call(this)) {
      count(new TextDecoder().decode(packet) === "PING\r\n" ? "pings" : lastParts.get(this), packet);
      yield packet;
    }
  };
  return bytes;
}

const [url = "", caFile = "", root = "", devices, speed, image = ""] = Deno.args;
const parts = countTraffic();
const warnings: string[] = [];
setSpeed(Number(speed));
// On a fast clock, any pause of the machine makes the link look dead.
if (Number(speed) > 1) {
  const { end } = BusTransport.prototype;
  BusTransport.prototype.end = function (reason) {
    if (reason !== SILENT_SERVER) end.call(this, reason);
  };
}

createInterface({ input: process.stdin }).on("close", () => Deno.exit()).on("line", (question) => {
  if (question === "real-time") setSpeed(1);
  process.stdout.write(`${JSON.stringify(question === "warnings" ? warnings.splice(0) : parts)}\n`);
});

for (const deviceId of deviceIds(Number(devices))) {
  const engine = new FakeEngine();
  engine.registry.set(image, "image");
  await new SimulatedDevice({
    deviceId,
    url,
    caFile,
    root,
    heartbeatIntervalMs: HEARTBEAT_INTERVAL_MS,
    inTurn: (start) => start(),
    watches: new WatchTally(),
    engine,
    onWarning: (message) => warnings.push(message),
  }).boot();
}
process.stdout.write("up\n");
