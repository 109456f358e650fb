/**
 * Three real servers with the accounts of a fleet, and the faults of a cluster.
 *
 * @module
 */
import type { BucketName, BucketSpec } from "../../../contracts/buckets.ts";
import { errorText } from "../../../contracts/core/errors.ts";
import { API_PREFIX, streamName } from "../../../contracts/subjects.ts";
import { fleetAccounts, type ServerUser } from "../../../fleetctl/nats/accounts.ts";
import type { BusOptions } from "../../../lib/bus/nats_settings.ts";
import { findClusterServer } from "./find_nats_server.ts";
import { type NatsServer, type NatsServerOptions, startNatsServer } from "./nats_server.ts";
import { RouteRelay } from "./route_relay.ts";
import { openTestBus, type TestBus } from "./test_bus.ts";
import { waitUntil } from "../../wait_until.ts";

/** Several elections on a loaded machine. */
export const RECOVERY_TIMEOUT_MS = 120_000;
/** Of every user. */
export const PASSWORD = "password";

type Login = Omit<ServerUser, "password">;

interface ClusterOptions {
  /** Logins besides `operator`. */
  readonly programs?: readonly Login[];
  readonly viewers?: readonly Login[];
  /** More accounts, without JetStream, and their logins. `$SYS` is the system account. */
  readonly accounts?: Readonly<Record<string, readonly Login[]>>;
  readonly deviceIds?: readonly string[];
}

export interface ClusterNode {
  readonly name: string;
  readonly server: NatsServer;
  readonly relay: RouteRelay;
}

const PROGRAM = await findClusterServer();

/** Registers a test that needs a cluster; it is skipped where no server is new enough for one. */
export function testWithCluster(name: string, fn: (t: Deno.TestContext) => Promise<void>): void {
  const reason = PROGRAM === null ? " (skipped: no nats-server 2.11 or newer here, see ./dev setup)" : "";
  Deno.test({ name: `${name}${reason}`, ignore: PROGRAM === null, fn });
}

export function startClusterServer(options: NatsServerOptions = {}): Promise<NatsServer> {
  if (PROGRAM === null) throw new Error("Cannot start a cluster: it needs nats-server 2.11 or newer");
  return startNatsServer({ ...options, program: PROGRAM });
}

/** Like `waitUntil`, but an error counts as "not yet": any request can fail during an election. */
export async function eventually<T>(
  what: string,
  condition: () => Promise<T>,
  timeoutMs = RECOVERY_TIMEOUT_MS,
  intervalMs = 50,
) {
  let last = "none";
  const attempt = () => condition().catch((error) => void (last = errorText(error)));
  return await waitUntil(what, attempt, timeoutMs, intervalMs).catch((error) => {
    throw new Error(`${errorText(error)}; last error: ${last}`);
  });
}

/** Like `eventually`, for a lasting state that takes a `fleetctl` command to see: each try connects and reads anew. */
export function eventuallyByCommand<T>(what: string, condition: () => Promise<T>) {
  return eventually(what, condition, RECOVERY_TIMEOUT_MS, 500);
}

/** The URL on which a server accepts routes. */
export async function routeUrl({ portsFile }: NatsServer): Promise<string> {
  return JSON.parse(await Deno.readTextFile(portsFile)).cluster[0];
}

export class NatsCluster implements AsyncDisposable {
  readonly nodes: ClusterNode[] = [];
  readonly #buses: TestBus[] = [];
  readonly #deviceIds: readonly string[];
  #lagging: string | undefined;
  #observer: TestBus | undefined;

  private constructor(deviceIds: readonly string[]) {
    this.#deviceIds = deviceIds;
  }

