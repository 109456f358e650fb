/** The real agent as a process, with a real broker and a real Podman. */
import { assert, assertEquals, assertNotMatch } from "@std/assert";
import { DRAIN_MUTATION_TIMEOUT_MS } from "../../../agent/config.ts";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import type { EngineContainer } from "../../../agent/podman/port.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { deviceSecretKey, registryOf, valuesDigest } from "../../../contracts/containers/secrets.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { OPERATOR, ProcessDevice, SECOND_ID } from "../../../testing/agent/agent_process.ts";
import { succeeds } from "../../../testing/fleetctl/run_command.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;
const LONG = ["/bin/sh", "-c", "trap 'exit 0' TERM; while :; do sleep 60 & wait; done"];

interface Setting {
  readonly fixture: ProcessDevice;
  readonly podman: PodmanService;
  readonly desired: DesiredStateWriter;
  readonly list: () => Promise<EngineContainer[]>;
}

function settingsFor({ socket }: PodmanService) {
  return {
    podman: { enabled: true, socket },
    bounds: {
      workloadResyncMs: 1_000,
      workloadRetryMinMs: 200,
      workloadRetryMaxMs: 1_000,
      containerProvenMs: 500,
      // Nothing here waits for an upgrade or a lost broker.
      heartbeatIntervalMs: 1_000,
      natsWatchHeartbeatMs: 5_000,
      updaterPollIdleMs: 5_000,
    },
  };
}

function podmanTest(name: string, test: (setting: Setting) => Promise<void>): void {
  Deno.test({
    name: `agent process with Podman: ${name}${skipped}`,
    ignore: missing !== undefined,
    fn: () =>
      ProcessDevice.use(async (fixture) => {
        const podman = await PodmanService.start();
        try {
          await fixture.configure(settingsFor(podman));
          const engine = new PodmanEngine(podman.socket);
          const list = async () => (await engine.list({})).sort((a, b) => a.name < b.name ? -1 : 1);
          await test({ fixture, podman, desired: new DesiredStateWriter(fixture.operator), list });
        } finally {
          await podman.close();
        }
      }),
  });
}

const app = (changes: Parameters<typeof containerOf>[1] = {}) =>
  containerOf("app", { command: LONG, stopTimeoutSeconds: 2, ...changes });
const brief = (containers: readonly EngineContainer[]) =>
  containers.map(({ id, name, startedAtS }) => ({ id, name, startedAtS }));

podmanTest(
  "containers are created, changed and removed; restarts and kills of the agent touch nothing",
  async (setting) => {
    const { desired, fixture, list, podman } = setting;
    await podman.podman("run", "--detach", "--name=foreign", podman.image, ...LONG);
    const registered = podman.registry.add("shop/app", podman.layer);
    await Deno.mkdir(`${podman.directory}/data`);
    const volumes = [
      { type: "bind", source: `${podman.directory}/data`, target: "/data", readOnly: false },
      { type: "named", source: "kept", target: "/kept" },
    ] as const;
    const command = ["/bin/sh", "-c", `echo "$GREETING" > /data/said; ${LONG[2]}`];
    await desired.write([
      entryDocument(1, [app({ image: registered, command, env: { GREETING: "hello" }, volumes: [...volumes] })]),
      entryDocument(2, [app(), { ...app(), name: "side", restartPolicy: "no", command: ["/bin/true"] }]),
    ]);
    let agent = await fixture.startReady();
    await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready"]);
    // A job counts as ready while it runs.
    await waitUntil("the end of the job", async () => (await list()).at(-1)?.phase === "exited");
    assertEquals((await list()).map(({ name, phase }) => `${name} ${phase}`), [
      "foreign running",
      "web-1.app running",
      "web-2.app running",
      "web-2.side exited",
    ]);
    await waitUntil(
      "what it says",
      async () => await Deno.readTextFile(`${podman.directory}/data/said`).catch(() => "") === "hello\n",
    );
    const before = brief(await list());
    assertEquals(await agent.stop(), 0);
    agent = await fixture.startReady();
    agent.kill("SIGKILL");
    await agent.end();
    agent = await fixture.startReady();
    await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready"]);
    assertEquals(brief(await list()), before);
    await desired.write([
      entryDocument(1, [app({ image: registered, env: { GREETING: "bye" }, command, volumes: [...volumes] })], 2),
    ]);
    await untilReported(fixture.operator, ["web-1 2 ready"]);
    const after = brief(await list());
    assertEquals(after.map(({ name }) => name), ["foreign", "web-1.app"]);
    assertEquals(after[0], before[0]);
    assert(after[1]?.id !== before[1]?.id);
    await desired.write([]);
    await untilReported(fixture.operator, []);
    assertEquals((await list()).map(({ name }) => name), ["foreign"]);
    // The named volume stays for good, and the image's own waits for the deployment's return.
    const left = (await podman.podman("volume", "ls", "--quiet")).stdout.trim().split("\n");
    assertEquals([left.length, left.includes("kept")], [2, true]);
    assertEquals(await agent.stop(), 0);
  },
);

