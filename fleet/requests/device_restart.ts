/**
 * Asks a device to restart containers, and records the request in the history.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { type FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { type ChangeAuthor, HISTORY_SCHEMA } from "../../contracts/history/history_records.ts";
import {
  RESTART_ANSWER_MAX_BYTES,
  RESTART_ANSWERS_EARLY_MS,
  RESTART_BEGINS_WITHIN_MS,
  RESTART_SCHEMA,
  type RestartAnswer,
  restartAnswer,
  restartKey,
  type RestartRecord,
  restartRecord,
  type RestartTarget,
} from "../../contracts/history/restart.ts";
import { restartSubject } from "../../contracts/subjects.ts";
import { restartTargetText } from "../history/restarts.ts";
import { NatsBucket } from "../../lib/bus/buckets/kv_bucket.ts";
import { shell } from "../../lib/shell_command.ts";
import { type DeviceLink, DeviceRequests, isHelpDesk, type RequestOutput, senderOf } from "./device_requests.ts";
import { notRecorded } from "./request_records.ts";

/** How long a device may need to create containers again, and to see whether they stay up, in ms. */
const START_WAIT_MS = 30_000;
/**
 * How long a client waits for a restart, in ms, in addition to its timeout. The device needs time to begin the restart,
 * to stop a frozen container, and to start the container again.
 */
const RESTART_WAIT_MS = RESTART_BEGINS_WITHIN_MS + RESTART_ANSWERS_EARLY_MS + START_WAIT_MS;

const PROBLEM_CODES = { NotFound: "E_NOT_FOUND", Busy: "E_STATE", Failed: "E_RESTART", Exited: "E_RESTART" } as const;

interface Restart {
  readonly deviceId: string;
  readonly target: RestartTarget;
  readonly author: ChangeAuthor;
  readonly timeoutMs: number;
}

/** Shows how a restart is going. */
interface RestartWatcher extends Pick<RequestOutput, "note"> {
  /** Runs `work`, and may show meanwhile what the user is waiting for. */
  withProgress<T>(what: string, work: () => Promise<T>): Promise<T>;
}

/** What a device has answered to a restart. */
export interface RestartResult extends Omit<RestartAnswer, "problem" | "schema"> {
  /** Why the device has not restarted all containers: `E_NOT_FOUND`, `E_STATE` if it is busy, or `E_RESTART`. */
  readonly failure?: FleetError;
}

const UNWATCHED: RestartWatcher = { note: () => Promise.resolve(), withProgress: (_what, work) => work() };

/**
 * Restarts containers on a device, and records that in the history.
 *
 * @throws {FleetError} if the device was not asked or has not answered; `E_NOT_RECORDED` for a help desk
 */
export async function restartContainers(
  { author, deviceId, target, timeoutMs }: Restart,
  link: DeviceLink,
  watcher: RestartWatcher = UNWATCHED,
): Promise<RestartResult> {
  const what = `${restartTargetText(target)} on ${deviceId}`;
  const requests = new DeviceRequests(link, deviceId, `restart ${what}`);
  await requireRestarts(requests);
  const id = crypto.randomUUID();
  const at = new Date(await requests.brokerNowMs()).toISOString();
  const record = (outcome: RestartRecord["outcome"], message?: string) =>
    writeRecord(
      defined({ schema: HISTORY_SCHEMA, id, deviceId, ...target, at, author, outcome, message }),
      link,
      watcher,
    );
  // Record the restart before sending the request, so that the history has it even after Ctrl-C or a lost connection.
  await record("Unanswered");
  const expiresAt = new Date(await requests.brokerNowMs() + RESTART_BEGINS_WITHIN_MS).toISOString();
  const bytes = await watcher.withProgress(`restarting ${what}`, () =>
    requests.send({
      subject: restartSubject(deviceId),
      body: { schema: RESTART_SCHEMA, ...target, expiresAt },
      // Viewers can read the record, so its id must not give away the reply subject.
      id: crypto.randomUUID(),
      timeoutMs: RESTART_WAIT_MS + timeoutMs,
      ifSilent: `it will not begin now, but may have done so: ${whereToLook(link, deviceId)}`,
    }));
  if (bytes === null) {
    const message = "it is offline, or its agent is still starting";
    await record("Refused", message);
    throw requests.error("E_DEVICE_OFFLINE", message);
  }
  const { problem, schema: _schema, ...answer } = decodeBytes(restartAnswer, bytes, RESTART_ANSWER_MAX_BYTES);
  if (problem === undefined) {
    await record(answer.stopSecondsLeft === undefined ? "Restarted" : "Begun");
    return answer;
  }
  const code = PROBLEM_CODES[problem.reason];
  await record(code === "E_RESTART" ? "Failed" : "Refused", problem.message);
  const advice = problem.reason === "Exited" && !isHelpDesk(link) ? `; ${adviceAfterExit(deviceId, target)}` : "";
  return { ...answer, failure: requests.error(code, problem.message + advice) };
}

