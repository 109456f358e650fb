/** A person at `fleetctl`, the operator and the agent as processes, a real broker and a real Podman. */
import { assertEquals, assertNotEquals, assertStringIncludes } from "@std/assert";
import { PodmanEngine } from "../../../agent/podman/engine/podman_engine.ts";
import { OPERATOR, ProcessDevice } from "../../../testing/agent/agent_process.ts";
import { fromBundle } from "../../../testing/builds/from_bundle.ts";
import { keptScript } from "../../../testing/builds/kept_script.ts";
import { startChild } from "../../../testing/child_process.ts";
import { FleetctlProgram } from "../../../testing/fleetctl/fleetctl_program.ts";
import { succeeds } from "../../../testing/fleetctl/run_command.ts";
import { DEVICE_ID } from "../../../testing/samples/agent_samples.ts";
import { podmanMissing, PodmanService } from "../../../testing/servers/podman/podman_service.ts";
import { withConfig } from "../../../testing/temp_files.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const missing = await podmanMissing();
const skipped = missing === undefined ? "" : ` (skipped: ${missing})`;
const LOOP = "trap 'exit 0' TERM; while :; do sleep 60 & wait; done";

function deploymentFile(image: string, greeting: string): string {
  return `apiVersion: fleet.nationtech.io/v1alpha1
kind: FleetDeployment
metadata: {name: web}
spec:
  allowedGroups: [edge]
  targetSelector: {matchLabels: {site: lab}}
  podmanV0:
    containers:
      - name: app
        image: "${image}"
        command: [/bin/sh, -c, "${LOOP}"]
        env: {GREETING: "${greeting}"}
        stopTimeoutSeconds: 2
`;
}

const DEVICE_FILE = `apiVersion: fleet.nationtech.io/v1alpha1
kind: Device
metadata: {name: ${DEVICE_ID}, labels: {site: lab}}
spec: {groups: [edge]}
`;

/** A fleet of one device. */
async function withFleet(
  body: (
    fleetctl: (...args: string[]) => Promise<string>,
    podman: PodmanService,
    fixture: ProcessDevice,
    configFile: string,
  ) => Promise<void>,
): Promise<void> {
  await ProcessDevice.use(async (fixture) => {
    const podman = await PodmanService.start();
    try {
      const bounds = {
        workloadResyncMs: 1_000,
        workloadRetryMinMs: 200,
        workloadRetryMaxMs: 1_000,
        containerProvenMs: 500,
      };
      await fixture.configure({ podman: { enabled: true, socket: podman.socket }, bounds });
      const login = { directory: fixture.root, servers: [fixture.nats.url], ...OPERATOR };
      const program = await FleetctlProgram.create({ ...login, program: await keptScript("fleetctl") });
      await body(
        async (...args) => {
          const { code, err, out } = await program.run(args, { cwd: fixture.root });
          if (code !== 0) throw new Error(`fleetctl ${args.join(" ")} exited with ${code}: ${err}`);
          return out;
        },
        podman,
        fixture,
        program.configFile,
      );
    } finally {
      await podman.close();
    }
  });
}

