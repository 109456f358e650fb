/**
 * Releases of the real stack by deltas. Three devices share one registry, and each has its own control plane, so that
 * the scenario can count the bytes of one update at a time.
 *
 * @module
 */
import { assertEquals, assertGreater, assertLess } from "@std/assert";
import { pushDeltas } from "../../../testing/fleetctl/push_deltas.ts";
import { evolvingLayers } from "../../../testing/samples/layer_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { LabFleet } from "../lab_fleet.ts";
import { type Fleetctl, withOperator } from "../lab_operator.ts";
import { askPodman, trustRegistry } from "../lab_podman.ts";
import { RealStack, STACK_NAME, STACK_TOOLS, untilStackIs } from "../real_stack/real_stack.ts";
import { StackClient } from "../real_stack/stack_client.ts";
import { buildStackImage } from "../real_stack/stack_images.ts";
import type { NoteFigure, Scenario } from "../scenario.ts";
import { WORKLOAD_OPTIONS } from "./workloads.ts";

const KIB = 1_024;
const DATA_BYTES = 4_096 * KIB;
/** The new data in each version, which makes a delta long enough to be interrupted. */
const CHANGE_BYTES = 512 * KIB;
/** What the other layer's delta, the manifests, the handshakes and the broken TLS records may add. */
const OVERHEAD_BYTES = 256 * KIB;
const WAIT_MS = 180_000;
const API = `${STACK_NAME}/api`;

/** Pushes four versions of the API, each with a layer of data and with deltas from the two versions before it. */
async function publishVersions(stack: RealStack): Promise<void> {
  const versions: string[] = [];
  for (const data of await evolvingLayers("data", 4, DATA_BYTES, CHANGE_BYTES)) {
    const version = `${versions.length + 1}`;
    const { config, layers } = await buildStackImage("api", version);
    // The stack pushes each version only once, so the second push stays.
    await stack.push("api", version);
    await stack.registry.push(`${API}:${version}`, [...layers, data], {
      config,
      format: version === "3" ? "docker" : "oci",
    });
    if (versions.length > 0) await pushDeltas(stack.registry, `${API}:${version}`, ...versions.slice(-2));
    versions.push(version);
  }
}

/** The ID of the image that the API's container runs. */
async function runningImage({ device }: LabFleet): Promise<string> {
  return JSON.parse(await askPodman(device, `GET /libpod/containers/${STACK_NAME}.api/json`)).Image;
}

/** Releases a version over a good link, and returns the bytes that the registry has sent for it. */
async function bytesToRelease(stack: RealStack, fleetctl: Fleetctl, api: string): Promise<number> {
  stack.registry.cutEvery(Infinity);
  await stack.release(fleetctl, { api });
  return stack.registry.link.sentBytes;
}

async function takeEveryVersion(lab: LabFleet, stack: RealStack, fleetctl: Fleetctl, note: NoteFigure): Promise<void> {
  const { device } = lab;
  const { registry } = stack;
  await stack.release(fleetctl);
  await using client = new StackClient(device);
  await client.served("1");
  const updateBytes = await bytesToRelease(stack, fleetctl, "2");
  note("delta_update_kib", Math.round(updateBytes / KIB));
  assertLess(updateBytes, CHANGE_BYTES + OVERHEAD_BYTES);
  await client.served("2");

  registry.cutEvery(128 * KIB);
  await stack.release(fleetctl, { api: "3" });
  assertLess(registry.link.sentBytes, CHANGE_BYTES + OVERHEAD_BYTES);
  await client.served("3");

  registry.cutEvery(Infinity, CHANGE_BYTES / 2);
  await stack.apply(fleetctl, { api: "4" });
  await waitUntil("the outage", () => registry.isDown, WAIT_MS);
  await device.cut();
  registry.endOutage();
  await device.boot();
  await untilStackIs(fleetctl, "Ready");
  await client.served("4");
  // The power cut loses what had not been synced.
  assertLess(registry.link.sentBytes, 1.5 * CHANGE_BYTES + OVERHEAD_BYTES);
  assertEquals((await askPodman(device, "GET /libpod/images/json?all=true")).includes('"Dangling":true'), false);
}

/** No delta leads from version 1 to version 4. */
async function pullPlainly(stack: RealStack, fleetctl: Fleetctl, note: NoteFigure): Promise<void> {
  const updateBytes = await bytesToRelease(stack, fleetctl, "4");
  note("plain_update_kib", Math.round(updateBytes / KIB));
  assertGreater(updateBytes, DATA_BYTES);
}

async function skipOneVersion(stack: RealStack, fleetctl: Fleetctl): Promise<void> {
  await stack.release(fleetctl, { api: "2" });
  assertLess(await bytesToRelease(stack, fleetctl, "4"), 2 * CHANGE_BYTES + OVERHEAD_BYTES);
}

export const IMAGE_DELTAS: Scenario = {
  name: "image-deltas",
  title: "the real stack updates by deltas through a broken link and a power cut, to the image that a plain pull gives",
  options: WORKLOAD_OPTIONS,
  tools: STACK_TOOLS,
  async run(lab, note) {
    await using stack = await RealStack.start(lab);
    await publishVersions(stack);
    await withOperator(lab, (fleetctl) => takeEveryVersion(lab, stack, fleetctl, note));
    const expected = await runningImage(lab);

    const onAnotherDevice = async (story: (fleetctl: Fleetctl) => Promise<void>) => {
      await using other = await LabFleet.start({ ...WORKLOAD_OPTIONS, system: lab.device.system });
      await trustRegistry(other.device, stack.registry);
      await withOperator(other, async (fleetctl) => {
        await stack.release(fleetctl);
        await story(fleetctl);
      }).catch(async (cause) => {
        throw new Error(`Another device has failed: ${cause}\n${await other.evidence()}`, { cause });
      });
      assertEquals(await runningImage(other), expected);
    };
    await onAnotherDevice((fleetctl) => pullPlainly(stack, fleetctl, note));
    await onAnotherDevice((fleetctl) => skipOneVersion(stack, fleetctl));
  },
};
