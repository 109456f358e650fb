/**
 * The example of the Compose guide, from its conversion to its logs. Once the device is installed, only `fleetctl` acts
 * on it; the scenario reboots it and looks inside, but changes nothing there.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { fileURLToPath } from "node:url";
import type { FleetDeploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { reportedDeployments, untilReported } from "../../../testing/agent/reported_deployments.ts";
import { runProgram } from "../../../testing/run_program.ts";
import type { RealRegistry } from "../../../testing/servers/podman/real_registry.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, GROUP, withOperator } from "../lab_operator.ts";
import { askPodman } from "../lab_podman.ts";
import { startProgramRegistry } from "../program_images.ts";
import type { Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const EXAMPLE = fileURLToPath(new URL("../../../examples/compose", import.meta.url));
const CONTAINERS = ["broker", "meter", "page"];
/** Two containers mount it, and a manifest holds only one copy uncompressed. */
const LARGE_FILE = "A line of the meter's manual.\n".repeat(3_000);
const WAIT_MS = 120_000;

/** What root does once: the registry's CA, and the grants. The serial port reads like `/dev/zero`. */
async function install(lab: LabFleet, { host, caCert }: RealRegistry): Promise<void> {
  const { device } = lab;
  await device.write("/etc/tmpfiles.d/stand-in.conf", "c /dev/ttyUSB0 0660 root dialout - 1:5\n");
  await device.sh(`systemd-tmpfiles --create stand-in.conf; mkdir -p /etc/containers/certs.d/${host}`);
  await device.write(`/etc/containers/certs.d/${host}/ca.crt`, caCert);
  const { code, stderr } = await lab.installAgain("--allow-device serial --lowest-port 80");
  assertEquals([code, stderr], [0, ""]);
}

/** Converts the example, with a large file added to the page, to `meter.yaml`. */
async function convert({ fleet: { directory } }: LabFleet, fleetctl: Fleetctl, registry: string): Promise<void> {
  await runProgram("cp", ["-r", EXAMPLE, `${directory}/compose`]);
  await Deno.writeTextFile(`${directory}/compose/www/manual.txt`, LARGE_FILE);
  const manifest = await fleetctl(
    ...["deployment", "from-compose", "compose/compose.yaml", "--name", "meter", "--group", GROUP],
    ...["--secret", "MQTT_LOGIN=mqtt-login", "--env", `REGISTRY=${registry}`],
  );
  for (const field of [" files:", " packedFiles:"]) assertStringIncludes(manifest, field);
  await Deno.writeTextFile(`${directory}/meter.yaml`, manifest);
}

/** A file of the page; empty while nginx does not serve it. */
async function served({ device }: LabFleet, path: string): Promise<string> {
  return (await device.exec(["curl", "-sf", "-m", "5", `http://127.0.0.1/${path}`])).stdout;
}

/** Waits until a new reading has gone from the serial port through the broker to the page. */
async function assertWorking(lab: LabFleet): Promise<void> {
  const now = Date.now() / 1_000;
  await waitUntil("a new reading", async () => parseInt(await served(lab, "reading.txt")) > now, WAIT_MS, 500);
  assertMatch(await served(lab, "reading.txt"), /^\d+ 00 00 00 00\n$/);
  assertStringIncludes(await served(lab, ""), "<title>Meter</title>");
  assert(await served(lab, "manual.txt") === LARGE_FILE, "the page lacks the large file");
}

/** Those of the logins that the broker accepts. */
async function accepted({ device }: LabFleet, logins: readonly string[]): Promise<string[]> {
  const publish = (login: string) => device.exec(["curl", "-m", "5", "-u", login, "-d", "", "mqtt://127.0.0.1/check"]);
  const runs = await Promise.all(logins.map(publish));
  return logins.filter((_, index) => runs[index]?.code === 0);
}

/** Waits until a condition of the deployment is true. */
async function until(fleetctl: Fleetctl, condition: "Ready" | "Held"): Promise<void> {
  let status: FleetDeploymentStatus | undefined;
  const isTrue = async () => {
    status = JSON.parse(await fleetctl("get", "deployment", "meter", "-o", "json")).status;
    return status?.conditions?.some(({ status, type }) => type === condition && status === "True");
  };
  await waitUntil(condition, isTrue, WAIT_MS, 1_000).catch((cause) => {
    throw new Error(`the deployment says: ${JSON.stringify(status)}`, { cause });
  });
}