Deno.test({
  name: `a deployment is applied, runs on the device, is restarted when frozen, is changed and deleted${skipped}`,
  ignore: missing !== undefined,
  fn: () =>
    withFleet(async (fleetctl, podman, fixture, configFile) => {
      const engine = new PodmanEngine(podman.socket);
      const running = async () => (await engine.list({})).map(({ name, state }) => `${name} ${state}`).sort().join();
      const figures = async () => {
        // In this process: a program for each look would keep a core busy.
        const { status, metadata } = JSON.parse(await succeeds(`--config ${configFile} get deployment web -o json`));
        const isSeen = status?.observedGeneration === metadata.generation;
        return isSeen ? `${status.ready}/${status.targets} failed ${status.failed}` : "";
      };
      await podman.podman("run", "--detach", "--name=foreign", podman.image, "/bin/sh", "-c", LOOP);
      const passwordFile = `${fixture.root}/operator-password`;
      await Deno.writeTextFile(passwordFile, OPERATOR.password, { mode: 0o600 });
      const nats = { servers: [fixture.nats.url], user: OPERATOR.user, passwordFile };
      const bounds = { natsReconnectMinMs: 20, natsReconnectMaxMs: 200, statusWriteIntervalMs: 50 };
      await withConfig({ nats, fleetSize: 10, bounds }, async (config) => {
        const command = (await fromBundle("fleet-operator"))(["--config", config]);
        let operator = startChild({ command });
        const agent = await fixture.startReady();
        await Deno.writeTextFile(
          `${fixture.root}/fleet.yaml`,
          `${DEVICE_FILE}---\n${deploymentFile(podman.image, "hello")}`,
        );
        await fleetctl("apply", "-f", "fleet.yaml");
        await waitUntil("ready", async () => await figures() === "1/1 failed 0", 60_000, 250);
        assertEquals(await running(), "foreign running,web.app running");
        assertEquals(
          await fleetctl("deployment", "devices", "web", "--phase", "ready", "-o", "name"),
          `device/${DEVICE_ID}\n`,
        );

        // A stopped process ignores SIGTERM, and Podman refuses to stop a paused container.
        const inProcess = (line: string) => succeeds(`--config ${configFile} ${line}`);
        const inspect = async (format: string) =>
          (await podman.podman("inspect", `--format=${format}`, "web.app")).stdout.trim();
        const report = async () => JSON.parse(await inProcess("deployment devices web -o json")).items[0].status;
        const first = await report();
        const digest = await podman.podman("image", "inspect", "--format={{.Digest}}", podman.image);
        assertEquals([first.containers[0].image, first.containers[0].digest], [podman.image, digest.stdout.trim()]);
        const frozenPid = await inspect("{{.State.Pid}}");
        await podman.podman("kill", "--signal=STOP", "web.app");
        assertEquals(await inProcess(`restart ${DEVICE_ID} web/app`), `web/app restarted on ${DEVICE_ID}\n`);
        assertNotEquals(await inspect("{{.State.Pid}}"), frozenPid);
        const startOf = (status: typeof first) => status.containers[0].startedAt;
        await waitUntil("the new start", async () => startOf(await report()) !== startOf(first), 60_000, 250);
        const { containers: [{ restarts }], phase, since } = await report();
        assertEquals([phase, since, restarts], ["ready", first.since, undefined]);
        assertStringIncludes(await inProcess("deployment history web"), "Restarted");
        // Podman cannot pause a container without cgroups, which some test machines lack.
        if (await podman.podman("pause", "web.app").then(({ code }) => code === 0, () => false)) {
          await inProcess(`restart ${DEVICE_ID} web`);
          assertEquals(await running(), "foreign running,web.app running");
        }

        // Changed while no operator runs, which was killed.
        await operator.end("SIGKILL");
        await Deno.writeTextFile(`${fixture.root}/web.yaml`, deploymentFile(`${podman.registry.host}/none:1`, "bye"));
        await fleetctl("apply", "-f", "web.yaml");
        operator = startChild({ command });
        await waitUntil("the failure", async () => await figures() === "0/1 failed 1", 60_000, 250);
        // What ran before runs on while its successor cannot be had.
        assertEquals(await running(), "foreign running,web.app running");
        // The operator writes the status of the device apart from that of the deployment.
        const problem = "DeploymentFailed: The device cannot run web (app) and keeps retrying";
        const isTold = async () => (await fleetctl("describe", "device", DEVICE_ID)).includes(problem);
        await waitUntil(problem, isTold, 60_000, 250);
        await fleetctl("delete", "deployment", "web");
        await waitUntil("its end", async () => await running() === "foreign running", 60_000);
        assertEquals(await operator.end("SIGTERM"), 0);
        assertEquals(await agent.stop(), 0);
      });
    }),
});