podmanTest(
  "an unavailable image and a missing program do not affect their running neighbour",
  async (setting) => {
    const { desired, fixture, podman } = setting;
    await desired.write([
      entryDocument(1, [app({ image: `${podman.registry.host}/none:1` })]),
      entryDocument(2, [app({ command: ["/bin/none"] })]),
      entryDocument(3, [app()]),
    ]);
    const agent = await fixture.startReady();
    const reported = await untilReported(fixture.operator, [
      "web-1 1 failed ImageUnavailable",
      "web-2 1 failed StartFailed",
      "web-3 1 ready",
    ]);
    const errors = reported.map(({ error = "", name }) => `${name}: ${error}`).sort();
    assert(errors[0]?.includes("Cannot pull"), errors[0]);
    assert(errors[1]?.includes("/bin/none"), errors[1]);
    podman.registry.add("none", podman.layer);
    await desired.write([
      entryDocument(1, [app({ image: `${podman.registry.host}/none:1` })]),
      entryDocument(3, [app()]),
    ]);
    await untilReported(fixture.operator, ["web-1 1 ready", "web-3 1 ready"]);
    assertEquals(await agent.stop(), 0);
  },
);

podmanTest("a change that fails to run leaves the previous container running, and its last words", async (setting) => {
  const { desired, fixture, list, podman } = setting;
  await Deno.writeTextFile(`${podman.directory}/secret`, "hunter2\n");
  await podman.podman("secret", "create", "key", `${podman.directory}/secret`);
  const words = "echo wrong password $(cat /run/secrets/key); printf '%020000d\\n' 0; printf fatal; exit 3";
  // A health check that has no verdict keeps the startup check open, however late the container exits.
  const healthCheck = { command: ["/bin/sh", "-c", "exit 1"], startPeriodSeconds: 600 };
  const dying = { command: ["/bin/sh", "-c", words], secrets: [{ name: "key" }], healthCheck };
  await desired.write([entryDocument(1, [app({ command: ["/bin/sh", "-c", `echo one; echo two; ${LONG[2]}`] })])]);
  const agent = await fixture.startReady();
  await untilReported(fixture.operator, ["web-1 1 ready"]);
  const before = (await list()).map(({ labels }) => labels);
  const broken = [
    { reason: "StartFailed", error: "/bin/srve", changes: { command: ["/bin/srve"] } },
    { reason: "StartFailed", error: "nobody-here", changes: { user: "nobody-here" } },
    { reason: "ContainerFailed", error: "code 3", changes: dying },
  ];
  for (const [index, { changes, error, reason }] of broken.entries()) {
    await desired.write([entryDocument(1, [app({ ...changes, restartPolicy: "no" })], index + 2)]);
    const [status] = await untilReported(fixture.operator, [`web-1 ${index + 2} failed ${reason}`]);
    assert(status?.error?.includes(error), status?.error);
    assertEquals(
      (await list()).map(({ labels, phase }) => [labels, phase]),
      before.map((labels) => [labels, "running"]),
    );
  }
  await Deno.writeTextFile(`${fixture.root}/login`, OPERATOR.password, { mode: 0o600 });
  const logs = `--server ${fixture.nats.url} --user operator --password-file ${fixture.root}/login logs ${DEVICE_ID}`;
  assertEquals(await succeeds(`${logs} web-1/app -p`), `wrong password [redacted]\n${"0".repeat(4_095)}…\nfatal\n`);
  await waitUntil("the output", async () => await succeeds(`${logs} web-1/app --since 1h`) === "one\ntwo\n");
  assertEquals(await succeeds(`${logs} web-1/app --tail 1`), "two\n");
  assertEquals(await succeeds(`${logs} web-1/app --since 0`), "");
  assert((await succeeds(logs)).includes("new container failed, rolled back"));
  assertEquals(await agent.stop(), 0);
});

