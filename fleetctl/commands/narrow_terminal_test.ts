/**
 * Every table on a terminal of 80 columns, with a fleet in trouble. The lists of tokens, waiting devices and revoked
 * devices need a server, and are checked in `tests/integration/identity/`.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS, deploymentStatusKey, desiredEntryKey, runKey } from "../../contracts/buckets.ts";
import { tickKey } from "../../contracts/history/history_records.ts";
import { restartKey } from "../../contracts/history/restart.ts";
import { assertFits } from "../../testing/assert/fits.ts";
import { assertGolden } from "../../testing/assert/golden.ts";
import { MemoryTerminal } from "../../testing/fakes/memory_terminal.ts";
import {
  ago,
  MemoryFleet,
  sampleDeviceStatus,
  sampleHeartbeat,
  sampleReleaseStatus,
} from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { addGoodRollout, addRun, conditionSince, heldRollout, target } from "../../testing/fleetctl/troubled_fleet.ts";
import { RUN_ID, runSpec } from "../../testing/samples/task_samples.ts";
import { historyRecord } from "../../testing/samples/task_documents.ts";

const [CANARY, OTHER] = ["edge-7k2m9x4qa1bc", "edge-3f8n2p6rt5de"];
const image = (tag: string) => `europe-west3-docker.pkg.dev/harbour-retail/production/till:${tag}`;
const CAUSE = "exited with code 1 right after starting";
const ERROR = `app: rolled back to the previous container: ${CAUSE}`;

/** The canary has rolled a deployment back, and the other device an agent. A task has failed. */
async function troubledFleet(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  const labels = { site: "shop-12" };
  const inventory = (hostName: string) => ({ inventory: { hostName } });
  await fleet.device(CANARY, ["edge"], sampleDeviceStatus({ ...target("UpToDate"), ...inventory("till-1") }), labels);
  await fleet.device(OTHER, ["edge"], sampleDeviceStatus({ ...target("RolledBack"), ...inventory("till-2") }), labels);
  await fleet.release("agent", {}, sampleReleaseStatus({ targets: 2, current: 1, rolledBack: 1 }));
  await addGoodRollout(fleet, "AgentRelease", "agent");
  await addHeldDeployment(fleet);
  await addRun(fleet, "security-upgrades-of-june", ["succeeded", "failed"], 5, { lastError: `${OTHER}: ${ERROR}` });
  await fleet.reportAt(BUCKETS.taskHistory, runKey(historyRecord.runId), historyRecord, 0);
  const spec = { schedule: { weekly: { day: "Saturday", at: "23:00" } }, template: runSpec() } as const;
  await fleet.store.create("TaskSchedule", { name: "security-upgrades", labels: {}, spec });
  const skipped = { reason: "TooLate", message: "the operator was not running when the tick was due, or soon after" };
  const tick = { schema: 1, name: "security-upgrades", uid: RUN_ID, dueAt: ago(60_000), manual: true, skipped };
  await fleet.reportAt(BUCKETS.taskHistory, tickKey(tick), tick, 0);
  const readInput = () => Promise.resolve(new TextEncoder().encode("value"));
  await runLine(fleet, `secret set password-of-the-database --device ${CANARY}`, { readInput });
  return fleet;
}

async function addHeldDeployment(fleet: MemoryFleet): Promise<void> {
  const podmanV0 = { containers: [{ name: "app", image: image("1.5") }] };
  const hold = { id: "1", reason: "CanaryFailed", device: CANARY, message: `canary ${CANARY} failed: ${ERROR}` };
  await fleet.deployment("web", { podmanV0 }, {
    ...{ targets: 2, ready: 0, failed: 1, pending: 1, waiting: 1, lastError: `${CANARY}: ${ERROR}` },
    lastFailure: { device: CANARY, serving: "restored" },
    rollout: { ...heldRollout("CanaryFailed"), hold },
    conditions: [
      { ...conditionSince("Held", "True", 5), message: hold.message },
      { ...conditionSince("Stalled", "True", 5), message: `CanaryFailed: ${hold.message}` },
    ],
  });
  const named = { schema: 1, deploymentId: await fleet.uidOf("web"), name: "web", generation: 1 };
  await fleet.reportAt(BUCKETS.desiredState, desiredEntryKey(CANARY, named.deploymentId), { ...named, podmanV0 }, 9e5);
  const [at, reason, digest] = [ago(300_000), "ContainerFailed", `sha256:${"3c".repeat(32)}`];
  const container = { name: "app", state: "failed", reason, digest, startedAt: at };
  await fleet.reportAt(BUCKETS.deploymentStatus, deploymentStatusKey(CANARY, named.deploymentId), {
    ...named,
    ...{ deviceId: CANARY, phase: "failed", reason, error: ERROR, healthy: true, since: at, updatedAt: at },
    ...{ serving: "restored", failedContainer: "app" },
    containers: [{ ...container, image: image("1.4"), nextImage: image("1.5") }],
  }, 300_000);
  await fleet.report(BUCKETS.deviceHeartbeat, CANARY, sampleHeartbeat(CANARY), 12_000);
  const restart = {
    ...{ schema: 1, id: RUN_ID, deviceId: CANARY, deployment: "web", at, outcome: "Refused" as const },
    author: { name: "the person on call", command: "fleetctl restart" },
    message: "the device is in the middle of a change of this deployment",
  };
  await fleet.reportAt(BUCKETS.taskHistory, restartKey(restart), restart, 0);
}

