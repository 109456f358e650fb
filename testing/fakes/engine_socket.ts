/**
 * A {@link FakeEngine} behind Podman's API at a Unix socket, for agents that are processes, on machines without Podman.
 *
 * @module
 */
import { dirname } from "node:path";
import type { ContainerNetwork, ContainerSpec, EngineContainer } from "../../agent/podman/port.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { CheckoutSocket } from "./checkout_socket.ts";
import type { FakeEngine } from "./fake_engine.ts";

type LogFileOf = (containerId: string) => string;

/** A container in the format of Podman's list. */
function listed(container: EngineContainer): Record<string, unknown> {
  const { exitCode, exitedAtS, health, id, imageId, labels, name, startedAtS, state } = container;
  return {
    Id: id,
    ImageID: imageId,
    Names: [name],
    Labels: labels,
    State: state,
    Pid: container.phase === "running" ? Deno.pid : 0,
    Status: health ?? "",
    StartedAt: startedAtS,
    ExitedAt: exitedAtS,
    Exited: container.phase === "exited" && exitedAtS > 0,
    ExitCode: exitCode,
  };
}

/** Podman sends only the cause. The agent says what it was doing, as the fake engine's own errors do already. */
function causeOf({ message }: Error): string {
  return message.replace(/^Cannot .*?: /, "");
}

function labelsOf(filters: string | null): Record<string, string | null> {
  const { label = [] } = JSON.parse(filters ?? "{}") as { label?: string[] };
  return Object.fromEntries(label.map((text) => {
    const [key = "", ...value] = text.split("=");
    return [key, value.length === 0 ? null : value.join("=")];
  }));
}

/** Unlike the agent's engine, Podman sends a second signal to a container that is already stopping. */
async function stop(engine: FakeEngine, id: string, kill: boolean): Promise<void> {
  if (!kill && engine.all.some((one) => one.id === id && one.state === "stopping")) engine.signal(id);
  await engine.stop(id, kill);
}

/** Answers a container's request: `start`, `kill`, `stop`, `unpause`, `rename`, `healthcheck`, or none to remove it. */
async function change(engine: FakeEngine, id: string, action: string, query: URLSearchParams): Promise<Response> {
  if (action === "start") await engine.start(id);
  else if (action === "kill") await engine.stop(id, true);
  else if (action === "stop") await stop(engine, id, query.get("timeout") === "0");
  else if (action === "unpause") await engine.unpause(id);
  else if (action === "rename") await engine.rename(id, query.get("name") ?? "");
  else if (action === "healthcheck") await engine.checkHealthEarly(id);
  else await engine.remove(id, query.get("volumes") === "true");
  return new Response(null, { status: 204 });
}

async function pull(engine: FakeEngine, image: string): Promise<Response> {
  const said = await engine.pull(image, new AbortController().signal).then(
    (id) => ({ images: [id], id }),
    (error: Error) => ({ error: causeOf(error) }),
  );
  return new Response(`${JSON.stringify(said)}\n`);
}

interface SentNetwork {
  readonly aliases?: readonly string[];
  readonly static_ips?: readonly string[];
}

function networkOf(name: string, sent: SentNetwork = {}): ContainerNetwork {
  return { name, labels: {}, names: sent.aliases ?? [], address: sent.static_ips?.[0] };
}

/** The parts of a create request that the fake engine uses. */
function specOf({ healthconfig, secret_env: variables = {}, secrets = [], volumes = [], ...spec }: SentSpec) {
  const files = secrets.map(({ Source }) => ({ name: Source, env: "" }));
  return {
    ...spec,
    stopTimeoutS: spec.stop_timeout,
    ...(spec.restart_policy === "no" ? { restartPolicy: spec.restart_policy } as const : {}),
    ...Object.entries(spec.Networks ?? {}).map(([name, sent]) => ({ network: networkOf(name, sent) }))[0],
    volumes: volumes.filter(({ IsAnonymous }) => !IsAnonymous)
      .map(({ Dest, Name }) => ({ type: "named", source: Name, target: Dest, readOnly: false }) as const),
    inheritedVolumes: volumes.filter(({ IsAnonymous }) => IsAnonymous)
      .map(({ Dest, Name }) => ({ name: Name, target: Dest })),
    secrets: [...files, ...Object.entries(variables).map(([env, name]) => ({ name, env }))],
    ...(healthconfig === undefined ? {} : {
      healthCheck: {
        command: healthconfig.Test.slice(1),
        intervalS: 1,
        timeoutS: 1,
        retries: 1,
        startPeriodS: (healthconfig.StartPeriod ?? 0) / 1e9,
      },
    }),
  };
}