podmanTest(
  "a stack that keeps crashing goes back to its images and volumes, though its tag has moved",
  async (setting) => {
    const { desired, fixture, list, podman } = setting;
    const image = podman.registry.add("shop/app", podman.layer);
    const old = [app({ image }), { ...app({ image }), name: "cache" }];
    await desired.write([entryDocument(1, old)]);
    const agent = await fixture.startReady();
    await untilReported(fixture.operator, ["web-1 1 ready"]);
    await podman.podman("exec", "web-1.cache", "/bin/sh", "-c", "echo kept >/anonymous/file");
    const shown = async () =>
      (await list()).map(({ imageId, labels, name, phase }) => ({ imageId, labels, name, phase }));
    const before = await shown();
    podman.registry.add("shop/app", [podman.layer, new Uint8Array(1_024)]);
    // It crashes only once it has passed its startup check, and then slowly enough for the agent to see each crash.
    const command = ["/bin/sh", "-c", "sleep 2; until [ -e /told/crash ]; do sleep 0.1; done; exit 1"];
    // A workload that can write to a volume is not taken back.
    const volumes = [{ type: "bind" as const, source: `${podman.directory}/tmp`, target: "/told", readOnly: true }];
    const crashing = app({ image, pullPolicy: "always", command, volumes });
    await desired.write([entryDocument(1, [crashing, { ...app(), name: "store" }], 2)]);
    await untilReported(fixture.operator, ["web-1 2 ready"]);
    await Deno.writeTextFile(`${podman.directory}/tmp/crash`, "");
    await untilReported(fixture.operator, ["web-1 2 failed RolledBack"], undefined, 120_000);
    assertEquals(await shown(), before);
    assertEquals(
      (await podman.podman("exec", "web-1.cache", "/bin/sh", "-c", "read line </anonymous/file; echo $line")).stdout
        .trim(),
      "kept",
    );
    assertEquals(await agent.stop(), 0);
  },
);

podmanTest("an agent stopped at any moment of a change leaves a running container", async (setting) => {
  const { desired, fixture, list, podman } = setting;
  await desired.write([entryDocument(1, [app()])]);
  let agent = await fixture.startReady();
  await untilReported(fixture.operator, ["web-1 1 ready"]);
  for (const [index, moment] of ["create", "died", "start"].entries()) {
    const happened = await podman.watch(moment);
    await desired.write([entryDocument(1, [app({ env: { ROUND: `${index}` } })], index + 2)]);
    await happened();
    assertEquals(await agent.stop(), 0);
    assertEquals((await list()).filter(({ phase }) => phase === "running").length, 1, `told to end at ${moment}`);
    agent = await fixture.startReady();
    await untilReported(fixture.operator, [`web-1 ${index + 2} ready`]);
    assertEquals((await list()).map(({ name, phase }) => `${name} ${phase}`), ["web-1.app running"]);
  }
  assertEquals(await agent.stop(), 0);
});

podmanTest("a drain during a pull ends soon, and the next agent continues", async ({ desired, fixture, podman }) => {
  const release = Promise.withResolvers<void>();
  podman.registry.hold = release.promise;
  const image = podman.registry.add("big", podman.layer);
  await desired.write([entryDocument(1, [app({ image })])]);
  let agent = await fixture.startReady();
  await untilReported(fixture.operator, ["web-1 1 progressing Pulling"]);
  await waitUntil("the pull", () => podman.registry.requests.some((request) => request.includes("/blobs/")));
  // An agent that waited for the pull would be killed before its drain had timed out.
  assertEquals(await agent.stop(DRAIN_MUTATION_TIMEOUT_MS / 2), 0);
  release.resolve();
  podman.registry.hold = null;
  agent = await fixture.startReady();
  await untilReported(fixture.operator, ["web-1 1 ready"]);
  assertEquals(await agent.stop(), 0);
});