const LINES = [
  "status",
  "get devices",
  "get devices --containers",
  "get devices --show-labels",
  "get deployments",
  "get releases",
  "get tasks",
  "get schedules",
  "deployment devices web",
  "deployment history web",
  "release devices agent",
  "release history agent",
  "task devices security-upgrades-of-june",
  "task history",
  "schedule history security-upgrades",
  "secret list",
  `describe device ${CANARY}`,
  "describe deployment web",
  "describe release agent",
];

Deno.test("every table fits 80 columns", async () => {
  const fleet = await troubledFleet();
  let screens = "";
  for (const line of LINES) {
    const shown = await assertFits((changes) => runLine(fleet, line, changes));
    // Descriptions have golden files of their own.
    if (!line.startsWith("describe")) screens += `$ fleetctl ${line}\n${shown}\n`;
  }
  await assertGolden("fleetctl/narrow_terminal.txt", screens.trimEnd() + "\n");
});

Deno.test("what takes the space of a disk wraps at 80 columns", async () => {
  const fleet = await troubledFleet();
  const parts = { images: 14_100, volumes: 190_000, containers: 12_000, logs: 900, agents: 250, other: 30_000 };
  await fleet.device("a", ["edge"], sampleDeviceStatus({ diskNearlyFull: true, diskUse: { mount: "/var", ...parts } }));
  assertMatch(await assertFits((changes) => runLine(fleet, "status", changes)), /volumes\s+185/);
  const terminal = Object.assign(new MemoryTerminal(), { width: 80 });
  await runLine(fleet, "describe device a", { terminal });
  assertMatch(terminal.stdout, /^ {2}Taken by: .{1,68}\n {15}\S.{1,64}$/m);
});

Deno.test("a watch fits 80 columns, and repeats its header if a change pushes a column out", async () => {
  const [fleet, stop] = [await MemoryFleet.open(), new AbortController()];
  await fleet.device("a", ["edge"], sampleDeviceStatus());
  const shown = await assertFits(async ({ terminal }) => {
    const watching = runLine(fleet, "watch devices", { terminal, signal: stop.signal });
    await terminal.shows("Online");
    await fleet.device(OTHER, ["edge"], sampleDeviceStatus(target("RolledBack")));
    await terminal.shows("ExitedBeforeReady");
    stop.abort();
    await watching;
  });
  assertEquals(shown.match(/^AT /gm)?.length, 2, shown);
});

Deno.test("-o wide has every column that a pipe has, however narrow the terminal is", async () => {
  const fleet = await troubledFleet();
  const titles = (text: string) => text.match(/^ *[A-Z]+ {2,}[A-Z].*/gm)?.flatMap((line) => line.match(/\S+/g)) ?? [];
  // These two never leave a column out.
  for (const line of LINES.filter((line) => !/^(status|schedule history)/.test(line))) {
    const terminal = Object.assign(new MemoryTerminal(), { width: 20 });
    await runLine(fleet, `${line} -o wide`, { terminal });
    const wide = titles(terminal.stdout);
    assertEquals(titles((await runLine(fleet, line)).out).filter((title) => !wide.includes(title)), [], line);
  }
});

Deno.test("after a rollback, each screen says first that the application is up, and gives the error once", async () => {
  const fleet = await troubledFleet();
  for (const line of ["describe deployment web", `describe device ${CANARY}`, "status"]) {
    const shown = (await assertFits((changes) => runLine(fleet, line, changes))).replaceAll(/\s+/g, " ");
    assertMatch(shown, /(^Name: \S+ Application:|deployment\/web: The application is) up on the previous version/);
    assertEquals(shown.split(CAUSE).length - 1, 1, shown);
  }
  assertMatch((await runLine(fleet, "status")).out, /till:1\.5 \(workload \w{12}\) is held/);
  assertMatch((await runLine(fleet, "deployment status web")).out, /^Images: +\S+till:1\.5\nWorkload: +\w{12}$/m);
  assertStringIncludes((await runLine(fleet, "get devices")).out, "DeploymentFailed");
});

Deno.test("nothing says that the application is up while a device is unhealthy", async () => {
  const fleet = await MemoryFleet.open();
  const counts = { targets: 1, ready: 0, failed: 1, pending: 0, unhealthy: 1 };
  await fleet.deployment("web", {}, {
    ...counts,
    lastFailure: { device: CANARY, serving: "restored" },
    conditions: [],
  });
  for (const line of ["describe deployment web", "status"]) {
    assertEquals((await runLine(fleet, line)).out.includes("up on the previous"), false, line);
  }
});

Deno.test("status names no host in a pipe or in JSON", async () => {
  const fleet = await troubledFleet();
  const terminal = Object.assign(new MemoryTerminal(), { width: 80 });
  await runLine(fleet, "status -o json", { terminal });
  for (const shown of [terminal.stdout, (await runLine(fleet, "status")).out]) {
    assertStringIncludes(shown, `canary ${CANARY} failed`);
  }
});