/** Everything that people and monitoring see of the stack, by where they see it. */
async function visible(lab: LabFleet, fleetctl: Fleetctl): Promise<Record<string, string>> {
  const { device, fleet } = lab;
  const seen: Record<string, string> = {
    "the journal": await device.sh("journalctl --no-pager --all -o export"),
    "the statuses": JSON.stringify(await reportedDeployments(fleet.bus, DEVICE_ID)),
    "the operator's log": await Deno.readTextFile(`${fleet.directory}/operator.log`),
    "the agent's files": await device.sh("find /var/lib/harmony-fleet -type f -size -1024k -exec cat {} +"),
  };
  for (const name of CONTAINERS) {
    const { Config } = JSON.parse(await askPodman(device, `GET /libpod/containers/meter.${name}/json`));
    seen[`the labels of ${name}`] = JSON.stringify([Config.Labels, Config.Annotations]);
  }
  const commands = [
    "get deployment meter -o yaml",
    "deployment history meter -o json",
    `describe device ${DEVICE_ID}`,
    "secret list -o json",
    `logs ${DEVICE_ID}`,
    ...CONTAINERS.map((name) => `logs ${DEVICE_ID} meter/${name}`),
  ];
  for (const command of commands) seen[command] = await fleetctl(...command.split(" "));
  return seen;
}

/** The Compose example. */
export const COMPOSE_STACK: Scenario = {
  name: "compose-stack",
  title: "a converted Compose file runs, boots without NATS, gets a new password and shows its logs, by fleetctl alone",
  options: WORKLOAD_OPTIONS,
  tools: ["docker-registry", "mmdebstrap"],
  async run(lab) {
    const { device, fleet, kind } = lab;
    await using registry = await startProgramRegistry(`${fleet.directory}/registry`, kind.hostAddress);
    await install(lab, registry);
    const passwords = [crypto.randomUUID(), crypto.randomUUID(), crypto.randomUUID()];
    const [first, second, mistyped] = [`meter:${passwords[0]}`, `meter:${passwords[1]}`, `meter;${passwords[2]}`];

    await withOperator(lab, async (fleetctl) => {
      const setSecret = async (value: string, ...args: string[]) => {
        await Deno.writeTextFile(`${fleet.directory}/value`, `${value}\n`);
        await fleetctl("secret", "set", ...args, "--group", GROUP, "--from-file", "value");
      };
      const logs = (container: string, ...args: string[]) => fleetctl("logs", DEVICE_ID, `meter/${container}`, ...args);

      await convert(lab, fleetctl, registry.host);
      await setSecret(first, "mqtt-login");
      await fleetctl("apply", "-f", "meter.yaml");
      await untilReported(fleet.bus, ["meter 1 failed ImageUnavailable"], DEVICE_ID);
      await setSecret(registry.password, "--registry", registry.host, "--username", registry.user);
      await until(fleetctl, "Ready");
      await assertWorking(lab);
      assertEquals(await accepted(lab, [first, second]), [first]);
      assertMatch(await logs("meter", "--tail", "1"), /published \d+ 00 00 00 00\n$/);
      assertStringIncludes(await logs("page", "--since", "10m"), "GET /manual.txt");

      await fleet.server.kill9();
      for (const end of [() => device.shutDown("reboot"), () => device.cut()]) {
        await end();
        await device.boot();
        await assertWorking(lab);
      }
      assertMatch(await served(lab, "starts.txt"), /^(?:.+\n){3}$/, "the volume lacks a line for each of three boots");
      await fleet.server.restart();
      await lab.agentReady("1.0.0");

      await setSecret(second, "mqtt-login");
      await waitUntil("the new login", async () => `${await accepted(lab, [first, second])}` === second, WAIT_MS, 500);
      await until(fleetctl, "Ready");
      await assertWorking(lab);

      await setSecret(mistyped, "mqtt-login");
      await until(fleetctl, "Held");
      await assertWorking(lab);
      assertEquals(await accepted(lab, [first, second]), [second]);
      assertStringIncludes(await logs("broker", "--previous"), "mqtt-login must be USER:PASSWORD");
      const whileHeld = await visible(lab, fleetctl);
      await fleetctl("secret", "undo", "mqtt-login", "--group", GROUP);
      await until(fleetctl, "Ready");
      await assertWorking(lab);

      const values = [...passwords, registry.password];
      for (const [place, text] of [whileHeld, await visible(lab, fleetctl)].flatMap(Object.entries)) {
        assertEquals(values.filter((value) => text.includes(value)), [], place);
      }
    });
  },
};