podmanTest(
  "the next agent finishes a change that was killed at any moment",
  async (setting) => {
    const { desired, fixture, list } = setting;
    // A replacement takes about 400 ms here; the stops are spread over that time.
    const momentsMs = [0, 40, 90, 150, 220, 300, 400, 520];
    await desired.write([entryDocument(1, [app()]), entryDocument(2, [app()])]);
    let agent = await fixture.startReady();
    await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready"]);
    const kept = brief(await list()).find(({ name }) => name === "web-2.app");
    for (const [index, delayMs] of momentsMs.entries()) {
      await desired.write([
        entryDocument(1, [app({ env: { ROUND: `${index}` } })], index + 2),
        entryDocument(2, [app()]),
      ]);
      await new Promise((resolve) => setTimeout(resolve, delayMs));
      agent.kill("SIGKILL");
      await agent.end();
      agent = await fixture.startReady();
      await untilReported(fixture.operator, [`web-1 ${index + 2} ready`, "web-2 1 ready"]);
      const containers = await list();
      assertEquals(containers.map(({ name, phase }) => `${name} ${phase}`), ["web-1.app running", "web-2.app running"]);
      assertEquals(brief(containers)[1], kept);
    }
    assertEquals(await agent.stop(), 0);
  },
);

podmanTest(
  "a restart of Podman's service loses no container",
  async ({ desired, fixture, list, podman }) => {
    await desired.write([entryDocument(1, [app()])]);
    const agent = await fixture.startReady();
    await untilReported(fixture.operator, ["web-1 1 ready"]);
    const before = brief(await list());
    await podman.kill();
    await waitUntil(
      "blocked",
      async () => (await fixture.beat())?.blocked?.startsWith("podman: Cannot list containers") === true,
      30_000,
    );
    await podman.restart();
    await desired.write([entryDocument(1, [app()], 2)]);
    await untilReported(fixture.operator, ["web-1 2 ready"]);
    assertEquals(brief(await list()), before);
    assertEquals(await agent.stop(), 0);
  },
);

podmanTest("a crash loop is stopped for a backoff, and an unhealthy container is restarted", async (setting) => {
  const { desired, fixture, list, podman } = setting;
  const healthCheck = { command: ["/bin/sh", "-c", "exit 1"], intervalSeconds: 1, retries: 1, restart: true };
  await desired.write([
    entryDocument(1, [app({ command: ["/bin/sh", "-c", "exit 3"] })]),
    entryDocument(2, [app({ healthCheck })]),
  ]);
  await fixture.startReady();
  // Between two runs a container is `stopped`; it is `exited` only once Podman no longer restarts it.
  await waitUntil("the backoff", async () => (await list())[0]?.state === "exited", 60_000);
  await untilReported(fixture.operator, ["web-1 1 failed ContainerRestarts", "web-2 1 progressing ContainerStarting"]);
  const sick = (await list())[1];
  await waitUntil("the restart", async () => {
    await podman.podman("healthcheck", "run", "web-2.app");
    const now = (await list())[1];
    return now?.id === sick?.id && now?.phase === "running" && now.startedAtS !== sick?.startedAtS;
  }, 60_000);
});

