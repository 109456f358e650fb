/**
 * Changes of a deployment that go wrong: a bad image, and power cuts on a device without a network.
 *
 * @module
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { API_VERSION } from "../../../contracts/resources/resource.ts";
import { EXIT } from "../../../fleetctl/errors.ts";
import { DesiredStateWriter } from "../../../testing/agent/desired_state_writer.ts";
import { untilReported } from "../../../testing/agent/reported_deployments.ts";
import { containerOf, entryDocument } from "../../../testing/samples/workload_samples.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { ScriptedWorkloads } from "../../../testing/scripted/scripted_workloads.ts";
import type { ImageRegistry } from "../../../testing/servers/podman/image_registry.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DEVICE_ID, type LabFleet } from "../lab_fleet.ts";
import { GROUP, withOperator } from "../lab_operator.ts";
import { appLayer, askPodman, LIST_DEPLOYED, startRegistry } from "../lab_podman.ts";
import type { Scenario } from "../scenario.ts";
import { ensureBuckets, WORKLOAD_OPTIONS } from "./workloads.ts";

const PORTS = [8081, 8082] as const;

/** Serves `/name`, the name of its image. In an image named `bad` it crashes, a while after its startup check. */
const SERVER = `echo $(cat /name) $KEY; /bin/busybox httpd -p 80 -h /; trap 'exit 0' TERM
  if [ "$(cat /name)" = bad ]; then sleep 10 & wait; exit 1; fi; while :; do sleep 1; done`;

async function publish({ device }: LabFleet, registry: ImageRegistry, name: string): Promise<string> {
  return registry.add(name, await appLayer(device, name));
}

function server(name: string, image: string, hostPort: number) {
  const ports = [{ hostPort, containerPort: 80 }];
  return containerOf(name, { image, command: ["/bin/sh", "-c", SERVER], ports, stopTimeoutSeconds: 2 });
}

/** Waits until the ports are served by images of these names. */
async function untilServed({ device }: LabFleet, names: readonly string[], timeoutMs = 120_000): Promise<void> {
  const urls = PORTS.slice(0, names.length).map((port) => `http://127.0.0.1:${port}/name`);
  const served = async () => (await device.exec(["curl", "-sf", "-m", "5", ...urls])).stdout.trim().split("\n");
  await waitUntil(`${names} to be served`, async () => `${await served()}` === `${names}`, timeoutMs, 250);
}

/** All deployed containers, whether they run or not. */
async function names({ device }: LabFleet): Promise<string[]> {
  const found = JSON.parse(await askPodman(device, LIST_DEPLOYED)) as { Names: string[] }[];
  return found.flatMap(({ Names }) => Names).sort();
}

const badImage: Scenario = {
  name: "bad-image-stops-at-canary",
  title: "an image that keeps crashing stops at the canary, which goes back by itself; no other device gets it",
  options: WORKLOAD_OPTIONS,
  run: (lab) =>
    withOperator(lab, async (fleetctl) => {
      const { bus, directory } = lab.fleet;
      await using registry = await startRegistry(lab);
      const apply = async (kind: string, name: string, spec: object) => {
        const document = { apiVersion: API_VERSION, kind, metadata: { name }, spec };
        await Deno.writeTextFile(`${directory}/${name}.json`, JSON.stringify(document));
        await fleetctl("apply", "--yes", "-f", `${name}.json`);
      };
      const ready = () => fleetctl("wait", "deployment/web", "--for", "condition=Ready", "--timeout", "120s");
      const rollOut = async (name: string, soakSeconds: number) => {
        const app = server("app", await publish(lab, registry, name), PORTS[0]);
        const podmanV0 = { containers: [{ ...app, secrets: [{ name: "key", env: "KEY" }] }] };
        await apply("FleetDeployment", "web", { allowedGroups: [GROUP], targetSelector: {}, podmanV0, soakSeconds });
        await ready();
      };
      const other = new ScriptedWorkloads(bus, "other-1");
      await using stack = new AsyncDisposableStack();
      await apply("Device", other.id, { groups: [GROUP] });
      for (const part of [other, new ScriptedDevice(bus, other.id, { arch: lab.arch, heartbeatMs: 1_000 })]) {
        const stopping = new AbortController();
        stack.adopt(part.run(stopping.signal), (running) => (stopping.abort(), running.catch(() => {})));
      }
      await lab.device.write("/root/key", "hunter2");
      await askPodman(lab.device, "POST /libpod/secrets/create?name=key", "/root/key");
      await rollOut("good", 3);
      await untilServed(lab, ["good"]);
      assertEquals(other.running, ["web 1"]);

      // The default soak of a real fleet. The lab shortens it with its heartbeats.
      const held = String(await assertRejects(() => rollOut("bad", 45)));
      assertStringIncludes(held, `exited with ${EXIT.blocked}`);
      assertStringIncludes(held, DEVICE_ID);
      const requests = registry.requests.length;
      await untilReported(bus, ["web 2 failed RolledBack"], DEVICE_ID, 120_000);
      await untilServed(lab, ["good"]);
      assertEquals([await names(lab), registry.requests.length], [["web.app"], requests]);
      assertEquals([other.running, other.history], [["web 1"], ["+web"]]);
      const logs = (...options: string[]) => fleetctl("logs", DEVICE_ID, "web/app", "--tail", "1", ...options);
      assertEquals([await logs(), await logs("--previous")], ["good [redacted]\n", "bad [redacted]\n"]);
      assertStringIncludes(await fleetctl("describe", "device", DEVICE_ID), "web/app --previous");

      await fleetctl("deployment", "undo", "web", "--yes");
      await ready();
      await untilServed(lab, ["good"]);
    }),
};

