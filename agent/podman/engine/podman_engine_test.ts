import { assertEquals, assertRejects } from "@std/assert";
import { containerContent } from "../../../contracts/containers/container_content.ts";
import { inTempDir } from "../../../testing/temp_files.ts";
import { PodmanEngine } from "./podman_engine.ts";

Deno.test("PodmanEngine passes the last failed exit code to the saved lines, after a restart or a stop has replaced it", async () => {
  const folder = await Deno.makeTempDir();
  const path = `${folder}/podman.sock`;
  const container = { Id: "a", Names: ["app"], State: "exited", StartedAt: 1, ExitedAt: 2, ExitCode: 7, Restarts: 1 };
  let refusal = "";
  const server = Deno.serve({ path, onListen() {} }, ({ url }) => {
    if (new URL(url).pathname.endsWith("/containers/json")) return Response.json([container]);
    if (url.endsWith("/start")) return Response.json({ message: refusal }, { status: 500 });
    return Response.json({ message: "no such container" }, { status: 404 });
  });
  try {
    const saved: unknown[] = [];
    const engine = new PodmanEngine(path, { lastWords: { save: async (...given) => void saved.push(given) } });
    await engine.list({});
    // This is how Podman 4.3 lists a container that was stopped between two runs.
    Object.assign(container, { State: "created", ExitCode: 0 });
    await engine.list({});
    await engine.stop("a");
    Object.assign(container, { State: "exited", ExitCode: 137 });
    await engine.list({});
    for (refusal of ["address already in use", "no space left on device"]) {
      await assertRejects(() => engine.start("a"), Error, refusal);
      await engine.list({});
    }
    await engine.remove("a");
    assertEquals(saved, [["a", { failedWith: 7, wasStopped: true }]]);
  } finally {
    await server.shutdown();
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("a stop is repeated if Podman accepts it and restarts a crashing container all the same", async () => {
  const folder = await Deno.makeTempDir();
  const path = `${folder}/podman.sock`;
  let stops = 0;
  const server = Deno.serve({ path, onListen() {} }, ({ url }) => {
    if (url.includes("/stop")) stops++;
    if (!url.endsWith("/json")) return new Response(null, { status: 204 });
    const State = { Status: stops < 2 ? "running" : "exited", ExitCode: 3 };
    return Response.json({ RestartCount: 5, State, HostConfig: { RestartPolicy: { Name: "on-failure" } } });
  });
  try {
    await new PodmanEngine(path).stop("a", true);
    assertEquals(stops, 2);
  } finally {
    await server.shutdown();
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("a container whose start Podman has not recorded starts at the second try", () =>
  inTempDir(async (folder) => {
    const path = `${folder}/podman.sock`;
    const State = { Status: "initialized", ExitCode: 0, StartedAt: "" };
    const inspected = {
      Id: "a",
      Config: {},
      RestartCount: 0,
      State,
      HostConfig: { RestartPolicy: { Name: "always" } },
    };
    await using _server = Deno.serve({ path, onListen() {} }, ({ url }) => {
      if (url.endsWith("/json")) return Response.json(inspected);
      const isStart = url.endsWith("/start");
      if (isStart && State.Status === "initialized") return Response.json({ message: "crun failed" }, { status: 500 });
      State.Status = isStart ? "running" : "exited";
      return new Response(null, { status: 204 });
    });
    const engine = new PodmanEngine(path);
    await assertRejects(() => engine.start("a"), Error, "crun failed");
    await engine.start("a");
    assertEquals(State.Status, "running");
  }));

Deno.test("a stop that Podman answers with an error succeeds only if the container has exited for good", () =>
  inTempDir(async (folder) => {
    const path = `${folder}/podman.sock`;
    const State = { Status: "running", ExitCode: 0 };
    const HostConfig = { RestartPolicy: { Name: "always" } };
    const inspected = { RestartCount: 0, State, Config: { StopTimeout: 0 }, HostConfig };
    const message = "kill network process: permission denied";
    await using _server = Deno.serve(
      { path, onListen() {} },
      ({ url }) => url.endsWith("/json") ? Response.json(inspected) : Response.json({ message }, { status: 500 }),
    );
    const engine = new PodmanEngine(path);
    for (State.Status of ["running", "stopping"]) await assertRejects(() => engine.stop("a"), Error, message);
    State.Status = "stopped";
    await assertRejects(() => engine.stop("a"), Error, "keeps restarting");
    State.Status = "exited";
    await engine.stop("a");
  }));

Deno.test("the default host name yields to the spec's own, and to the device's where Podman uses that", () =>
  inTempDir(async (folder) => {
    const path = `${folder}/podman.sock`;
    let sharesHostname = false;
    await using _server = Deno.serve({ path, onListen() {} }, async (request) => {
      if (request.url.endsWith("/info")) {
        return Response.json({ store: { graphRoot: "/dev/shm", graphDriverName: "" } });
      }
      if (!request.url.endsWith("/create")) return Response.json({ Version: "5.4.2" });
      const { hostname } = await request.json();
      const message = "cannot set hostname when running in the host UTS namespace: invalid configuration";
      if (hostname && sharesHostname) return Response.json({ message }, { status: 500 });
      return Response.json({ Id: hostname ?? "device" }, { status: 201 });
    });
    const spec = { ...containerContent({ name: "app", image: "app:1" }), name: "app", defaultHostname: "default" };
    const engine = new PodmanEngine(path);
    assertEquals(await engine.create(spec), "default");
    assertEquals(await engine.create({ ...spec, hostname: "own" }), "own");
    assertEquals(await engine.create({ ...spec, networkMode: "host" }), "device");
    sharesHostname = true;
    assertEquals(await engine.create(spec), "device");
  }));

Deno.test("a container's label tells whether another Podman has created it, also with the suffix of 0.5.0", () =>
  inTempDir(async (folder) => {
    const path = `${folder}/podman.sock`;
    let Version = "5.4.2";
    let labels: Record<string, string> = {};
    await using _server = Deno.serve({ path, onListen() {} }, async (request) => {
      if (request.url.endsWith("/info")) {
        return Response.json({ store: { graphRoot: "/dev/shm", graphDriverName: "" } });
      }
      if (request.url.endsWith("/exists")) return new Response(null, { status: 204 });
      if (!request.url.endsWith("/create")) return Response.json({ Version });
      labels = (await request.json()).labels;
      return Response.json({ Id: "a" }, { status: 201 });
    });
    const network = { name: "shared", labels: {}, names: [], address: "10.89.0.2" };
    const engine = new PodmanEngine(path);
    await engine.create({ ...containerContent({ name: "app", image: "app:1" }), name: "app", network });
    assertEquals(Object.values(labels), ["5.4.2"]);
    assertEquals(await engine.isFromOtherVersion({ labels }), false);
    const suffixed = Object.fromEntries(Object.keys(labels).map((name) => [name, "5.4.2+static-address"]));
    assertEquals(await engine.isFromOtherVersion({ labels: suffixed }), false);
    Version = "5.8.0";
    assertEquals(await engine.isFromOtherVersion({ labels }), true);
  }));