function whereToLook(link: DeviceLink, deviceId: string): string {
  return isHelpDesk(link) ? "see the device's page" : shell`fleetctl describe device ${deviceId}`;
}

/**
 * Works like {@link restartContainers}, and prints the result.
 *
 * @throws {FleetError} unless the device has restarted all containers, or is still stopping them
 */
export async function requestRestart(
  restart: Restart,
  link: DeviceLink,
  output: RequestOutput & RestartWatcher,
): Promise<void> {
  const { deviceId, target } = restart;
  const { failure, killed = [], restarted, stopSecondsLeft, waiting } = await restartContainers(restart, link, output);
  if (stopSecondsLeft !== undefined) {
    const what = `${restartTargetText(target)} on ${deviceId}`;
    const left = `which may take another ${stopSecondsLeft} s`;
    const next = `and then starts again: ${whereToLook(link, deviceId)}`;
    return await output.out(`${what} is still stopping, ${left}, ${next}\n`);
  }
  const done = target.recreate ? "recreated" : "restarted";
  const lines = [
    ...restarted.map((name) => `${target.deployment}/${name} ${done} on ${deviceId}\n`),
    ...waiting.map((name) =>
      `${target.deployment}/${name} stopped on ${deviceId}; it starts once its dependencies are ready\n`
    ),
  ];
  await output.out(lines.join(""));
  for (const name of killed) {
    await output.note(
      `warning: ${target.deployment}/${name} was killed, because it had not stopped within its stopTimeoutSeconds; ` +
        "any work that it had not saved is lost",
    );
  }
  if (failure !== undefined) throw failure;
}

function adviceAfterExit(deviceId: string, target: RestartTarget): string {
  if (target.recreate) {
    const container = restartTargetText({ container: "CONTAINER", ...target });
    return `its log may say why: ${shell`fleetctl logs ${deviceId} ${container}`}`;
  }
  const command = shell`fleetctl restart ${deviceId} ${restartTargetText(target)} --recreate`;
  return `to start it without the files that it has left outside its volumes: ${command}`;
}

async function requireRestarts(requests: DeviceRequests): Promise<void> {
  const { agentVersion, restart } = await requests.info();
  if (restart === undefined) {
    throw requests.error("E_RESTART", `its agent ${agentVersion} is too old for that; upgrade it`);
  }
  if (!restart) {
    throw requests.error("E_NOT_FOUND", "it runs no containers, because Podman is not enabled (install.sh --podman)");
  }
  await requests.requireReachable("E_RESTART");
}

/**
 * Writes a restart's record to the history. If that fails, an administrator only gets a warning, because a full history
 * must not prevent the restart of a frozen container.
 */
async function writeRecord(record: RestartRecord, link: DeviceLink, watcher: RestartWatcher): Promise<void> {
  try {
    await new NatsBucket(senderOf(link), BUCKETS.taskHistory).put(
      restartKey(record),
      new TextEncoder().encode(JSON.stringify(restartRecord(record, ""))),
    );
  } catch (error) {
    if (!isFleetError(error)) throw error;
    const isRequest = record.outcome === "Unanswered";
    if (isRequest && isHelpDesk(link)) throw notRecorded(link, `the restart on ${record.deviceId}`, error);
    const missing = isRequest ? "this request" : "how it ended";
    await watcher.note(`warning: the history will not show ${missing}: ${error.message}`);
  }
}