type SentSpec = Omit<ContainerSpec, "healthCheck" | "secrets" | "volumes"> & {
  readonly Networks?: Readonly<Record<string, SentNetwork>>;
  readonly healthconfig?: { readonly Test: readonly string[]; readonly StartPeriod?: number };
  readonly restart_policy?: string;
  readonly stop_timeout: number;
  readonly secret_env?: Readonly<Record<string, string>>;
  readonly secrets?: readonly { readonly Source: string }[];
  readonly volumes?: readonly { readonly Name: string; readonly Dest: string; readonly IsAnonymous?: boolean }[];
};

async function list(engine: FakeEngine, filters: string | null): Promise<Response> {
  const wanted = JSON.parse(filters ?? "{}") as { id?: string[]; volume?: string[] };
  const hasVolume = (id: string) =>
    engine.volumesOf(id).some(({ name, target }) => wanted.volume?.includes(`${name}:${target}`)) ||
    engine.specOf(id).volumes.some(({ source }) => wanted.volume?.includes(source));
  const found = (await engine.list(labelsOf(filters)))
    .filter(({ id }) => (wanted.id?.includes(id) ?? true) && (wanted.volume === undefined || hasVolume(id)));
  return Response.json(
    found.map((one) => ({ ...listed(one), Mounts: engine.volumesOf(one.id).map(({ target }) => target) })),
  );
}

async function inspect(engine: FakeEngine, nameOrId: string, logFileOf: LogFileOf): Promise<Response> {
  const id = engine.named(nameOrId)?.id ?? nameOrId;
  const { isDamaged, volumes } = await engine.inspect(id);
  const message = `getting graph driver info "${id}": readlink /storage/overlay: invalid argument`;
  if (isDamaged) return Response.json({ message }, { status: 500 });
  const { exitCode, labels, name, restarts = 0, startedAtS = 0, state } = engine.all.find((one) => one.id === id) ?? {};
  const logFile = logFileOf(id);
  const joined = engine.addresses.joined.get(id);
  return Response.json({
    Id: id,
    Name: name,
    StaticDir: `${dirname(logFile)}/overlay-containers/${id}/userdata`,
    Config: {
      Labels: labels,
      StopTimeout: engine.specOf(id).stopTimeoutS,
      Healthcheck: { StartPeriod: (engine.specOf(id).healthCheck?.startPeriodS ?? 0) * 1e9 },
    },
    Mounts: volumes.map(({ name, target }) => ({ Name: name, Destination: target })),
    NetworkSettings: { Networks: joined && { [joined.name]: { IPAddress: engine.addresses.leaseOf(id) ?? "" } } },
    RestartCount: restarts,
    State: {
      Status: state,
      ExitCode: exitCode,
      StartedAt: new Date(startedAtS * 1_000).toISOString(),
      ...state === "running" && { Pid: Deno.pid, ConmonPid: Deno.pid },
    },
    HostConfig: { RestartPolicy: { Name: "" }, LogConfig: { Type: "k8s-file", Path: logFile } },
  });
}

/** Answers with the counters of all running containers. Podman reports 0 for those that the kernel does not keep. */
function stats(engine: FakeEngine): Response {
  const Stats = engine.all.filter(({ phase }) => phase === "running").map((container) => {
    const { cpu, memoryBytes: MemUsage = 0, memoryMaxBytes: MemLimit = 0 } = engine.countersOf(container);
    const [CPUNano, SystemNano] = [cpu?.usedMs ?? 0, cpu?.atMs ?? 0].map((timeMs) => Math.round(timeMs * 1e6));
    return { ContainerID: container.id, CPUNano, SystemNano, MemUsage, MemLimit };
  });
  return Response.json({ Error: null, Stats });
}

/** Answers with the event of the exit before a container's restart, if there is one. */
function lastExitEvent(engine: FakeEngine, filters: string | null): Response {
  const { container = [] } = JSON.parse(filters ?? "{}") as { container?: string[] };
  const code = engine.all.find(({ id }) => container.includes(id))?.previousExitCode;
  if (code === undefined) return new Response("");
  return Response.json({ Action: "died", Actor: { Attributes: { containerExitCode: `${code}` } } });
}

/** Answers `json`, `create`, or removes the secret of that name. */
async function secret({ secretStore }: FakeEngine, name: string, request: Request): Promise<Response> {
  if (name === "json") return Response.json((await secretStore.names()).map((Name) => ({ Spec: { Name } })));
  if (name === "create") {
    await secretStore.create(new URL(request.url).searchParams.get("name") ?? "", await request.bytes());
  } else await secretStore.remove(name);
  return new Response(null, { status: name === "create" ? 200 : 204 });
}

