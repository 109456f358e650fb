/**
 * Containers that work in runs: a worker that exits at a time limit, and the nightly job in `examples/`.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { reportedDeployments, untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { type Command, examplesOf, firstMissingLine, mayTypeAgain } from "../../e2e/demo/page_examples.ts";
import { readPage } from "../guides.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { GROUP, type RunFleetctl, withOperator } from "../lab_operator.ts";
import { importAppImage } from "../lab_podman.ts";
import { RealStack, STACK_TOOLS } from "../real_stack/real_stack.ts";
import type { Scenario } from "../scenario.ts";

/** The longest wait for a worker's next exit, or for a failed health check, in ms. */
const NEWS_TIMEOUT_MS = 240_000;

/** A worker that becomes healthy 15 seconds after each start, and exits after a minute. */
function workerEntry(number: number, exitCode: number, hostPort?: number) {
  const script = `sleep 15; echo yes >/up; sleep 45; : >/up; exit ${exitCode}`;
  const worker = containerOf("worker", {
    command: ["/bin/sh", "-c", script],
    healthCheck: { command: ["/bin/sh", "-c", "[ -s /up ]"], intervalSeconds: 5, startPeriodSeconds: 40 },
    ports: hostPort === undefined ? [] : [{ containerPort: 80, hostPort }],
    stopSignal: "SIGKILL",
  });
  return { ...entryDocument(number, [worker]), schema: 4 };
}

/** Waits until `web-1` is ready in this boot, and asserts that it stays ready through two exits. */
async function followWorker({ device, fleet: { bus } }: LabFleet): Promise<void> {
  const bootId = await device.sh("cat /proc/sys/kernel/random/boot_id");
  const read = async () =>
    (await reportedDeployments(bus, DEVICE_ID)).find((status) => status.name === "web-1" && status.bootId === bootId);
  const first = await waitUntil(
    "a ready worker",
    async () => {
      const status = await read();
      return status?.phase === "ready" ? status : null;
    },
    NEWS_TIMEOUT_MS,
    1_000,
  );
  const expectedRestarts = (first.containers[0]?.restarts ?? 0) + 2;
  let wasStarting = false;
  await waitUntil(
    "two routine exits",
    async () => {
      const { containers: [worker], error, phase, since } = await read() ?? first;
      assertEquals([phase, since], ["ready", first.since], error);
      wasStarting ||= worker?.reason === "ContainerStarting";
      return worker?.restarts === expectedRestarts && worker.state === "running";
    },
    NEWS_TIMEOUT_MS,
    1_000,
  );
  assert(wasStarting, "the status never showed that the health check had started again");
}

const routineExits: Scenario = {
  name: "routine-exits",
  title: "a worker's exits with 0 are no crashes, also after a reboot, while its errors and a server's exits are",
  options: { setupOptions: "--podman" },
  async run(lab) {
    const { device, fleet: { bus } } = lab;
    await importAppImage(device);
    await new DesiredStateWriter(bus, DEVICE_ID).write([workerEntry(1, 0), workerEntry(2, 3), workerEntry(3, 0, 8080)]);
    const expected = ["web-1 1 ready", "web-2 1 failed ContainerRestarts", "web-3 1 failed ContainerRestarts"];
    await followWorker(lab);
    await untilReported(bus, expected, DEVICE_ID);
    // At a boot, a unit starts the containers in place of the agent, with its own setting for Podman's events.
    await device.shutDown("reboot");
    await device.boot();
    await followWorker(lab);
    await untilReported(bus, expected, DEVICE_ID);
  },
};

/** What an administrator types and sees: a first dump, a night whose dump fails, and the repair. */
const NIGHTLY_SESSION = `\`\`\`console
$ fleetctl apply -f shop.yaml
fleetdeployment/shop created
$ fleetctl wait deployment/shop --for condition=Ready
fleetdeployment/shop condition met
$ fleetctl logs ${DEVICE_ID} shop/dump
wrote /dumps/….dump
$ fleetctl status
  deployment/shop: It is unhealthy on 1 of 1 device (DeploymentFailing)
    Why:   ContainerUnhealthy on ${DEVICE_ID}: dump: is running, but its health check fails
           See what it printed: fleetctl logs ${DEVICE_ID} shop/dump
$ fleetctl logs ${DEVICE_ID} shop/dump --tail 1
pg_dump: error: connection to server at "db" (…), port 5432 failed: FATAL:  database "postgres" does not exist
$ fleetctl restart ${DEVICE_ID} shop/dump
shop/dump restarted on ${DEVICE_ID}
$ fleetctl logs ${DEVICE_ID} shop/dump --tail 1
wrote /dumps/….dump
\`\`\``;

/** Types a command. One that only reads is repeated until it prints what is shown below it. */
async function typeCommand(run: RunFleetctl, command: Command): Promise<void> {
  const [, ...args] = command.text.replace(/#.*/, "").trim().split(" ");
  let last = "";
  const isAsShown = async () => {
    const { code, err, out } = await run(args);
    last = `${command.text} exited with ${code}:\n${out}${err}`;
    const matches = code === command.exitCode && firstMissingLine(command.shown, out + err) === undefined;
    assert(matches || mayTypeAgain(command, code));
    return matches;
  };
  await waitUntil("the shown output", isAsShown, NEWS_TIMEOUT_MS, 5_000).catch((cause) => {
    throw new Error(last, { cause });
  });
}

const nightlyJob: Scenario = {
  name: "nightly-job",
  title: "the example's job dumps a database, and a failed dump shows in the status until one succeeds",
  options: { setupOptions: "--podman --allow-exec" },
  tools: STACK_TOOLS,
  async run(lab) {
    await using stack = await RealStack.start(lab);
    await stack.push("db", "1");
    const manifest = readPage("examples/nightly_job.yaml").replaceAll("registry.example", stack.registry.host)
      .replace("[shops]", `[${GROUP}]`);
    await Deno.writeTextFile(`${lab.fleet.directory}/shop.yaml`, manifest);
    await withOperator(lab, async (fleetctl, run) => {
      const inJob = (script: string) => fleetctl("exec", DEVICE_ID, "shop/dump", "--", "sh", "-ec", script);
      const rename = (from: string, to: string) => inJob(`psql template1 -c 'alter database ${from} rename to ${to}'`);
      for (const example of examplesOf(NIGHTLY_SESSION).filter((example) => example.kind === "command")) {
        if (example.text.startsWith("fleetctl status")) {
          await rename("postgres", "renamed");
          // A later night comes: the last dump is old, and the script wakes up.
          await inJob("mv /dumps/*.dump /dumps/old.dump; touch -d 2020-01-01 /dumps/old.dump");
          await inJob("echo 2020-01-01 >/dev/shm/dumped; killall sleep");
        }
        if (example.text.startsWith("fleetctl restart")) await rename("renamed", "postgres");
        await typeCommand(run, example);
      }
      await untilReported(lab.fleet.bus, ["shop 1 ready"], DEVICE_ID, NEWS_TIMEOUT_MS);
      assertEquals(await inJob("test ! -e /dumps/old.dump; head -c 5 /dumps/*.dump"), "PGDMP");
    });
  },
};

export const RECURRING_WORK: readonly Scenario[] = [routineExits, nightlyJob];
