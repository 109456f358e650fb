/**
 * A process full of devices that have both a key and an issuer's token, with the agent's connection code and pauses.
 * It does what a line says, and then answers. `join` lets all join and log in at once, `key` and `token` log all in
 * and out again in turn, and anything else does nothing.
 *
 * usage: join_host.ts JOIN_FILE TOKENS_FILE
 *
 * @module
 */
import process from "node:process";
import { createInterface } from "node:readline";
import { askerId, type Credential, joinFile, readAnswer } from "../../contracts/membership/joining.ts";
import { USER_INFO_SUBJECT } from "../../contracts/subjects.ts";
import { connectBusWithin } from "../../lib/bus/client/connect.ts";
import { DeviceKey, newDeviceSeed } from "../../lib/bus/device_key.ts";
import type { BusAuth } from "../../lib/bus/nats_settings.ts";
import { forEachInTurn } from "./turns.ts";

const [joinPath = "", tokensPath = ""] = Deno.args;
const { fleetId, servers, token: joinToken } = joinFile(JSON.parse(await Deno.readTextFile(joinPath)), "");
const tokens: string[] = JSON.parse(await Deno.readTextFile(tokensPath));
const devices = tokens.map((token) => ({ token, key: new DeviceKey(newDeviceSeed()), id: "", receipt: "" }));
type Device = (typeof devices)[number];

const connect = (deviceId: string, auth: BusAuth) =>
  connectBusWithin({ servers, name: deviceId, deviceId, auth }, { windowMs: Number.MAX_SAFE_INTEGER });
const byKey = ({ key }: Device, credential: Credential): BusAuth => ({ kind: "key", key, fleetId, credential });

async function logInByKey(device: Device): Promise<void> {
  await (await connect(device.id, byKey(device, { purpose: "device", receipt: device.receipt }))).close();
}

async function logInByToken({ id, token }: Device): Promise<void> {
  await (await connect(id, { kind: "token", token: { value: token } })).close();
}

async function join(device: Device): Promise<void> {
  while (device.id === "") {
    const bus = await connect(askerId(device.key.publicKey), byKey(device, { purpose: "join", token: joinToken }));
    const answer = await bus.core.apiCall(USER_INFO_SUBJECT, null, "read the answer").then(readAnswer, () => null);
    await bus.close();
    if (answer?.state === "admitted") [device.id, device.receipt] = [answer.deviceId, answer.receipt];
    else if (answer !== null) throw new Error(`Cannot join: ${JSON.stringify(answer)}`);
  }
  await logInByKey(device);
}

for await (const command of createInterface({ input: process.stdin })) {
  if (command === "join") await Promise.all(devices.map(join));
  if (command === "key") await forEachInTurn(devices, logInByKey);
  if (command === "token") await forEachInTurn(devices, logInByToken);
  process.stdout.write("done\n");
}
Deno.exit();