const cutWithoutNetwork: Scenario = {
  name: "workloads-go-back-offline",
  title:
    "without NATS, a device boots into one workload after a cut in a switch, and takes back one that keeps crashing",
  options: WORKLOAD_OPTIONS,
  async run(lab) {
    const { device, fleet } = lab;
    const desired = new DesiredStateWriter(fleet.bus, DEVICE_ID);
    await using registry = await startRegistry(lab);
    const [one, two, bad] = [
      await publish(lab, registry, "one"),
      await publish(lab, registry, "two"),
      await publish(lab, registry, "bad"),
    ];
    const cutPower = async () => {
      await device.cut();
      await fleet.server.kill9();
      await device.boot();
    };
    const reconnect = async (entry: Record<string, unknown>, status: string) => {
      await fleet.server.restart();
      await ensureBuckets(lab);
      await desired.write([entry]);
      await untilReported(fleet.bus, [status], DEVICE_ID, 90_000);
    };
    await desired.write([entryDocument(1, [server("api", one, PORTS[0]), server("ui", two, PORTS[1])])]);
    await untilReported(fleet.bus, ["web-1 1 ready"], DEVICE_ID, 90_000);

    // The ports are swapped and a container is renamed. The startup check lasts until a file appears.
    const healthCheck = { command: ["/bin/cat", "/well"], intervalSeconds: 1, startPeriodSeconds: 600 };
    const swapped = entryDocument(
      1,
      [server("api", one, PORTS[1]), { ...server("web", two, PORTS[0]), healthCheck }],
      2,
    );
    await desired.write([{ ...swapped, schema: 2 }]);
    await untilServed(lab, ["two", "one"]);
    await cutPower();
    await untilServed(lab, ["two", "one"]);
    assertEquals(await names(lab), ["web-1.api_next", "web-1.web_next"]);
    await device.sh("touch /root/well && tar -C /root -cf /root/well.tar well");
    await askPodman(device, "PUT /libpod/containers/web-1.web_next/archive?path=/", "/root/well.tar");
    await waitUntil("the switch to end", async () => `${await names(lab)}` === "web-1.api,web-1.web", 90_000, 500);
    await reconnect({ ...swapped, schema: 2 }, "web-1 2 ready");

    const steady = [server("api", one, PORTS[0]), server("ui", two, PORTS[1])];
    await desired.write([entryDocument(1, steady, 3)]);
    await untilReported(fleet.bus, ["web-1 3 ready"], DEVICE_ID, 90_000);
    const crashing = entryDocument(1, [server("api", two, PORTS[1]), server("new", bad, PORTS[0])], 4);
    await desired.write([crashing]);
    await untilReported(fleet.bus, ["web-1 4 ready"], DEVICE_ID, 90_000);
    const requests = registry.requests.length;
    await cutPower();
    // This rollback needs the minute in which a boot excuses exits, and then three crashes.
    await untilServed(lab, ["one", "two"], 240_000);
    await reconnect(crashing, "web-1 4 failed RolledBack");
    assertEquals([await names(lab), registry.requests.length], [["web-1.api", "web-1.ui"], requests]);
  },
};

/** Changes of a deployment. */
export const WORKLOAD_CHANGES: readonly Scenario[] = [badImage, cutWithoutNetwork];
