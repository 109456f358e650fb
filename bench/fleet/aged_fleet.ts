/**
 * `fleetctl status` and the operator's start, on a new fleet and on one that has sent heartbeats for ten years. One
 * device of each is off, in the old fleet for the last year. The two fleets take turns, so other load affects both alike.
 *
 * Sending ten years of heartbeats would take days, so the old fleet's heartbeat bucket skips as many revisions. That is
 * the state in which an operator without compaction leaves the bucket, and the operator's first start on it counts as
 * the recovery. The buckets on disk are not aged.
 *
 * @module
 */
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import { keySubject } from "../../contracts/subjects.ts";
import { readHeartbeatTimes } from "../../fleet/access/read_buckets.ts";
import { openStore } from "../../fleet/access/open_store.ts";
import { type AdminBus, connectAdminBus } from "../../lib/bus/admin/admin_bus.ts";
import { spanLimit } from "../../operator/cleanup/heartbeat_compactor.ts";
import { startChild } from "../../testing/child_process.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { freePort } from "../../testing/free_port.ts";
import { FleetOperator } from "../../testing/operator/fleet_operator.ts";
import { ageBucket } from "../../testing/servers/nats/aged_bucket.ts";
import { findClusterServer } from "../../testing/servers/nats/find_nats_server.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { nowS } from "./meters.ts";
import { type FleetRun, loginOf, registerDevices, startBroker, until, untilOnline } from "./processes.ts";
import type { Readings } from "./report.ts";
import { ScriptedDevices } from "./scripted_devices.ts";
import { prefixed } from "./scripted_fleet.ts";
import { deviceIds, PASSWORD } from "./simulated_device.ts";
import { forEachInTurn } from "./turns.ts";

const HEARTBEATS = BUCKETS.deviceHeartbeat;
const YEAR_MS = 365.25 * 86_400_000;
const AIM = 1.2;
const ROUNDS = 15;
const START_TIMEOUT_MS = 600_000;
const START_POLL_MS = 5;
/** Heartbeats between two acknowledged ones. The server drops writes if too many are waiting. */
const UNACKNOWLEDGED_MAX = 5_000;

const START = "operator's start, s";
const STATUS = "status, s";

interface Fleet {
  readonly bus: AdminBus;
  readonly ids: readonly string[];
  readonly devices: ScriptedDevices;
  readonly operator: FleetOperator;
  readonly readyUrl: string;
  readonly fleetctl: FleetctlProgram;
}

/** The first device is off, and the operator is stopped. */
async function startFleet(stack: AsyncDisposableStack, { directory, size }: FleetRun, program: string): Promise<Fleet> {
  const broker = await startBroker(stack, directory, 0, "", program);
  const login = loginOf(broker);
  const auth = { kind: "password", user: login.user, password: { value: PASSWORD } } as const;
  const bus = await connectAdminBus({ servers: login.servers, name: "bench", auth, tls: { caFile: login.caFile } });
  stack.defer(() => bus.close());
  await bus.ensureBuckets(BUCKET_SPECS, size, 1);
  const metrics = { host: "127.0.0.1", port: freePort() };
  const operator = stack.use(await FleetOperator.create({ ...login, metrics, fleetSize: size, bounds: {} }));
  const access = { pid: operator.start().pid, bus, store: await openStore({ bus }) };
  await registerDevices(access, size);
  const ids = deviceIds(size);
  await new ScriptedDevices(bus, size).boot(ids[0] ?? "");
  const devices = new ScriptedDevices(bus, size);
  await forEachInTurn(ids.slice(1), (id) => devices.boot(id));
  await untilOnline(access, size);
  await operator.stop();
  const readyUrl = `http://${metrics.host}:${metrics.port}/readyz`;
  return { bus, ids, devices, operator, readyUrl, fleetctl: await FleetctlProgram.create(login) };
}

async function isReady(url: string): Promise<boolean> {
  const response = await fetch(url).catch(() => undefined);
  await response?.body?.cancel();
  return response?.ok ?? false;
}

