/**
 * Asks a device for its logs. Whatever rules out an answer is found out first, so that nobody waits for a timeout.
 *
 * @module
 */
import { BUCKETS, deviceKey, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/codec.ts";
import { deviceInfo } from "../../contracts/device.ts";
import { FleetError, isFleetError } from "../../contracts/errors.ts";
import { LOG_ANSWER_MAX_BYTES, type LogAnswer, logAnswer, type LogRequest } from "../../contracts/logs.ts";
import { answerPrefix, ANSWERS_PROBE_SUBJECT, logsSubject, USER_INFO_SUBJECT } from "../../contracts/subjects.ts";
import { heardIn } from "../../fleet/access/read_buckets.ts";
import { CLOCK_STEP_KEY } from "../../fleet/clock_step.ts";
import { staleAtMs } from "../../fleet/liveness.ts";
import { age } from "../../fleet/display/format.ts";
import type { BusCore } from "../../lib/bus/bus_core.ts";
import { NatsBucket } from "../../lib/bus/kv_bucket.ts";
import { measureClockSkewMs } from "../../lib/bus/nats_bus.ts";
import { ReadOnlyError, readOnlyUser } from "../../lib/bus/read_only.ts";
import { ACCOUNTS } from "../nats/accounts.ts";

function logsError(device: string, code: string, problem: string): FleetError {
  return new FleetError(`Cannot read the logs of ${device}: ${problem}`, { code, failureClass: "environment" });
}

/** @throws {FleetError} unless this login, the server and the device all allow a request */
export async function requireLogs(core: BusCore, device: string, isForHost: boolean): Promise<void> {
  const refuse = (code: string, problem: string) => logsError(device, code, problem);
  const viewer = readOnlyUser(core.options.auth);
  if (viewer !== undefined) throw new ReadOnlyError(`read the logs of ${device}`, viewer);
  const entry = await new NatsBucket(core, BUCKETS.deviceInfo).get(deviceKey(device));
  if (entry === null) throw refuse("E_NOT_FOUND", "no agent has reported under this name");
  const { agentVersion, hostLogs, logs } = decodeBytes(deviceInfo, entry.value, documentMaxBytes(BUCKETS.deviceInfo));
  if (logs === undefined) throw refuse("E_LOGS", `its agent ${agentVersion} is too old to send them; upgrade it`);
  if (!logs) throw refuse("E_LOGS_OFF", "they are switched off by logs.enabled in its agent.json");
  if (isForHost && !hostLogs) {
    throw refuse("E_LOGS", `its agent ${agentVersion} is too old to send the host's logs; upgrade it`);
  }
  if (!await carriesAnswers(core, device)) {
    throw refuse("E_LOGS", "an earlier release configured the NATS server; run 'install.sh --control-plane' again");
  }
  // The server takes minutes to notice that a device has lost its power.
  const heartbeats = new NatsBucket(core, BUCKETS.deviceHeartbeat);
  const heartbeat = await heartbeats.get(deviceKey(device)).catch(ifNobodyListens);
  // None is on record after a restart of the server.
  if (heartbeat === null) return;
  const nowMs = Date.now() - (await measureClockSkewMs(core) ?? 0);
  if (nowMs > staleAtMs(heardIn(heartbeat, await heartbeats.get(CLOCK_STEP_KEY)))) {
    throw refuse(
      "E_DEVICE_OFFLINE",
      `it is offline; its last heartbeat came ${age(nowMs - heartbeat.receivedAtMs)} ago`,
    );
  }
}

async function carriesAnswers(core: BusCore, device: string): Promise<boolean> {
  const what = `read the logs of ${device}`;
  if (await core.request({ subject: ANSWERS_PROBE_SUBJECT, what }).catch(ifNobodyListens)) return true;
  // A development server has no accounts that an answer would have to cross.
  const user = await core.apiCall(USER_INFO_SUBJECT, null, what).catch(ifNobodyListens);
  return (user?.data as { account?: string } | undefined)?.account !== ACCOUNTS.fleet;
}

/** The bus reports any request without a responder as a missing bucket. */
function ifNobodyListens(error: unknown): null {
  if (isFleetError(error, "E_BUS_NO_BUCKET")) return null;
  throw error;
}

/**
 * @param id Names the reply subject. A repeated request with the same id also takes the late answer to the first
 * @throws {FleetError} `E_DEVICE_OFFLINE`; `E_NOT_FOUND` or `E_LOGS` if the device refuses; `E_BUS_*`
 */
export async function askForLogs(
  core: BusCore,
  device: string,
  request: LogRequest,
  timeout: number,
  id: string = crypto.randomUUID(),
): Promise<LogAnswer> {
  const options = { timeout, noMux: true, reply: `${answerPrefix(device)}.${id}` };
  const send = () => core.connection.request(logsSubject(device), JSON.stringify(request), options);
  const message = await core.call(`read the logs of ${device}`, send).catch((error) => {
    if (!isFleetError(error, "E_BUS_TIMEOUT")) return ifNobodyListens(error);
    throw logsError(
      device,
      "E_DEVICE_OFFLINE",
      `no answer in ${timeout / 1_000} s; it is offline, or its link is slow: lower --tail or raise --timeout`,
    );
  });
  if (message === null) throw logsError(device, "E_DEVICE_OFFLINE", "it is offline");
  const { refusal, ...answer } = decodeBytes(logAnswer, message.data, LOG_ANSWER_MAX_BYTES);
  if (refusal === undefined) return answer;
  throw logsError(device, refusal.reason === "NotFound" ? "E_NOT_FOUND" : "E_LOGS", refusal.message);
}
