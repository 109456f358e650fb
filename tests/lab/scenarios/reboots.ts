/**
 * Containers through orderly reboots, and health checks on systemd's timers.
 *
 * @module
 */
import { assert, assertEquals, assertLess } from "@std/assert";
import { LABELS } from "../../../agent/workloads/container_labels.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, withOperator } from "../lab_operator.ts";
import { APP_IMAGE, askPodman, importAppImage } from "../lab_podman.ts";
import { programLayer } from "../program_images.ts";
import { assertEnd, type Scenario } from "../scenario.ts";
import { FAST_APT, withApt } from "../system_upgrade_lab.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const REBOOT_COUNT = 10;
const SHUTDOWN_MAX_S = 30;
const WAIT_MS = 120_000;
const POSTGRES_IMAGE = "localhost/postgres:15";

/**
 * The database has no `restart`, and exits with 0 when it is stopped. The client records its starts and stops there over
 * TLS, which works only if it starts after the database and stops before it.
 */
const COMPOSE_FILE = `
x-service: &service
  image: ${POSTGRES_IMAGE}
  user: "999:999"
  environment: {PATH: "/usr/lib/postgresql/15/bin:/usr/bin", PGHOST: db, PGUSER: shop, PGDATABASE: postgres, PGSSLMODE: require}
services:
  db:
    <<: *service
    command:
      - sh
      - -ec
      - |
        if [ ! -d /data/db ]; then
          initdb --pgdata /data/db --username shop --auth trust --data-checksums
          echo 'hostssl all all all trust' >/data/db/pg_hba.conf
        fi
        exec postgres -D /data/db -h '*' -k /tmp -l -c ssl_key_file=/run/secrets/key -c ssl_cert_file=/run/secrets/cert
    volumes: ["data:/data"]
    secrets: [{source: key, mode: 0400, uid: "999", gid: "999"}, cert]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 2m}
  migrate:
    <<: *service
    command: [psql, -c, "create table if not exists events (id serial, what text); insert into events (what) values ('migrate')"]
    depends_on: {db: {condition: service_healthy}}
  client:
    <<: *service
    restart: unless-stopped
    command:
      - sh
      - -c
      - |
        record() { psql -c "insert into events (what) values ('$$1')"; }
        trap 'record stop; exit' TERM
        record start
        psql -Atc 'select what from events order by id' >/seen/events
        sleep 86400 & wait
    volumes: ["seen:/seen"]
    depends_on: {db: {condition: service_healthy}, migrate: {condition: service_completed_successfully}}
volumes: {data: {}, seen: {}}
secrets: {key: {external: true}, cert: {external: true}}
`;

async function deployShop({ device, fleet: { directory } }: LabFleet, fleetctl: Fleetctl): Promise<void> {
  await Deno.copyFile(await programLayer(["postgresql"]), `${directory}/share/postgres.tar`);
  await device.refresh();
  await askPodman(device, `POST /libpod/images/import?reference=${POSTGRES_IMAGE}`, "/mnt/share/postgres.tar");
  const request = "req -x509 -nodes -newkey rsa:2048 -subj /CN=db".split(" ");
  await runProgram("openssl", [...request, "-keyout", `${directory}/key`, "-out", `${directory}/cert`]);
  for (const name of ["key", "cert"]) await fleetctl("secret", "set", name, "--group", GROUP, "--from-file", name);
  await Deno.writeTextFile(`${directory}/compose.yaml`, COMPOSE_FILE);
  const manifest = await fleetctl("deployment", "from-compose", "compose.yaml", "--name", "shop", "--group", GROUP);
  await Deno.writeTextFile(`${directory}/shop.yaml`, manifest);
  await fleetctl("apply", "-f", "shop.yaml");
}