/** Answers `prune`, `create`, or an action on the network of that name: `json`, `connect`, `disconnect` or `exists`. */
async function network(
  { addresses, networking }: FakeEngine,
  name: string,
  action: string,
  request: Request,
): Promise<Response> {
  if (action === "json") return Response.json({ subnets: [{ subnet: await addresses.subnetOf(networkOf(name)) }] });
  if (action === "connect") {
    const sent = await request.json();
    await addresses.assign(sent.container, networkOf(name, sent));
  } else if (action === "disconnect") addresses.joined.delete((await request.json()).container);
  else if (name === "prune") {
    await networking.prune(labelsOf(new URL(request.url).searchParams.get("filters")) as Record<string, string>);
  } else if (name === "create") networking.ensure(await request.json());
  else return new Response(null, { status: networking.networks.has(name) ? 204 : 404 });
  return Response.json({});
}

async function answer(
  engine: FakeEngine,
  checkouts: CheckoutSocket,
  request: Request,
  logFileOf: LogFileOf,
): Promise<Response> {
  const { pathname, searchParams } = new URL(request.url);
  const [, , kind = "", name = "", action = ""] = pathname.replace(/^\/v[0-9.]+/, "").split("/").map(
    decodeURIComponent,
  );
  const ofCheckout = await checkouts.answer(kind, name, action, request);
  if (ofCheckout !== undefined) return ofCheckout;
  if (kind === "version") return Response.json({ Version: await engine.version() });
  // A file system in memory takes no time to sync.
  if (kind === "info") return Response.json({ store: { graphRoot: "/dev/shm", graphDriverName: "overlay" } });
  if (kind === "events") return lastExitEvent(engine, searchParams.get("filters"));
  if (kind === "secrets") return await secret(engine, name, request);
  if (kind === "networks") return await network(engine, name, action, request);
  // The agent deletes only the volumes of its temporary containers, which the engine does not hold.
  if (kind === "volumes" && request.method === "DELETE") return new Response(null, { status: 404 });
  if (kind === "volumes") {
    return Response.json([...engine.volumes].map(([Name, type]) => ({ Name, Anonymous: type === "anonymous" })));
  }
  if (kind === "images" && name === "pull") return await pull(engine, searchParams.get("reference") ?? "");
  if (kind === "images" && name === "remove") {
    return Response.json({ ExitCode: await engine.removeImage(searchParams.get("images") ?? "") ? 0 : 2 });
  }
  if (kind === "images") {
    const id = await engine.imageId(name);
    if (id === null) return Response.json({ message: `${name}: image not known` }, { status: 404 });
    const Config = { Volumes: Object.fromEntries(engine.declaredBy(name).map((path) => [path, {}])) };
    const Digest = await engine.imageDigest(id) ?? "";
    return action === "exists" ? new Response(null, { status: 204 }) : Response.json({ Id: id, Digest, Config });
  }
  if (name === "json") return await list(engine, searchParams.get("filters"));
  if (name === "stats") return stats(engine);
  if (action === "archive") return new Response(null, { status: 404 });
  if (searchParams.has("size")) return Response.json({ SizeRw: await engine.layerBytes(name) });
  if (action === "json") return await inspect(engine, name, logFileOf);
  if (name === "create") {
    const id = await engine.create(specOf(await request.json()));
    return Response.json({ Id: id }, { status: 201 });
  }
  return await change(engine, name, action, searchParams);
}

/**
 * Serves an engine until the server is shut down.
 *
 * @param engine The engine
 * @param path The socket. Volumes with checkouts get folders in `PATH.volumes`
 * @param log The log file of every container, or where that of one is. Default none
 */
export function serveEngine(engine: FakeEngine, path: string, log: string | LogFileOf = ""): Deno.HttpServer {
  const logFileOf = typeof log === "string" ? () => log : log;
  const checkouts = new CheckoutSocket(engine, `${path}.volumes`);
  return Deno.serve({ path, onListen: () => {} }, async (request) => {
    try {
      return await answer(engine, checkouts, request, logFileOf);
    } catch (error) {
      // Podman's messages say which refusal it is.
      if (!isFleetError(error)) throw error;
      return Response.json({ message: causeOf(error) }, { status: error.code === "E_ENGINE_NO_CONTAINER" ? 404 : 500 });
    }
  });
}