/** Every device that is on sends a heartbeat. Then the operator starts, and `status` runs. */
async function measureRound({ devices, fleetctl, ids, operator, readyUrl }: Fleet): Promise<Readings> {
  await forEachInTurn(ids, (id) => devices.beat(id));
  const startedS = nowS();
  operator.start();
  await waitUntil("the operator to be ready", () => isReady(readyUrl), START_TIMEOUT_MS, START_POLL_MS);
  const readyS = nowS();
  await using status = startChild({ command: [fleetctl.path, "--config", fleetctl.configFile, "status"] });
  await status.ended;
  const endedS = nowS();
  // Its exit code tells of the fleet's findings, not of whether it has run.
  if (!status.stdout.includes(" online")) throw new Error(`Cannot run status: ${status.output}`);
  await operator.stop();
  return { [START]: readyS - startedS, [STATUS]: endedS - readyS };
}

/** The revisions that the heartbeat bucket can still take before it is compacted. */
async function untilCompaction({ bus }: Fleet): Promise<number> {
  const { entries, firstRevision, lastRevision } = await bus.space.extent(HEARTBEATS);
  return spanLimit(entries) - (lastRevision - firstRevision);
}

/** Repeats one device's heartbeat. Every device that is on sends one before and one after. */
async function sendHeartbeats({ bus, devices, ids }: Fleet, count: number): Promise<void> {
  await forEachInTurn(ids, (id) => devices.beat(id));
  const heartbeat = await (await bus.bucket(HEARTBEATS)).get(ids.at(-1) ?? "");
  if (heartbeat === null) throw new Error("Cannot send heartbeats: the fleet needs at least 2 devices");
  for (let sent = 1; sent <= count; sent++) {
    bus.core.connection.publish(keySubject(HEARTBEATS, heartbeat.key), heartbeat.value);
    if (sent % UNACKNOWLEDGED_MAX === 0) await (await bus.bucket(HEARTBEATS)).put(heartbeat.key, heartbeat.value);
  }
  await forEachInTurn(ids, (id) => devices.beat(id));
}

/** Takes the bucket through one compaction, and so close to the next that the rounds just fit. A listing is slowest then. */
async function goThroughCompaction(fleet: Fleet): Promise<void> {
  const { ids, operator } = fleet;
  await sendHeartbeats(fleet, await untilCompaction(fleet) + spanLimit(ids.length));
  operator.start();
  await until("the compaction", async () => await untilCompaction(fleet) > spanLimit(ids.length) / 2);
  await operator.stop();
  await sendHeartbeats(fleet, await untilCompaction(fleet) - (ROUNDS + 3) * ids.length);
}

function medians(rounds: readonly Readings[]): Readings {
  const median = (name: string) => rounds.map((round) => round[name] ?? NaN).sort((a, b) => a - b)[rounds.length >> 1];
  return Object.fromEntries([START, STATUS].map((name) => [name, median(name) ?? NaN]));
}

export async function measureAged(run: FleetRun): Promise<Readings> {
  const { report, size } = run;
  const program = await findClusterServer();
  if (program === null) throw new Error("Cannot age a fleet: it needs nats-server 2.12 or newer");
  await using stack = new AsyncDisposableStack();
  const [young, old] = [await startFleet(stack, run, program), await startFleet(stack, run, program)];
  const [offId = "", onId = ""] = old.ids;
  const perYear = Math.round(size * YEAR_MS / HEARTBEAT_INTERVAL_MS);
  report("skipping ten years of heartbeats");
  await ageBucket(old.bus, HEARTBEATS, { before: 9 * perYear, after: perYear, lastKey: onId });
  const lastContactMs = async () => (await readHeartbeatTimes(old.bus, [offId])).found.get(offId)?.atMs;
  const beforeMs = await lastContactMs();
  const recovery = await measureRound(old);
  await goThroughCompaction(old);
  report("measuring");
  const [youngRounds, oldRounds]: [Readings[], Readings[]] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    youngRounds.push(await measureRound(young));
    oldRounds.push(await measureRound(old));
  }
  if (await lastContactMs() !== beforeMs) throw new Error(`Cannot find the last heartbeat of ${offId} any more`);
  const [first, later] = [medians(youngRounds), medians(oldRounds)];
  const { firstRevision, lastRevision } = await old.bus.space.extent(HEARTBEATS);
  const ratio = (name: string) => (later[name] ?? NaN) / (first[name] ?? NaN);
  return {
    ...prefixed("first day", first),
    ...prefixed("recovery", recovery),
    ...prefixed("after ten years", later),
    "after ten years: heartbeats, millions": lastRevision / 1e6,
    "after ten years: revisions that the bucket spans": lastRevision - firstRevision,
    [`status against the first day (aim ${AIM})`]: ratio(STATUS),
    [`operator's start against the first day (aim ${AIM})`]: ratio(START),
  };
}
