/** The Podman adapter against malformed responses and a missing or hung service. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { PODMAN_ANSWER_MAX_BYTES } from "../../../agent/podman/api/podman_http.ts";
import type { ContainerSpec } from "../../../agent/podman/port.ts";
import { FleetError } from "../../../contracts/core/errors.ts";

const SPEC: ContainerSpec = {
  name: "web.app",
  image: "localhost/app:1",
  labels: {},
  env: {},
  ports: [],
  volumes: [],
  restartPolicy: "no",
  stopTimeoutS: 1,
};

type Answer = (request: Request) => Response | Promise<Response>;

async function answered(
  answer: Answer,
  test: (engine: PodmanEngine) => Promise<void>,
  bounds: ConstructorParameters<typeof PodmanEngine>[1] = {},
): Promise<void> {
  const directory = await Deno.makeTempDir();
  const path = `${directory}/podman.sock`;
  const server = Deno.serve({ path, onListen: () => {} }, answer);
  try {
    await test(new PodmanEngine(path, bounds));
  } finally {
    await server.shutdown();
    await Deno.remove(directory, { recursive: true });
  }
}

async function failure(work: () => Promise<unknown>): Promise<string> {
  const { code, failureClass, message, retry } = await assertRejects(work, FleetError);
  assertEquals(retry, "transient");
  return `${code} ${failureClass} ${message}`;
}

Deno.test("the Podman adapter reports a missing socket, and one with no listener", async () => {
  const directory = await Deno.makeTempDir();
  const path = `${directory}/podman.sock`;
  try {
    const engine = new PodmanEngine(path);
    assertEquals(
      await failure(() => engine.list({})),
      "E_ENGINE_UNREACHABLE environment Cannot list containers: the socket does not exist",
    );
    Deno.listen({ transport: "unix", path }).close();
    await Deno.writeTextFile(path, "");
    assertMatch(await failure(() => engine.version()), /^E_ENGINE_UNREACHABLE environment Cannot reach Podman: /);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});

Deno.test("the Podman adapter times out on a late response", async () => {
  const release = Promise.withResolvers<void>();
  await answered(async () => {
    await release.promise;
    return new Response("[]");
  }, async (engine) => {
    assertMatch(
      await failure(() => engine.list({})),
      /^E_ENGINE_TIMEOUT environment Cannot list containers: not done within 300 ms/,
    );
    const reason = new Error("drain");
    assertEquals(await assertRejects(() => engine.list({}, AbortSignal.abort(reason)), Error), reason);
    release.resolve();
  }, { requestTimeoutMs: 300 });
});

Deno.test("the Podman adapter rejects malformed responses", async () => {
  const bodies = ["", "{", "null", "{}", '[{"Id": 1}]', '[{"Id": "a", "Names": [], "State": "running"}]'];
  for (const body of bodies) {
    await answered(() => new Response(body), async (engine) => {
      assertMatch(await failure(() => engine.list({})), /^E_ENGINE_ANSWER internal Cannot /, body);
    });
  }
});

for (const extra of [-1, 0, 1]) {
  Deno.test(`the Podman adapter checks a size of the limit${extra === 0 ? "" : extra < 0 ? " less one" : " and one"}`, async () => {
    const body = `[${" ".repeat(PODMAN_ANSWER_MAX_BYTES - 2 + extra)}]`;
    await answered(() => new Response(body), async (engine) => {
      const patient = () => engine.list({}, AbortSignal.timeout(30_000));
      if (extra <= 0) assertEquals(await patient(), []);
      else assertMatch(await failure(patient), /^E_ENGINE_ANSWER internal .* larger than \d+ bytes/);
    });
  });
}

Deno.test("the Podman adapter recognizes the refusals of each Podman version", async () => {
  const refused = (status: number, message: string) =>
    Response.json({ cause: "x", message, response: status }, { status });
  const words: readonly [string, number, string][] = [
    [
      "E_ENGINE_NAME_TAKEN",
      500,
      'creating container storage: the container name "web.app" is already in use by c0ffee',
    ],
    ["E_ENGINE_NAME_TAKEN", 409, "name web.app already in use: container already exists"],
    ["E_ENGINE_NAME_TAKEN", 500, "renaming container c0ffee: UNIQUE constraint failed: ContainerConfig.Name"],
    ["E_ENGINE_NO_IMAGE", 500, "localhost/app:1: image not known"],
    ["E_ENGINE_NO_IMAGE", 404, "No such image: localhost/app:1"],
    ["E_ENGINE_NO_CONTAINER", 404, 'no container with name or ID "web.app" found: no such container'],
    ["E_ENGINE_REFUSED", 500, "rootlessport listen tcp 0.0.0.0:80: bind: address already in use"],
    ["E_ENGINE_REFUSED", 500, "crun: executable file `/bin/none` not found in $PATH: No such file or directory"],
  ];
  for (const [code, status, text] of words) {
    const answer = ({ url }: Request) =>
      url.endsWith("/version") ? Response.json({ Version: "4.3.1" }) : refused(status, text);
    await answered(answer, async (engine) => {
      assertEquals(await failure(() => engine.create(SPEC)), `${code} policy Cannot create web.app: ${text}`);
    });
  }
  await answered(() => new Response("<html>", { status: 502 }), async (engine) => {
    assertEquals(await failure(() => engine.start("a")), "E_ENGINE_REFUSED policy Cannot start a: <html>");
  });
});

Deno.test("the Podman adapter reads a pull's result from the end of its stream", async () => {
  const streams: readonly [string, RegExp | null][] = [
    ['{"stream":"Trying to pull"}\n{"images":["a"],"id":"a"}\n', null],
    ['{"images":["a"],"id":"a"}', null],
    [
      '{"stream":"Trying"}\n{"error":"manifest unknown"}\n',
      /E_ENGINE_PULL environment Cannot pull r\.io\/a:1: manifest unknown/,
    ],
    ['{"error":"first"}\n{"error":"last"}\n', /last/],
    ['{"stream":"Trying"}\n', /response ended without a result/],
    ["not JSON\n", /response ended/],
    ["", /response ended/],
  ];
  for (const [body, expected] of streams) {
    await answered(() => new Response(body), async (engine) => {
      const pull = () => engine.imageStore.pull("r.io/a:1", AbortSignal.timeout(30_000));
      if (expected === null) await pull();
      else assertMatch(await failure(pull), expected, body);
    });
  }
  await answered(() => Response.json({ message: "invalid reference" }, { status: 400 }), async (engine) => {
    assertMatch(
      await failure(() => engine.imageStore.pull("r.io/a:1", AbortSignal.timeout(30_000))),
      /invalid reference/,
    );
  });
});

Deno.test("the Podman adapter ends a hung pull on timeout or abort, and closes the connection", async () => {
  const opened: AbortSignal[] = [];
  await answered((request) => {
    if (request.method === "GET") return new Response("{}");
    opened.push(request.signal);
    const stream = new ReadableStream({
      start: (controller) => controller.enqueue(new TextEncoder().encode('{"stream":"x"}\n')),
    });
    return new Response(stream);
  }, async (engine) => {
    assertMatch(
      await failure(() => engine.imageStore.pull("r.io/a:1", AbortSignal.timeout(30_000))),
      /^E_ENGINE_TIMEOUT/,
    );
    const ending = new AbortController();
    const pulling = engine.imageStore.pull("r.io/a:1", ending.signal);
    const reason = new Error("drain");
    ending.abort(reason);
    assertEquals(await assertRejects(() => pulling, Error), reason);
  }, { pullTimeoutMs: 1_000 });
  assertEquals(opened.length > 0, true);
});

Deno.test("the Podman adapter pulls an image that it cannot inspect, but needs proof to call an ID damaged", async () => {
  const failing = (message: string) => () => Response.json({ message }, { status: 500 });
  await answered(failing("runtime error: invalid memory address or nil pointer dereference"), async (engine) => {
    assertEquals(await engine.imageStore.imageId("r.io/a:1"), null);
    assertMatch(await failure(() => engine.imageStore.imageId("c0ffee")), /^E_ENGINE_REFUSED /);
  });
  await answered(failing("readlink /storage/overlay/l: invalid argument"), async (engine) => {
    assertEquals(await engine.imageStore.imageId("c0ffee"), null);
  });
});

const refusal = (message: string) => Response.json({ message }, { status: 500 });

/** The sysctls of each request that it takes to create a container, on a device with this kernel and this oddity. */
async function sysctlsSent(changes: Partial<ContainerSpec>, KernelVersion: string, oddity?: "host" | "read-only") {
  const sent: unknown[] = [];
  await answered(async (request) => {
    const action = new URL(request.url).pathname.split("/").at(-1);
    if (action === "version") return Response.json({ Version: "5.4.2", KernelVersion });
    if (action === "info") return Response.json({ store: { graphRoot: "/dev/shm", graphDriverName: "vfs" } });
    if (action === "init" && oddity === "read-only") {
      return refusal("crun: open `/proc/sys/net/ipv4/ip_unprivileged_port_start`: Read-only file system");
    }
    if (action !== "create") return new Response(null, { status: 204 });
    const { name, netns, sysctl } = await request.json();
    if (name === SPEC.name) sent.push(sysctl);
    const isRefused = sysctl && !netns && oddity === "host";
    if (isRefused) return refusal("sysctl net.x=0 can't be set since Network Namespace set to host");
    return Response.json({ Id: "1" }, { status: 201 });
  }, async (engine) => void await engine.create({ ...SPEC, ...changes }));
  return sent;
}