/** The lines of a file in the volume whose name ends in `seen`; none while Podman does not answer. */
async function seenLines(device: Device, file: string): Promise<string[]> {
  const answer = await askPodman(device, "GET /libpod/volumes/json").catch(() => "[]");
  const volume = (JSON.parse(answer) as { Name: string; Mountpoint: string }[]).find(({ Name }) =>
    Name.endsWith("seen")
  );
  if (volume === undefined) return [];
  return (await device.exec(["cat", `${volume.Mountpoint}/${file}`])).stdout.split("\n").filter(Boolean);
}

async function inspected(device: Device, name: string) {
  return JSON.parse(await askPodman(device, `GET /libpod/containers/${name}/json`));
}

/** Reboots, and returns how long the shutdown took, in s. */
async function reboot(device: Device): Promise<number> {
  const startMs = performance.now();
  await device.shutDown("reboot");
  const tookS = (performance.now() - startMs) / 1_000;
  await device.boot();
  return tookS;
}

/** How long the last shutdown took by the journal, from the first unit that stopped, in s. */
async function lastShutdownS(device: Device): Promise<number> {
  const lines = (await device.sh("journalctl -q -b -1 -o short-unix _PID=1")).split("\n");
  const first = lines.find((line) => /Stopped target .*Multi-User/.test(line));
  return parseFloat(lines.at(-1) ?? "") - parseFloat(first ?? "");
}

const postgresReboots: Scenario = {
  name: "postgres-reboots",
  title:
    "PostgreSQL with a delivered TLS key keeps its data through ten reboots, a system upgrade and an agent upgrade",
  options: { ...WORKLOAD_OPTIONS, updaterBounds: FAST_APT },
  tools: ["mmdebstrap", "openssl", ...REPOSITORY_TOOLS],
  async run(lab, note) {
    const { device, fleet } = lab;
    const expected = ["migrate", "start"];
    const assertUp = async () => {
      // The last start saw two events fewer.
      const hasStarted = async () => (await seenLines(device, "events")).length > expected.length - 2;
      await waitUntil("the client's start", hasStarted, WAIT_MS, 1_000);
      assertEquals(await seenLines(device, "events"), expected);
      await untilReported(fleet.bus, ["shop 1 ready"], DEVICE_ID, WAIT_MS);
    };
    const shutdownsS: number[] = [];
    const assertBack = async (shutdownS: number) => {
      shutdownsS.push(shutdownS);
      assertLess(shutdownS, SHUTDOWN_MAX_S);
      expected.push("stop", "start");
      await assertUp();
    };
    await withOperator(lab, async (fleetctl) => {
      await deployShop(lab, fleetctl);
      await assertUp();
    });

    for (let count = 0; count < REBOOT_COUNT; count++) await assertBack(await reboot(device));
    await withApt(lab, [{ name: "lab-app", version: "1.0" }], async (apt) => {
      await apt.repository.add({ name: "lab-app", version: "2.0" });
      await apt.upgrades(await apt.request());
      await assertBack(await lastShutdownS(device));
    });
    note("longest_shutdown_s", Math.ceil(Math.max(...shutdownsS)));
    const log = await askPodman(device, "GET /libpod/containers/shop.db/logs?stderr=true");
    const cleanStarts = log.match(/database system was shut down/g) ?? [];
    assertEquals(cleanStarts.length, shutdownsS.length + 1, "the database had to recover");

    const starts = () =>
      Promise.all(
        ["db", "migrate", "client"].map(async (name) => (await inspected(device, `shop.${name}`)).State.StartedAt),
      );
    const before = await starts();
    await assertEnd(lab, await lab.release({ version: "1.1.0" }), { version: "1.1.0", phase: "complete" });
    await assertUp();
    assertEquals(await starts(), before);
  },
};

/** Starts a container like one of an earlier agent, which has no label of dependencies. */
async function startOld(device: Device, name: string, policy: string, script: string): Promise<void> {
  await askPodman(device, "POST /libpod/containers/create", {
    name,
    image: APP_IMAGE,
    command: ["/bin/sh", "-c", script],
    labels: { [LABELS.deploymentId]: "old", [LABELS.container]: name },
    restart_policy: policy,
    stop_timeout: 3,
    volumes: [{ Name: "seen", Dest: "/seen" }],
  });
  await askPodman(device, `POST /libpod/containers/${name}/start`);
}

