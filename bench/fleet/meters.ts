/**
 * Reads what other processes use, from the kernel and from nats-server's monitoring ports.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { FLEET_SIZE_MAX } from "../../contracts/core/limits.ts";
import { streamName } from "../../contracts/subjects.ts";
import type { NatsServer } from "../../testing/servers/nats/nats_server.ts";
import { findProgram } from "../../testing/find_program.ts";
import { parseProcessMemory, type ProcessMemory } from "../measure/process_memory.ts";
import { runProgram } from "../../testing/run_program.ts";

/** `USER_HZ`, the same on x86_64 and aarch64. */
const TICKS_PER_S = 100;
/** IPv4 and TCP headers, with timestamps. */
const PACKET_HEADER_BYTES = 52;
export const MIB = 1_024 ** 2;

/** Opens the ports that {@link serverCounts} and {@link liveMib} read, on loopback. */
export const MONITORING_CONFIG = 'http: "127.0.0.1:-1"\nprof_port: -1\n';

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

export function nowS(): number {
  return performance.now() / 1_000;
}

/** User and system time since the process started. */
export function cpuS(pid: number): number {
  const stat = Deno.readTextFileSync(`/proc/${pid}/stat`);
  const afterName = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return sum(afterName.slice(11, 13).map(Number)) / TICKS_PER_S;
}

export function memoryOf(pid: number): ProcessMemory {
  return parseProcessMemory(Deno.readTextFileSync(`/proc/${pid}/status`));
}

/** Bytes in both directions, packet headers included, on the processes' open connections to a port; NaN without `ss`. */
export async function wireBytes(pids: readonly number[], port: number): Promise<number> {
  if (findProgram("ss") === null) return NaN;
  const table = await runProgram("ss", ["-HOtinp", "dst", `127.0.0.1:${port}`]);
  const sockets = table.split("\n").filter((line) => pids.some((pid) => line.includes(`pid=${pid},`))).join("\n");
  const packets = sumOfMatches(sockets, /\bsegs_(?:in|out):(\d+)/g);
  return sumOfMatches(sockets, /\bbytes_(?:sent|received):(\d+)/g) + packets * PACKET_HEADER_BYTES;
}

function sumOfMatches(text: string, pattern: RegExp): number {
  return sum(Array.from(text.matchAll(pattern), ([, value]) => Number(value)));
}

async function ask({ portsFile }: NatsServer, port: "monitoring" | "profile", path: string): Promise<string> {
  const ports = JSON.parse(await Deno.readTextFile(portsFile));
  const response = await fetch(`${ports[port][0]}${path}`);
  const text = await response.text();
  if (!response.ok) throw new Error(`Cannot read ${path} from nats-server: ${text}`);
  return text;
}

/** The server's heap and stacks without garbage. Resident memory depends on when it last collected. */
export async function liveMib(server: NatsServer): Promise<number> {
  const collect = () => ask(server, "profile", "/debug/pprof/heap?gc=1&debug=1");
  // Go frees pooled buffers only in the second collection.
  await collect();
  return sumOfMatches(await collect(), /^# (?:HeapAlloc|Stack) = (\d+)/gm) / MIB;
}

interface StreamDetail {
  readonly name: string;
  readonly state: { readonly messages: number; readonly last_seq: number };
}

/** Counters start at zero when the server does. */
export interface ServerCounts {
  readonly version: string;
  readonly connectionsOpen: number;
  readonly connectionsAccepted: number;
  readonly consumers: number;
  readonly storedBytes: number;
  readonly heartbeats: number;
  readonly heartbeatKeys: number;
}

export async function serverCounts(server: NatsServer): Promise<ServerCounts> {
  const general = JSON.parse(await ask(server, "monitoring", "/varz"));
  const jetStream = JSON.parse(await ask(server, "monitoring", "/jsz?streams=true"));
  const accounts: { stream_detail?: StreamDetail[] }[] = jetStream.account_details ?? [];
  const heartbeats = accounts.flatMap((account) => account.stream_detail ?? [])
    .find(({ name }) => name === streamName(BUCKETS.deviceHeartbeat))?.state;
  return {
    version: general.version,
    connectionsOpen: general.connections,
    connectionsAccepted: general.total_connections,
    consumers: jetStream.consumers,
    storedBytes: jetStream.bytes,
    heartbeats: heartbeats?.last_seq ?? 0,
    heartbeatKeys: heartbeats?.messages ?? 0,
  };
}

/** Messages that the connections with this name have sent. Nearly all are requests. */
export async function messagesFrom(server: NatsServer, name: string): Promise<number> {
  const all: { name?: string; in_msgs: number }[] = JSON.parse(await ask(server, "monitoring", "/connz")).connections;
  return sum(all.filter((connection) => connection.name === name).map((connection) => connection.in_msgs));
}

/** Messages that each closed connection of this name has sent, oldest first. */
export async function closedConnectionMessages(server: NatsServer, name: string): Promise<number[]> {
  const closed: { name?: string; in_msgs: number }[] =
    JSON.parse(await ask(server, "monitoring", "/connz?state=closed")).connections;
  return closed.filter((connection) => connection.name === name).map((connection) => connection.in_msgs);
}

/** Messages that the connected devices have sent. Pings are not messages. */
export async function deviceMessages(server: NatsServer): Promise<number> {
  const connections = await ask(server, "monitoring", `/connz?acc=DEVICES&limit=${FLEET_SIZE_MAX}`);
  return sumOfMatches(connections, /"in_msgs": ?(\d+)/g);
}