podmanTest("secrets and a registry login are delivered, rotated and removed", async (setting) => {
  const { desired, fixture, list, podman } = setting;
  const image = podman.registry.add("private/app", podman.layer);
  podman.registry.login = "fleet:hunter3";
  const deliver = (version: string, document: object) =>
    fixture.put(BUCKETS.deviceSecrets, deviceSecretKey(DEVICE_ID, version), { schema: 1, ...document });
  const command = ["/bin/sh", "-c", `echo $KEY $(cat /run/secrets/key /run/secrets/local) >/out/seen; ${LONG[2]}`];
  const secrets = [{ name: "key" }, { name: "key", env: "KEY" }, { name: "local" }];
  const volumes = [{ type: "bind" as const, source: `${podman.directory}/tmp`, target: "/out" }];
  const entry = { ...entryDocument(1, [app({ image, command, secrets, volumes })]), schema: 4 };
  const desire = (key: string, login: string) =>
    desired.write([{ ...entry, values: { secrets: { key } }, logins: { [registryOf(image)]: login } }]);
  const untilSeen = (text: string) =>
    waitUntil(
      text,
      async () => await Deno.readTextFile(`${podman.directory}/tmp/seen`).catch(() => "") === text,
      60_000,
    );
  const { secretStore } = new PodmanEngine(podman.socket);
  await secretStore.create("local", new TextEncoder().encode("+mine"));
  await deliver("a1", { base64: btoa("hunter1") });
  await deliver("a2", { base64: btoa("hunter2") });
  await deliver("b1", { username: "fleet", password: "hunter0" });
  await deliver("b2", { username: "fleet", password: "hunter3" });
  await desire("a1", "b1");
  const agent = await fixture.startReady();
  const refused = await untilReported(fixture.operator, ["web-1 1 failed ImageUnavailable"]);
  await desire("a1", "b2");
  await untilSeen("hunter1 hunter1+mine\n");
  await desire("a2", "b2");
  await untilSeen("hunter2 hunter2+mine\n");
  const ready = await waitUntil("the report of the new secret", async () => {
    const [status] = await untilReported(fixture.operator, ["web-1 1 ready"]);
    return status?.values === valuesDigest({ secrets: { key: "a2" } }) && status;
  });
  const kept = await Deno.readTextFile(managedPaths(fixture.root).keptWorkloads);
  assertNotMatch(JSON.stringify([refused, ready, await list(), kept, agent.output]), /hunter|aHVudGVy/);
  await desired.write([]);
  await waitUntil("only the device's own secret", async () => `${await secretStore.names()}` === "local", 60_000);
  assertEquals(await agent.stop(), 0);
});

podmanTest("a new id takes over containers and volumes, and removes the old id's secrets", async (setting) => {
  const { desired, fixture, list, podman } = setting;
  const image = podman.registry.add("shop/app", podman.layer);
  const plain = entryDocument(1, [app({ image, command: ["/bin/sh", "-c", `echo hello; ${LONG[2]}`] })]);
  const volumes = [{ type: "named" as const, source: "data", target: "/data" }];
  const late = entryDocument(3, [app({ image })]);
  async function withSecret(deviceId: string, key: string) {
    await fixture.put(BUCKETS.deviceSecrets, deviceSecretKey(deviceId, key), { schema: 1, base64: btoa(key) });
    const entry = entryDocument(2, [app({ image, volumes, secrets: [{ name: "key", env: "KEY" }] })]);
    return { ...entry, schema: 4, values: { secrets: { key } } };
  }
  const shell = async (name: string, script: string) =>
    (await podman.podman("exec", name, "/bin/sh", "-c", script)).stdout.trim();
  await desired.write([plain, await withSecret(DEVICE_ID, "a1"), late]);
  let agent = await fixture.startReady();
  await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready", "web-3 1 ready"]);
  await shell("web-2.app", "echo one >/anonymous/file; echo two >/data/file");
  await shell("web-3.app", "echo three >/anonymous/file");
  const [untouched] = brief(await list());
  assertEquals(await agent.stop(), 0);

  await fixture.configure({ ...settingsFor(podman), deviceId: SECOND_ID });
  const anew = new DesiredStateWriter(fixture.operator, SECOND_ID);
  const entries = [plain, await withSecret(SECOND_ID, "b1")];
  await anew.write(entries);
  agent = await fixture.startReady();
  await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready"], SECOND_ID);
  const { secretStore } = new PodmanEngine(podman.socket);
  await waitUntil("only the new secret", async () => /^key[^,]*-b1$/.test(`${await secretStore.names()}`), 60_000);
  assertEquals((await list()).map(({ name }) => name), ["web-1.app", "web-2.app"]);
  assertEquals(brief(await list())[0], untouched);
  assertEquals(await shell("web-2.app", "read a </anonymous/file; read b </data/file; echo $a $b $KEY"), "one two b1");
  await Deno.writeTextFile(`${fixture.root}/login`, OPERATOR.password, { mode: 0o600 });
  const login = `--server ${fixture.nats.url} --user operator --password-file ${fixture.root}/login`;
  assertEquals(await succeeds(`${login} logs ${SECOND_ID} web-1/app`), "hello\n");

  await anew.write([...entries, late]);
  await untilReported(fixture.operator, ["web-1 1 ready", "web-2 1 ready", "web-3 1 ready"], SECOND_ID);
  assertEquals(await shell("web-3.app", "read line </anonymous/file; echo $line"), "three");
  assertEquals(await agent.stop(), 0);
});