const awkwardShutdown: Scenario = {
  name: "awkward-shutdown",
  title:
    "a shutdown stops an earlier agent's containers in order, and waits for none that crashes, is paused or is deaf",
  options: WORKLOAD_OPTIONS,
  async run({ device }, note) {
    await importAppImage(device);
    const recorder = (name: string, delayS: number) =>
      `trap 'sleep ${delayS}; echo ${name} >>/seen/stops; exit' TERM; sleep 86400 & wait`;
    await startOld(device, "web", "unless-stopped", recorder("web", 1));
    await startOld(device, "db", "always", recorder("db", 0));
    await startOld(device, "deaf", "always", "sleep 86400");
    await startOld(device, "paused", "always", "trap exit TERM; sleep 86400 & wait");
    await askPodman(device, "POST /libpod/containers/paused/pause");
    await device.sh("systemctl restart fleet-containers-stop.service");
    assertEquals(await seenLines(device, "stops"), [], "a restart of the unit has stopped containers");
    await startOld(device, "crashing", "on-failure", "exit 1");

    const shutdownS = await reboot(device);
    note("shutdown_s", Math.ceil(shutdownS));
    assertLess(shutdownS, SHUTDOWN_MAX_S);
    const userUnit = async (unit: string, property: string) =>
      (await device.exec(["systemctl", "--user", "-M", "fleet-agent@", "show", "--value", "-p", property, unit])).stdout
        .trim();
    const hasStarted = async () => await userUnit("fleet-containers-start", "ActiveState") === "active";
    await waitUntil("the start of the containers", hasStarted, WAIT_MS, 500);
    assertEquals(await seenLines(device, "stops"), ["web", "db"]);
    assertEquals(await userUnit("podman-restart", "ActiveState"), "inactive");
    const isRunning = async (name: string) => (await inspected(device, name)).State.Running;
    assertEquals(await Promise.all(["db", "deaf", "paused", "web"].map(isRunning)), [true, true, true, false]);
  },
};

const hangingChecks: Scenario = {
  name: "hanging-checks",
  title: "a slow start fails no check, a frozen program is unhealthy until it thaws, and one stuck check does no harm",
  options: WORKLOAD_OPTIONS,
  async run({ device, fleet }) {
    await importAppImage(device);
    const checked = (script: string, check: string) =>
      containerOf("app", {
        command: ["/bin/sh", "-c", script],
        healthCheck: { command: ["/bin/sh", "-c", check], intervalSeconds: 5, timeoutSeconds: 3, retries: 1 },
      });
    await new DesiredStateWriter(fleet.bus, DEVICE_ID).write([
      entryDocument(1, [checked("sleep 3; exec busybox httpd -f -p 8080", "busybox wget -qO- 127.0.0.1:8080/name")]),
      entryDocument(2, [checked("sleep 86400", "busybox mkdir /once && sleep 86400; true")]),
    ]);
    await untilReported(fleet.bus, ["web-1 1 ready", "web-2 1 ready"], DEVICE_ID, WAIT_MS);
    const { State: { Health, Pid }, Config } = await inspected(device, "web-1.app");
    assert(Config.Healthcheck.StartPeriod >= Config.Healthcheck.Interval && Health.FailingStreak === 0);

    await device.sh(`kill -STOP ${Pid}`);
    await untilReported(fleet.bus, ["web-1 1 failed ContainerUnhealthy", "web-2 1 ready"], DEVICE_ID, WAIT_MS);
    await device.sh(`kill -CONT ${Pid}`);
    await untilReported(fleet.bus, ["web-1 1 ready", "web-2 1 ready"], DEVICE_ID, WAIT_MS);
  },
};

/** Reboots and health. */
export const REBOOTS: readonly Scenario[] = [postgresReboots, awkwardShutdown, hangingChecks];