Deno.test("the Podman adapter opens low ports only in a container's own network", async () => {
  const from = (port: string) => ({ "net.ipv4.ip_unprivileged_port_start": port });
  assertEquals(await sysctlsSent({}, "4.11.0"), [from("0")]);
  assertEquals(await sysctlsSent({ sysctls: from("1024") }, "6.1.0"), [from("1024")]);
  assertEquals(await sysctlsSent({}, "4.10.17"), [undefined]);
  assertEquals(await sysctlsSent({ networkMode: "host" }, "6.1.0"), [undefined]);
  assertEquals(await sysctlsSent({}, "6.1.0", "host"), [from("0"), undefined]);
  assertEquals(await sysctlsSent({}, "6.1.0", "read-only"), [undefined]);
});

Deno.test("the Podman adapter waits for pasta to release a port, but tries no other failed start again", async () => {
  const messages = [
    "pasta failed with exit code 1: Failed to bind port 80 (Address already in use)",
    "no such program",
  ];
  await answered((request) => {
    if (!request.url.endsWith("/start")) return new Response(null, { status: 404 });
    const message = messages.shift();
    return message === undefined ? new Response(null, { status: 204 }) : refusal(message);
  }, async (engine) => assertMatch(await failure(() => engine.start("1")), /no such program$/));
});

Deno.test("the Podman adapter finds a kill at the memory limit in the events of Podman 4, which marks none", async () => {
  const listed = { Id: "1", Names: ["web.app"], State: "running", StartedAt: 200, ExitedAt: 199, ExitCode: 0 };
  const inspected = {
    RestartCount: 2,
    State: { Status: "running", ExitCode: 0, OOMKilled: false },
    HostConfig: { RestartPolicy: { Name: "always" }, Memory: 16 * 1_024 * 1_024 },
  };
  const died = (code: string) => JSON.stringify({ status: "died", Actor: { Attributes: { containerExitCode: code } } });
  for (const [codes, expected] of [[["1", "137"], "likely"], [["137", "1"], undefined], [[], "possible"]] as const) {
    await answered(({ url }) => {
      if (url.includes("/events")) return new Response(codes.map(died).join("\n"));
      return Response.json(url.includes("/containers/json") ? [listed] : inspected);
    }, async (engine) => assertEquals((await engine.list({}))[0]?.outOfMemory, expected));
  }
});
