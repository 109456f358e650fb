import { assertEquals, assertMatch, assertNotMatch } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { DeploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { memoryWorld, parseLine, runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { pure } from "../../../testing/pure.ts";
import { runFleetctl } from "../../run_fleetctl.ts";

const IMAGE = "registry.example/shop/app:1.4";

/** Each till runs the image with its digit, on a clock that is a day behind. */
async function shop(tills: readonly { digit: string; arch?: "aarch64"; changes?: Partial<DeploymentStatus> }[]) {
  const fleet = await MemoryFleet.open();
  const counts = { targets: tills.length, ready: tills.length, failed: 0, pending: 0 };
  await fleet.deployment("web", { podmanV0: { containers: [{ name: "app", image: IMAGE }] } }, counts);
  const deploymentId = await fleet.uidOf("web");
  for (const [index, { arch = "x86_64" as const, changes, digit }] of tills.entries()) {
    const deviceId = `till-${index + 1}`;
    await fleet.device(deviceId, ["edge"], sampleDeviceStatus({ arch, desiredReason: "UpToDate" }));
    const image = { image: IMAGE, digest: `sha256:${digit.repeat(64)}`, imageId: digit.repeat(12) };
    const containers = [{ name: "app", state: "running", restarts: 2, startedAt: ago(87_000_000), ...image }];
    const times = { since: ago(86_400_000), updatedAt: ago(86_400_000) };
    const status = { schema: 1, deviceId, deploymentId, name: "web", phase: "ready", containers, ...times, ...changes };
    await fleet.reportAt(BUCKETS.deploymentStatus, `${deviceId}.${deploymentId}`, status, 300_000);
  }
  return async (line: string) => {
    const terminal = new MemoryTerminal();
    await runFleetctl(
      line.split(" "),
      memoryWorld(fleet, terminal, {
        openFleet: () => Promise.resolve({ ...fleet.access, close: () => Promise.resolve() }),
      }),
    );
    return terminal.stdout.replaceAll(/ +/g, " ");
  };
}

pure("lists and descriptions show each container's image, digest, state, uptime and restarts", async () => {
  const fleetctl = await shop([{ digit: "a" }]);
  const row = `web/app ${IMAGE} sha256:aaaaaaaaaaaa running 15m 2\n`;
  assertEquals(await fleetctl("get devices --containers --no-headers"), `till-1 ${row}`);
  assertMatch(await fleetctl("describe device till-1"), new RegExp(row));
  assertMatch(await fleetctl("get devices"), / 1\/1 app:1.4 .* UpToDate /);
  assertEquals(JSON.parse(await fleetctl("get devices --containers -o json")).items[0].uptimeMs, 900_000);
});

pure("a device with a failed deployment never reads UpToDate", async () => {
  const fleetctl = await shop([{ digit: "a", changes: { phase: "failed", reason: "PodmanDisabled", containers: [] } }]);
  assertMatch(await fleetctl("get devices -o wide"), / DeploymentFailed web: PodmanDisabled .* DeploymentFailing\b/);
  assertMatch(await fleetctl("describe device till-1"), /State: DeploymentFailed \(web: PodmanDisabled\)/);
});

pure("the count of containers includes an old container that runs after a rollback or during a pull", async () => {
  const countOf = async (
    serving: "desired" | "previous" | "restored",
    container: Partial<DeploymentStatus["containers"][number]>,
  ) => {
    const containers = [{ name: "app", state: "failed", image: IMAGE, ...container } as const];
    const fleetctl = await shop([{ digit: "a", changes: { phase: "failed", serving, containers } }]);
    return / (\d\/\d) /.exec(await fleetctl("get devices"))?.[1];
  };
  const startedAt = ago(0);
  assertEquals(await countOf("restored", { startedAt }), "1/1");
  assertEquals(await countOf("restored", {}), "0/1");
  assertEquals(await countOf("previous", { startedAt, nextImage: `${IMAGE}1` }), "1/1");
  assertEquals(await countOf("desired", { startedAt }), "0/1");
});

pure("a command that is given a host name says in one line how to find the device's id", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus());
  for (
    const line of [
      "get devices bakery-7 --containers",
      "get devices bakery-7",
      "describe device bakery-7",
      "label device bakery-7 a=b",
      "device reboot bakery-7",
      "device retire bakery-7",
      "wait device/bakery-7 --for condition=OnHold",
    ]
  ) {
    const { code, err } = await runLine(fleet, line);
    const hint = "(if that is a host name, find the id with: fleetctl get devices --search bakery-7)";
    assertEquals([code, err], [3, `fleetctl: device "bakery-7" not found ${hint}\n`], line);
  }
  assertMatch((await parseLine("restart Bakery.local web")).text, /fleetctl get devices --search Bakery.local/);
  assertNotMatch((await parseLine("device enroll Bakery.local")).text, /--search/);
});

pure("status notes a tag that stands for several images, but only within one architecture", async () => {
  const mixed = await shop([{ digit: "a" }, { digit: "b", arch: "aarch64" }]);
  assertNotMatch(await mixed("status"), /ImagesDiffer/);
  const moved = await shop([{ digit: "a" }, { digit: "b" }, { digit: "b" }]);
  assertMatch(
    await moved("status"),
    /\(ImagesDiffer\)\n Why: sha256:b{12} on 2 x86_64 devices: till-2, till-3\n sha256:a{12} on 1 /,
  );
});

pure("status names a registry that limits pulls, and the devices that wait for it", async () => {
  const limited = { digit: "a", changes: { limitedBy: "docker.io" } };
  assertNotMatch(await (await shop([{ digit: "a" }, { digit: "a" }]))("status"), /RegistryLimits/);
  assertMatch(
    await (await shop([limited, { digit: "a" }, limited]))("status"),
    /deployment\/web: The registry docker.io limits the pulls of 2 devices \(RegistryLimits\)\n Why: It tells till-1, till-3 /,
  );
});

pure("status and the devices of a release do not load whole deployment statuses", async () => {
  const fleet = await MemoryFleet.open();
  const counts = { targets: 2, ready: 2, failed: 0, pending: 0 };
  await fleet.deployment("web", { podmanV0: { containers: [{ name: "app", image: IMAGE }] } }, counts);
  await fleet.release("agent");
  await fleet.device("till-1", ["edge"], sampleDeviceStatus({ desiredRelease: "agent" }));
  const deploymentStatuses = () => Promise.reject(new Error("too costly in a large fleet"));
  const openFleet = () => Promise.resolve({ ...fleet.access, deploymentStatuses, close: () => Promise.resolve() });
  assertMatch((await runLine(fleet, "status", { openFleet })).out, /1 device/);
  assertMatch((await runLine(fleet, "release devices agent", { openFleet })).out, /till-1/);
});
