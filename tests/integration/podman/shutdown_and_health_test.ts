/** The script that stops containers at shutdown, and checks that hang, on a real Podman. The lab adds the real systemd. */
import { assertEquals } from "@std/assert";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { containerSpec } from "../../../agent/workloads/container_labels.ts";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;

function podmanTest(name: string, story: (service: PodmanService, engine: PodmanEngine) => Promise<void>): void {
  Deno.test(`${name}${skipped}`, { ignore: missing !== undefined }, async () => {
    const service = await PodmanService.start();
    try {
      await story(service, new PodmanEngine(service.socket));
    } finally {
      await service.close();
    }
  });
}

/** Starts a container as the agent would. It sees the folder `tmp` of the service as `/out`. */
async function start(service: PodmanService, engine: PodmanEngine, name: string, more: Partial<WorkloadContainer>) {
  const volumes = [{ type: "bind" as const, source: `${service.directory}/tmp`, target: "/out" }];
  const owner = {
    deviceId: "device-1",
    deploymentId: "1",
    deployment: "web",
    container: name,
    generation: 1,
    specs: {},
  };
  const id = await engine.create(containerSpec({ name, image: service.image, volumes, ...more }, owner, name));
  await engine.start(id);
  return id;
}

/** Runs the script while systemd is in this state, and returns what it logs. */
async function stopContainers({ directory }: PodmanService, state: string): Promise<string> {
  const script = `
    mkdir -p runtime/podman
    ln -sf "$PWD/podman.sock" runtime/podman/
    systemctl() { echo ${state}; }
    . "$0"`;
  const { code, stdout } = await new Deno.Command("sh", {
    args: ["-c", script, `${REPOSITORY_ROOT}/deploy/containers/stop-containers.sh`],
    cwd: directory,
    env: { XDG_RUNTIME_DIR: `${directory}/runtime`, HOME: directory },
    stderr: "inherit",
  }).output();
  assertEquals(code, 0);
  return new TextDecoder().decode(stdout);
}

/** Starts a container that runs `onStop` for each stop signal. */
async function startTrapping(
  service: PodmanService,
  engine: PodmanEngine,
  name: string,
  onStop: string,
  more: Partial<WorkloadContainer> = {},
): Promise<string> {
  const command = ["/bin/sh", "-c", `trap '${onStop}' TERM; : >/out/${name}; while :; do sleep 999 & wait; done`];
  const id = await start(service, engine, name, { command, ...more });
  // The first process of a container ignores a signal for which it has no trap yet.
  await waitUntil(`the trap of ${name}`, () => Deno.stat(`${service.directory}/tmp/${name}`).catch(() => null));
  return id;
}

podmanTest("only a shutdown stops containers, each before those that it needs", async (service, engine) => {
  const recorder = (name: string, delayS: number, ...needs: string[]) =>
    startTrapping(service, engine, name, `sleep ${delayS}; echo ${name} >>/out/stops; exit`, {
      dependsOn: needs.map((name) => ({ name })),
    });
  // A dependency that has restarted is younger than those that need it.
  await recorder("web", 1, "cache", "api");
  await recorder("api", 0.5, "db");
  await recorder("db", 0);
  const running = async () => (await engine.list({})).filter(({ state }) => state !== "exited").length;
  await stopContainers(service, "running");
  assertEquals(await running(), 3);

  await start(service, engine, "crashing", { command: ["/bin/sh", "-c", "exit 1"] });
  await stopContainers(service, "stopping");
  assertEquals(await Deno.readTextFile(`${service.directory}/tmp/stops`), "web\napi\ndb\n");
  assertEquals(await running(), 0);
});

podmanTest("at a shutdown, a slow stop delays no container of another chain", async (service, engine) => {
  const awaitDatabase = "until [ -e /out/stops ]; do sleep 0.1; done; echo worker >>/out/stops; exit";
  await startTrapping(service, engine, "worker", awaitDatabase, { stopTimeoutSeconds: 31 });
  await startTrapping(service, engine, "api", "exit", { dependsOn: [{ name: "db" }] });
  await startTrapping(service, engine, "db", "echo db >>/out/stops; exit");
  await stopContainers(service, "stopping");
  assertEquals(await Deno.readTextFile(`${service.directory}/tmp/stops`), "db\nworker\n");
});

podmanTest("a shutdown logs the container that it has to kill", async (service, engine) => {
  await startTrapping(service, engine, "deaf", ":", { stopTimeoutSeconds: 1 });
  const log = await stopContainers(service, "stopping");
  assertEquals(log, "killed deaf, which did not stop within its stopTimeoutSeconds of 1\n");
});

podmanTest("a shutdown signals no container again, and kills one whose timer is lost", async (service, engine) => {
  const stops = () => Deno.readTextFile(`${service.directory}/tmp/stops`).catch(() => "");
  const settings = { stopTimeoutSeconds: 3, dependsOn: [{ name: "db" }] };
  const api = await startTrapping(service, engine, "api", "echo api >>/out/stops", settings);
  await startTrapping(service, engine, "db", "echo db >>/out/stops; exit");
  // A timer that is far too long stands in for one that Podman has lost.
  const earlierStop = service.podman("stop", "--time", "600", api);
  await waitUntil("the first signal", async () => await stops() !== "");
  const log = await stopContainers(service, "stopping");
  await earlierStop;
  assertEquals(log, "killed api, which did not stop within its stopTimeoutSeconds of 3\n");
  assertEquals(await stops(), "api\ndb\n");
});

podmanTest("a container is unhealthy while its checks hang, and healthy once one passes", async (service, engine) => {
  const check = "until [ -e /out/thawed ]; do sleep 0.1; done";
  const healthCheck = { command: ["/bin/sh", "-c", check], intervalSeconds: 1, timeoutSeconds: 2, retries: 1 };
  const id = await start(service, engine, "app", { command: ["/bin/sleep", "999"], healthCheck });
  const health = async () => (await engine.list({}))[0]?.health;
  const hanging = service.podman("healthcheck", "run", id);
  try {
    await waitUntil("the container to be unhealthy", async () => await health() === "unhealthy", 60_000, 500);
  } finally {
    await Deno.writeTextFile(`${service.directory}/tmp/thawed`, "");
    await hanging;
  }
  await waitUntil("the container to be healthy", async () => {
    await service.podman("healthcheck", "run", id);
    return await health() === "healthy";
  }, 60_000);
});