  /** Returns once all three servers can hold replicas. */
  static async start(options: ClusterOptions = {}): Promise<NatsCluster> {
    await using stack = new AsyncDisposableStack();
    const cluster = stack.use(await NatsCluster.#launch(options));
    const { core } = await cluster.#observe();
    const probe = { name: "probe", num_replicas: 3 };
    await eventually(
      "the cluster to form",
      () => core.apiCall(`${API_PREFIX}.STREAM.CREATE.probe`, probe, "create a stream"),
    );
    stack.move();
    return cluster;
  }

  static async #launch(options: ClusterOptions): Promise<NatsCluster> {
    const { accounts: more = {}, deviceIds = [], programs = [], viewers = [] } = options;
    const self = new NatsCluster(deviceIds);
    const withPasswords = (logins: readonly Login[]) => logins.map((login) => ({ ...login, password: PASSWORD }));
    const accounts = fleetAccounts({
      programs: withPasswords([{ user: "operator" }, ...programs]),
      viewers: withPasswords(viewers),
      devices: deviceIds.map((deviceId) => ({ deviceId, password: PASSWORD })),
    });
    for (const [name, logins] of Object.entries(more)) accounts[name] = { users: withPasswords(logins) };
    const relays = Array.from({ length: 3 }, () => new RouteRelay((name) => name === self.#lagging));
    const addresses = await Promise.all(relays.map((relay) => relay.listen()));
    for (const [index, relay] of relays.entries()) {
      const name = `n${index}`;
      const routes = addresses.toSpliced(index, 1).map((address) => `nats://${address}`);
      const cluster = { name: "fleet", listen: "127.0.0.1:-1", advertise: addresses[index], routes, pool_size: 1 };
      const config = `server_name: ${name}\ncluster: ${JSON.stringify(cluster)}\naccounts: ${
        JSON.stringify(accounts)
      }\n`;
      const node = { name, relay, server: await startClusterServer({ config }) };
      self.nodes.push(node);
      await openRelay(node);
    }
    return self;
  }

  /** Connects with the URL of one server only. The connection is closed with the cluster. */
  async connect(node = this.node("n0"), user = "operator", bounds: BusOptions["bounds"] = {}): Promise<TestBus> {
    const bus = await openTestBus(node.server, {
      auth: { kind: "password", user, password: { value: PASSWORD } },
      ...(this.#deviceIds.includes(user) ? { deviceId: user } : {}),
      bounds,
    });
    this.#buses.push(bus);
    return bus;
  }

  node(name: string | undefined): ClusterNode {
    const node = this.nodes.find((each) => each.name === name);
    if (node === undefined) throw new Error(`Cannot find server ${name}`);
    return node;
  }

  /** A server that is none of these. */
  other(...nodes: readonly ClusterNode[]): ClusterNode {
    return this.node(this.nodes.find((node) => !nodes.includes(node))?.name);
  }

  /** Creates or updates buckets with three replicas, and waits until all replicas are current. */
  async ensureBuckets(specs: readonly BucketSpec[], fleetSize: number): Promise<void> {
    const bus = await this.#observe();
    await Promise.all(specs.map(async (spec) => {
      await eventually(`bucket ${spec.name}`, () => bus.ensureBuckets([spec], fleetSize, 3).then(() => true));
      await this.leader(spec.name);
    }));
  }

  /** Waits until the bucket has a leader and two current replicas. */
  leader(bucket: BucketName): Promise<ClusterNode> {
    return eventually(`the replicas of ${bucket}`, async () => {
      const { core } = await this.#observe();
      const answer = await core.apiCall(`${API_PREFIX}.STREAM.INFO.${streamName(bucket)}`, null, "find the leader");
      const { leader, replicas } = answer.cluster as { leader?: string; replicas?: { current: boolean }[] };
      if (replicas?.filter(({ current }) => current).length === 2) return this.node(leader);
      throw new Error(`the cluster reports ${JSON.stringify(answer.cluster)}`);
    });
  }

  /** Makes the bucket's leader hand over to another server. */
  async changeLeader(bucket: BucketName): Promise<void> {
    const before = await this.leader(bucket);
    const { core } = await this.#observe();
    await eventually("another leader", async () => {
      await core.apiCall(`${API_PREFIX}.STREAM.LEADER.STEPDOWN.${streamName(bucket)}`, null, "step down");
      return await this.leader(bucket) !== before;
    });
  }

  /** Until disposed, the server's replicas receive no writes. It goes on serving clients. */
  lag({ name }: ClusterNode): Disposable {
    this.#lagging = name;
    return { [Symbol.dispose]: () => this.#lagging = undefined };
  }

  /** Leaves these servers, and no others, without routes. They go on serving clients. */
  cutOff(...nodes: readonly ClusterNode[]): void {
    for (const { relay } of this.nodes) relay.cutOff(nodes.map(({ name }) => name));
  }

  async kill(node: ClusterNode): Promise<void> {
    node.relay.targetPort = null;
    await node.server.kill9();
  }

  async restart(node: ClusterNode): Promise<void> {
    await node.server.restart();
    await openRelay(node);
  }

  async #observe(): Promise<TestBus> {
    // Its requests are all repeated, and many are never answered.
    return this.#observer ??= await this.connect(undefined, "operator", { requestTimeoutMs: 1_000 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#buses.map((bus) => bus.close()));
    for (const node of this.nodes) await this.kill(node);
    await Promise.all(this.nodes.flatMap(({ relay, server }) => [relay.close(), server.stop()]));
  }
}

async function openRelay({ relay, server }: ClusterNode): Promise<void> {
  relay.targetPort = Number(new URL(await routeUrl(server)).port);
}
